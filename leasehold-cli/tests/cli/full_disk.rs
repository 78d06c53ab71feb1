//! The local store on a full or read-only tmpfs.

use std::fs;

use leasehold_test::{Tmpfs, isolated_with_mounts};

use crate::support::{Fixture, Process, ProcessOutput};

/// Runs `script` in a shell whose `$LEASEHOLD` uses the store on `disk`.
fn shell(disk: &Tmpfs, script: &str) -> ProcessOutput {
    let (fixture, mut command) = (Fixture::local(), std::process::Command::new("sh"));
    fixture.configure(&mut command);
    command.env("LEASEHOLD_DIR", disk.store_dir());
    Process::spawn(command.args(["-ec", script])).wait()
}

fn assert_succeeds(disk: &Tmpfs, script: &str) {
    let result = shell(disk, script);
    assert_eq!(result.code, 0, "{script}: {result:?}");
}

#[tokio::test]
async fn an_operator_deletes_and_unlocks_on_a_full_disk() {
    isolated_with_mounts(async {
        let disk = Tmpfs::mount(1);
        let setup = "head -c 100000 /dev/zero >value
            $LEASEHOLD run big -- $LEASEHOLD value big set --stdin <value
            $LEASEHOLD acquire stuck --lease 1h
            $LEASEHOLD counter count set 1
            $LEASEHOLD semaphore slots set 3
            $LEASEHOLD run --once-per 1d nightly -- true";
        assert_succeeds(&disk, setup);
        for command in [
            "unlock stuck --force",
            "counter count delete",
            "semaphore slots delete",
            "job nightly reset",
            "run big -- $LEASEHOLD value big delete",
        ] {
            disk.fill();
            assert_succeeds(&disk, &format!("$LEASEHOLD {command}"));
        }
        for file in disk.store_files() {
            assert!(file.metadata().unwrap().len() <= 8_192, "{file:?}");
        }
        assert_succeeds(&disk, "$LEASEHOLD run other -- true");
    })
    .await;
}

#[tokio::test]
async fn run_warns_that_its_command_inherits_no_lock_on_a_full_disk() {
    isolated_with_mounts(async {
        let disk = Tmpfs::mount(1);
        assert_succeeds(&disk, "$LEASEHOLD run v -- $LEASEHOLD value v set 1");
        disk.fill();
        let result = shell(&disk, "$LEASEHOLD run v -- true");
        assert_eq!(result.code, 0, "{result:?}");
        assert!(result.stderr.contains("no child process"), "{result:?}");
    })
    .await;
}

#[tokio::test]
async fn doctor_leaves_no_files_and_fails_on_a_full_disk() {
    isolated_with_mounts(async {
        let disk = Tmpfs::mount(1);
        assert_succeeds(&disk, "$LEASEHOLD doctor");
        disk.fill();
        let result = shell(&disk, "$LEASEHOLD doctor");
        assert_eq!(result.code, 78, "{result:?}");
        assert!(result.stdout.contains("No space left"), "{result:?}");
        assert!(disk.store_files().is_empty());
        let sockets = fs::read_dir(disk.store_dir().join("w")).unwrap();
        assert_eq!(sockets.count(), 0);
    })
    .await;
}

#[tokio::test]
async fn doctor_fails_on_a_read_only_disk() {
    isolated_with_mounts(async {
        let disk = Tmpfs::mount(1);
        assert_succeeds(&disk, "$LEASEHOLD run job -- true");
        disk.remount_read_only();
        let result = shell(&disk, "$LEASEHOLD doctor");
        assert_eq!(result.code, 78, "{result:?}");
        assert!(result.stdout.contains("Read-only file"), "{result:?}");
    })
    .await;
}
