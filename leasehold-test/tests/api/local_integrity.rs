//! The local store with corrupt files, and with directories that other users own or can access.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold::{Client, Error, LeaseState, OptionalExtension};
use leasehold_test::{HANG, HolderProcess, assert_lost_at_renewal, isolated_async};
use tempfile::TempDir;
use tokio::time::timeout;

const HOLDER_BIN: &str = env!("CARGO_BIN_EXE_holder");
/// The size of each of the two consecutive descriptors at the start of a lock file.
const DESCRIPTOR_SIZE: usize = 32;
/// UIDs that are unlikely to exist on the host.
const OTHER_UIDS: [u32; 2] = [64_001, 64_002];

fn directory() -> TempDir {
    let owners = fs::Permissions::from_mode(0o700);
    let mut builder = tempfile::Builder::new();
    builder.permissions(owners).tempdir().unwrap()
}

fn url(dir: &Path) -> String {
    format!("local:{}", dir.display())
}

async fn client(dir: &Path) -> Client {
    Client::connect(&url(dir)).await.unwrap()
}

async fn config_error(dir: &Path) -> String {
    match Client::connect(&url(dir)).await {
        Err(Error::Config(invalid)) => invalid.to_string(),
        other => panic!("{other:?}"),
    }
}

/// Returns the lock file for the hash tag `x`.
fn lock_file(dir: &Path) -> PathBuf {
    let mut names = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let ours = |path: &PathBuf| {
        path.file_name()
            .unwrap()
            .to_string_lossy()
            .starts_with("x-")
    };
    names.find(ours).unwrap()
}

/// Returns the offsets of the newest descriptor and of the state that it points to.
fn newest(file: &[u8]) -> (usize, usize) {
    let number = |at: usize| usize::from_le_bytes(file[at..at + 8].try_into().unwrap());
    let [first, second] = [0, DESCRIPTOR_SIZE].map(|at| (number(at + 8), at));
    let (_, at) = first.max(second);
    (at, number(at + 16))
}

fn flip(file: &mut [u8], at: usize) {
    file[at] ^= 0xFF;
}

type Corruption = fn(&mut Vec<u8>);

const CORRUPTIONS: [(&str, Corruption); 7] = [
    ("foreign content", |file| {
        *file = b"not a lock file!".to_vec();
    }),
    ("zeros", |file| file.fill(0)),
    ("truncated header", |file| {
        file.truncate(DESCRIPTOR_SIZE + 8);
    }),
    ("missing state", |file| file.truncate(2 * DESCRIPTOR_SIZE)),
    ("truncated state", |file| {
        let (_, state) = newest(file);
        file.truncate(state + 8);
    }),
    ("corrupt state", |file| {
        let (_, state) = newest(file);
        flip(file, state + 8);
    }),
    ("corrupt checksums", |file| {
        flip(file, DESCRIPTOR_SIZE - 1);
        flip(file, 2 * DESCRIPTOR_SIZE - 1);
    }),
];

#[tokio::test]
async fn a_corrupt_file_is_reported_and_left_unchanged() {
    for (what, corrupt) in CORRUPTIONS {
        let dir = directory();
        // A check of the holds would race with the corruption.
        let builder = Client::builder().key_tracking(false);
        let client = builder.connect(&url(dir.path())).await.unwrap();
        let first = client.mutex("{x}1").lock().await.unwrap();
        let _second = client.mutex("{x}2").lock().await.unwrap();
        let path = lock_file(dir.path());
        let mut file = fs::read(&path).unwrap();
        corrupt(&mut file);
        fs::write(&path, &file).unwrap();
        let result = client.mutex("{x}3").try_lock().await.optional();
        assert!(
            matches!(result, Err(Error::Protocol(_))),
            "{what}: {result:?}"
        );
        let result = first.release().await;
        assert!(
            matches!(result, Err(Error::Protocol(_))),
            "{what}: {result:?}"
        );
        assert_eq!(client.list("*").await.unwrap(), [], "{what}");
        assert_eq!(fs::read(&path).unwrap(), file, "{what}");
    }
}

