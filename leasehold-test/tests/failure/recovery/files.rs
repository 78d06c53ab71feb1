//! Unusable directories, and files that prove nothing.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::{Duration, UNIX_EPOCH};

use leasehold::{Error, Wire};
use leasehold_test::{
    HolderProcess, LONG, Random, TTL, Tmpfs, isolated_with_mounts, long_timeouts,
};
use rustix::fs::{CWD, Mode, mkfifoat};

use super::{CRASHING, Host};

#[tokio::test]
async fn a_directory_that_others_can_write_to_is_refused() {
    let host = Host::start().await;
    for (mode, is_refused) in [(0o755, false), (0o770, true), (0o702, true), (0o1777, true)] {
        fs::set_permissions(host.dir(), Permissions::from_mode(mode)).unwrap();
        let result = host.builder().connect(&host.server.url()).await;
        assert_eq!(
            matches!(result, Err(Error::Config(_))),
            is_refused,
            "{mode:o}"
        );
    }
}

#[tokio::test]
async fn copies_and_foreign_files_free_nothing_and_stop_nothing() {
    let host = Host::start().await;
    let live = host.holder(&["mutex"]).await;
    live.pause();
    let original = host.files().remove(0);
    let sibling = |name: &str| original.with_extension(format!("{name}.holds"));
    host.holder(&["plain"]).await.kill().await;
    let dead = host
        .files()
        .into_iter()
        .find(|file| *file != original)
        .unwrap();
    let both = [&dead, &original].map(|file| fs::read(file).unwrap());
    fs::write(dead, both.concat()).unwrap();

    fs::copy(&original, sibling("copy")).unwrap();
    fs::hard_link(&original, sibling("link")).unwrap();
    symlink(&original, sibling("symlink")).unwrap();
    mkfifoat(CWD, sibling("fifo"), Mode::RWXU).unwrap();
    fs::create_dir(sibling("directory")).unwrap();
    assert_eq!(host.recover().await, 1);
    assert!(host.has("mutex").await);
}

#[tokio::test]
async fn only_invalid_recovery_files_are_removed_after_a_day() {
    let host = Host::start().await;
    let _live = host.holder(&["mutex"]).await;
    let original = host.files().remove(0);
    let old = ["holds", "backup", "old.holds", "new"].map(|end| original.with_extension(end));
    for path in &old {
        let file = File::options().create(true).append(true).open(path);
        file.unwrap().set_modified(UNIX_EPOCH).unwrap();
    }
    let recent = original.with_extension("recent.holds");
    fs::write(&recent, "").unwrap();
    assert_eq!(host.recover().await, 0);
    assert_eq!(old.map(|path| path.exists()), [true, true, false, false]);
    assert!(recent.exists());
}

#[tokio::test]
async fn damage_anywhere_before_the_end_of_an_entry_frees_nothing() {
    let (host, mut random) = (Host::start().await, Random::seeded("damage"));
    for _ in 0..30 {
        host.holder(&["mutex"]).await.kill().await;
        let file = host.files().remove(0);
        let mut bytes = fs::read(&file).unwrap();
        let position = usize::try_from(random.number()).unwrap() % bytes.len();
        match random.between(0, 9) {
            8 => bytes.truncate(position),
            bit => bytes[position] ^= 1 << bit,
        }
        fs::write(&file, bytes).unwrap();
        assert_eq!(host.recover().await, 0);
        assert!(host.server.query::<bool>(&["DEL", "mutex"]).await);
        let _ = fs::remove_file(file);
    }
}

/// Unlocking the file stands in for the death of the process.
#[tokio::test]
async fn exactly_the_current_holds_are_listed_under_any_names() {
    let (host, mut random) = (Host::start().await, Random::seeded("listing"));
    let builder = host.builder().recovery_delay(Duration::ZERO);
    let client = builder.connect(&host.server.url()).await.unwrap();
    let (mut guards, mut forgotten) = (vec![], vec![]);
    for step in 0..300 {
        let length = 1 << random.between(0, 12);
        let name = format!(
            "{step}{}",
            random
                .one_of(&["\n", "\0", "\"\\", "é", " "])
                .repeat(length)
        );
        let mutex = client
            .mutex(&name)
            .wire(*random.one_of(&[Wire::Plain, Wire::Redisson]));
        guards.push(mutex.lock().await.unwrap());
        let index = usize::try_from(random.number()).unwrap() % guards.len();
        match random.between(0, 3) {
            0 => guards.swap_remove(index).release().await.unwrap(),
            1 => {
                forgotten.push(guards[index].name().to_owned());
                drop(guards.swap_remove(index).forget());
            }
            _ => {}
        }
    }
    client.recovery_file().unwrap().unwrap().unlock().unwrap();
    assert_eq!(client.recover().await.unwrap(), guards.len() as u64);
    for name in forgotten {
        assert!(host.has(&name).await);
    }
}

