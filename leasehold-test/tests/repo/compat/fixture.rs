//! Copies a local-store directory that a release wrote, so that a test can open it.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use leasehold::Client;
use serde_json::Value;
use tempfile::TempDir;

/// A directory beside this file.
pub(super) struct Fixture {
    pub(super) directory: &'static str,
    /// The boot in which it was written.
    pub(super) boot_id: &'static str,
    /// Numbers that follow from the date on which it was written, each with its replacement.
    pub(super) dates: &'static [(&'static str, &'static str)],
}

impl Fixture {
    /// Returns the store after an upgrade without a reboot, when its holds are still valid.
    pub(super) fn in_same_boot(&self) -> Store {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
        self.with_boot_id(boot_id.trim())
    }

    pub(super) fn after_reboot(&self) -> Store {
        self.with_boot_id("00000000-0000-0000-0000-000000000000")
    }

    fn with_boot_id(&self, boot_id: &str) -> Store {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/repo/compat");
        let source = source.join(self.directory);
        let store = Store::empty();
        let holds = store.path().join("holds");
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&holds)
            .unwrap();
        for (name, mut bytes) in files(&source) {
            for (old, new) in self.dates.iter().chain([&(self.boot_id, boot_id)]) {
                replace(&mut bytes, old, new);
            }
            fs::write(store.path().join(name), bytes).unwrap();
        }
        // Git stores no empty directory.
        let held = Some(source.join("holds")).filter(|dir| dir.exists());
        for (name, bytes) in held.iter().flat_map(|dir| files(dir)) {
            fs::write(holds.join(name.replace("%3A", ":")), bytes).unwrap();
        }
        store
    }
}

/// A local store in a temporary directory.
pub(super) struct Store(TempDir);

impl Store {
    pub(super) fn empty() -> Self {
        Self(TempDir::new().unwrap())
    }

    pub(super) fn path(&self) -> PathBuf {
        self.0.path().join("locks")
    }

    pub(super) async fn connect(&self) -> Client {
        Client::connect(&format!("local:{}", self.path().display()))
            .await
            .unwrap()
    }

    /// Reads the keys in a lock file as a released client does, without the library.
    pub(super) fn keys(&self, name: &str) -> Value {
        let file = fs::read(self.path().join(name)).expect(name);
        let generation = |at: &usize| u64::from_le_bytes(*file[at + 8..].first_chunk().unwrap());
        let newest = &file[[0, 32].into_iter().max_by_key(generation).unwrap()..];
        assert_eq!(&newest[..4], b"LSH\x01");
        let field = |at: usize| u32::from_le_bytes(*newest[at..].first_chunk().unwrap()) as usize;
        let mut record: Value = serde_json::from_slice(&file[field(16)..][..field(4)]).unwrap();
        record["state"]["keys"].take()
    }
}

fn files(dir: &Path) -> impl Iterator<Item = (String, Vec<u8>)> {
    fs::read_dir(dir)
        .unwrap()
        .map(Result::unwrap)
        .filter(|entry| entry.path().is_file())
        .map(|entry| {
            (
                entry.file_name().into_string().unwrap(),
                fs::read(entry.path()).unwrap(),
            )
        })
}

/// Replaces text of equal length in a format 1 file, and updates the checksums in its descriptors.
fn replace(file: &mut [u8], old: &str, new: &str) {
    for at in 0..file.len() {
        if file[at..].starts_with(old.as_bytes()) {
            file[at..][..old.len()].copy_from_slice(new.as_bytes());
        }
    }
    for start in [0, 32] {
        let field = |at: usize| u32::from_le_bytes(*file[start + at..].first_chunk().unwrap());
        let (length, offset) = (field(4) as usize, field(16) as usize);
        let payload_crc = crc32fast::hash(&file[offset..][..length]);
        let descriptor = &mut file[start..][..32];
        descriptor[24..28].copy_from_slice(&payload_crc.to_le_bytes());
        let descriptor_crc = crc32fast::hash(&descriptor[..28]);
        descriptor[28..].copy_from_slice(&descriptor_crc.to_le_bytes());
    }
}