/// A corrupt descriptor is indistinguishable from a torn write, so the store discards the last
/// write. The affected holder detects the loss at its next renewal.
#[tokio::test]
async fn a_corrupt_descriptor_loses_the_last_write_and_the_holder_is_notified() {
    let dir = directory();
    let client = client(dir.path()).await;
    let lock = async |name| {
        let mutex = client.mutex(name).ttl(Duration::from_secs(6));
        mutex.lock().await.unwrap()
    };
    let (first, second) = (lock("{x}1").await, lock("{x}2").await);
    let mut options = fs::OpenOptions::new();
    let file = options.write(true).open(lock_file(dir.path())).unwrap();
    file.lock().unwrap();
    let (descriptor, _) = newest(&fs::read(lock_file(dir.path())).unwrap());
    file.write_all_at(&[0; 4], u64::try_from(descriptor).unwrap())
        .unwrap();
    file.unlock().unwrap();
    let lost = timeout(HANG, second.lost()).await;
    assert!(lost.is_ok(), "the next renewal detects the loss");
    assert_ne!(first.lease().state(), LeaseState::Lost);
    first.release().await.unwrap();
    assert_lost_at_renewal(second.release().await);
}

#[tokio::test]
async fn an_untrusted_directory_is_rejected() {
    let dir = directory();
    let inner = dir.path().join("inner");
    fs::create_dir(&inner).unwrap();
    fs::set_permissions(&inner, fs::Permissions::from_mode(0o750)).unwrap();
    assert!(config_error(&inner).await.contains("750"));
    let link = dir.path().join("link");
    symlink(dir.path(), &link).unwrap();
    assert!(config_error(&link).await.contains("link"));
    let file = dir.path().join("file");
    fs::File::create(&file).unwrap().write_all(b"x").unwrap();
    assert!(config_error(&file).await.contains("not a directory"));
    let long = dir.path().join("x".repeat(80));
    assert!(config_error(&long).await.contains("longer"));
    assert!(!long.exists());
}

#[tokio::test]
async fn a_directory_of_another_user_is_rejected() {
    let dir = directory();
    // Without permission to `chown`, use a directory that root owns.
    let chowned = chown(dir.path(), Some(OTHER_UIDS[0]), None).is_ok();
    let theirs = if chowned { dir.path() } else { Path::new("/") };
    let message = config_error(theirs).await;
    assert!(message.contains("is owned by UID"), "{message}");
    assert!(!theirs.join("holds").exists());
}

/// Returns each test user's UID and the command prefix that runs a process as that user. Without
/// root, the only user is the current one.
fn users() -> Vec<(u32, Vec<String>)> {
    let me = fs::metadata("/proc/self").unwrap().uid();
    if me != 0 {
        return vec![(me, vec![])];
    }
    let become_user = |user: u32| {
        let (user_id, group) = (format!("--reuid={user}"), format!("--regid={user}"));
        ["setpriv", &user_id, &group, "--clear-groups"].map(str::to_owned)
    };
    OTHER_UIDS
        .iter()
        .map(|&user| (user, become_user(user).to_vec()))
        .collect()
}

#[tokio::test]
async fn each_user_has_separate_locks() {
    // A child of another test could inherit the copy while it is open for writing (`ETXTBSY`).
    isolated_async(async {
        // Copy the binary to a directory that every user can access.
        let bin = TempDir::new().unwrap();
        fs::set_permissions(bin.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let holder = bin.path().join("holder");
        fs::copy(HOLDER_BIN, &holder).unwrap();
        let holder = holder.to_str().unwrap();
        let name = format!("users-{}", std::process::id());
        let mut holders = vec![];
        for (user, prefix) in users() {
            let prefix = ["env", "-u", "LEASEHOLD_DIR"]
                .into_iter()
                .chain(prefix.iter().map(String::as_str));
            let prefix: Vec<_> = prefix.collect();
            let mut one = HolderProcess::spawn_with_wrapper(&prefix, holder, "local:", &name, &[]);
            // This succeeds even though the previous user holds a lock with the same name.
            one.held().await;
            holders.push((user, one));
        }
        for (user, mut one) in holders {
            let dir = ["/run/lock", "/tmp"].map(|base| format!("{base}/leasehold-{user}"));
            let dir = dir.iter().find(|dir| Path::new(dir).exists()).unwrap();
            let seen = fs::metadata(dir).unwrap();
            assert_eq!((seen.uid(), seen.mode() & 0o777), (user, 0o700));
            one.release().await;
            one.kill().await;
            if OTHER_UIDS.contains(&user) {
                assert_other_user_is_rejected(holder, dir);
                fs::remove_dir_all(dir).unwrap();
            }
        }
    })
    .await;
}

/// Asserts that a process cannot use another user's directory.
fn assert_other_user_is_rejected(holder: &str, dir: &str) {
    let mut other = Command::new("setpriv");
    other.args(["--reuid=64003", "--regid=64003", "--clear-groups", holder]);
    let output = other.args([&format!("local:{dir}"), "m"]).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(message.contains("runs as UID 64003"), "{message}");
}