#[tokio::test]
async fn a_file_does_not_grow_with_use_and_ends_with_its_client() {
    let host = Host::start().await;
    let client = host.client().await;
    for _ in 0..100 {
        client.mutex("x").with(async |_| ()).await.unwrap();
    }
    assert!(fs::metadata(&host.files()[0]).unwrap().len() <= 512);
    client.close().await;
    leasehold_test::eventually("the removal", async || host.files().is_empty()).await;
}

#[tokio::test]
async fn a_full_disk_fails_no_acquire_and_prevents_no_recovery() {
    isolated_with_mounts(async {
        let (host, disk) = (Host::start().await, Tmpfs::mount(1));
        let (url, dir) = (host.server.url(), disk.store_dir());
        let mut holder = HolderProcess::spawn(CRASHING, &url, dir.to_str().unwrap(), &[]);
        holder.take("mutex", "before").await;
        disk.fill();
        for index in 0..300 {
            holder.take("mutex", &index.to_string()).await;
        }
        holder.take("forgotten", "forgotten").await;
        let client = long_timeouts()
            .recovery_dir(dir)
            .connect(&url)
            .await
            .unwrap();
        client.mutex("unlisted").with(async |_| ()).await.unwrap();
        disk.free();
        holder.take("mutex", "after").await;
        disk.fill();
        holder.kill().await;
        client.recover().await.unwrap();
        assert!(!host.has("before").await && !host.has("after").await);
        assert!(host.has("forgotten").await && host.has("299").await);
    })
    .await;
}

#[tokio::test]
async fn a_file_that_cannot_be_erased_is_invalidated() {
    let host = Host::start().await;
    let ignore_sigxfsz = ["sh", "-c", "trap '' XFSZ; echo $$; exec \"$@\"", "sh"];
    let url = host.server.url();
    let mut holder =
        HolderProcess::spawn_with_wrapper(&ignore_sigxfsz, CRASHING, &url, host.dir(), &[]);
    let pid = holder.line().await;
    holder.take("mutex", "left by close").await;
    let mut prlimit = std::process::Command::new("prlimit");
    assert!(
        prlimit
            .args(["--fsize=0", "--pid", &pid])
            .status()
            .unwrap()
            .success()
    );
    holder.take("closed", "closed").await;
    holder.kill().await;
    assert_eq!(host.recover().await, 0);
}

#[tokio::test]
async fn an_oversized_file_frees_nothing() {
    let host = Host::start().await;
    host.holder(&["mutex"]).await.kill().await;
    let file = File::options().write(true).open(&host.files()[0]);
    file.unwrap().set_len(65 << 20).unwrap();
    assert_eq!(host.recover().await, 0);
}

#[tokio::test]
async fn a_reentry_raises_the_listed_ttl() {
    let host = Host::start().await;
    let builder = host.builder().recovery_delay(TTL);
    let client = builder.connect(&host.server.url()).await.unwrap();
    let mut guards = vec![];
    for name in ["held", "forgotten"] {
        let mutex = client.mutex(name).owner(&client.owner());
        for ttl in [TTL, LONG] {
            guards.push(mutex.clone().ttl(ttl).lock().await.unwrap());
        }
    }
    drop(guards.pop().unwrap().forget());
    client.recovery_file().unwrap().unwrap().unlock().unwrap();
    assert_eq!(client.recover().await.unwrap(), 1);
    assert!(host.has("forgotten").await);
}

#[tokio::test]
async fn a_rejected_reentry_with_a_fixed_lease_leaves_the_hold_listed() {
    let host = Host::start().await;
    let client = host.builder().connect(&host.server.url()).await.unwrap();
    let mutex = client.mutex("x").owner(&client.owner());
    let _guard = mutex.clone().ttl(LONG).lock().await.unwrap();
    let allow = async |rule| {
        host.server
            .query::<()>(&["ACL", "SETUSER", "default", rule])
            .await;
    };
    allow("resetkeys").await;
    mutex.fixed_lease(LONG).lock().await.unwrap_err();
    allow("allkeys").await;
    client.recovery_file().unwrap().unwrap().unlock().unwrap();
    assert_eq!(client.recover().await.unwrap(), 1);
}
