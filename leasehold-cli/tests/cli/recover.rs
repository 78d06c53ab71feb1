//! `leasehold recover` and `--recovery-dir`, also as the manual's recipes use them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::run::recovery::{Holder, JOB};
use crate::support::{Fixture, Process, ProcessOutput, alive, children, eventually, kill};

const RUN: &str = "run --recovery-dir dir job";

fn recover_once(fixture: &Fixture) -> String {
    let output = fixture.exec(&["recover", "--once", "--recovery-dir", "dir"]);
    assert_eq!(output.code, 0, "{output:?}");
    output.stdout
}

/// Runs `leasehold ARGUMENTS` as PID 1, with a volume of mode 777 at a path of its own.
fn container(fixture: &Fixture, mount_point: &str, arguments: &str) -> Process {
    let script = format!(
        "mkdir -p -m 777 volume {mount_point} && mount --bind volume {mount_point} && \
         LEASEHOLD_RECOVERY_DIR={mount_point}/locks exec $LEASEHOLD {arguments}"
    );
    let mut command = Command::new("unshare");
    fixture.configure(&mut command);
    command.args(["--map-root-user", "--pid", "--kill-child", "--mount-proc"]);
    Process::spawn(command.args(["sh", "-c", &script]))
}

fn crash_container(fixture: &Fixture) {
    let mut app = container(fixture, "app", &format!("elect job -- sh -c '{JOB}'"));
    fixture.wait_for_file("command");
    fs::remove_file(fixture.file("command")).unwrap();
    kill("KILL", &children(&app.pid())[0]);
    app.wait();
}

#[test]
fn one_pass_after_a_unit_was_killed_frees_its_lock() {
    let fixture = &Fixture::redis();
    crash_container(fixture);
    assert!(!fixture.is_free("job"));
    let output = fixture.exec(&["recover", "--once", "--recovery-dir=volume/locks"]);
    assert_eq!(output.stdout, "recovered 1 lock\n");
    assert!(output.stderr.contains("lock=\"job\""), "{output:?}");
    assert!(fixture.is_free("job"));
    assert_eq!(
        fs::read_dir(fixture.file("volume/locks")).unwrap().count(),
        0
    );
}

#[test]
fn a_restarted_container_gets_its_lock_without_waiting() {
    let fixture = &Fixture::redis();
    crash_container(fixture);
    assert_eq!(
        container(fixture, "app", "run -n job -- true").wait().code,
        0
    );
}

#[test]
fn a_sidecar_recovers_until_it_is_terminated_and_then_makes_a_last_pass() {
    let fixture = &Fixture::redis();
    let mut sidecar = container(fixture, "sidecar", "recover");
    crash_container(fixture);
    assert_eq!(fixture.run(&[], "true").wait().code, 0);
    let init = children(&sidecar.pid()).remove(0);
    crash_container(fixture);
    kill("TERM", &init);
    let output = sidecar.wait();
    assert_eq!((output.code, &*output.stdout), (0, "recovered 2 locks\n"));
}

#[test]
fn a_descendant_that_outlives_all_of_run_delays_the_recovery() {
    let fixture = &Fixture::redis();
    let job = "sleep 600 & echo $! > worker; echo $$ > command; wait";
    let holder = Holder::start(fixture, RUN, job);
    holder.kill(&[1, 2, 0]);
    assert_eq!(recover_once(fixture), "recovered 0 locks\n");
    let worker = fixture.wait_for_file("worker");
    assert!(alive(&worker));
    kill("KILL", &worker);
    eventually("the recovery", || {
        recover_once(fixture) == "recovered 1 lock\n"
    });
}

#[test]
fn a_nested_run_lists_no_lock_and_a_normal_run_leaves_no_file() {
    let fixture = &Fixture::redis();
    for (option, warns) in [("", false), ("--recovery-dir dir", true)] {
        let nested = format!("$LEASEHOLD run {option} inner -c 'cat dir/*'");
        let mut run = fixture.leasehold(&["run", "outer", "-c", &nested]);
        let output = Process::spawn(run.env("LEASEHOLD_RECOVERY_DIR", "dir")).wait();
        assert!(output.stdout.contains("outer") && !output.stdout.contains("inner"));
        assert_eq!(output.stderr.contains("ignoring"), warns, "{output:?}");
        assert_eq!(fs::read_dir(fixture.file("dir")).unwrap().count(), 0);
    }
}

#[test]
fn unusable_settings_are_rejected_or_cause_a_warning() {
    let fixture = &Fixture::redis();
    fs::create_dir(fixture.file("shared")).unwrap();
    fs::set_permissions(fixture.file("shared"), Permissions::from_mode(0o777)).unwrap();
    for (line, code, message) in [
        ("recover", 64, "--recovery-dir"),
        ("recover --recovery-dir dir --url local:", 64, "server URL"),
        ("recover --recovery-dir shared", 64, "mode 777"),
        ("ls --recovery-dir shared", 0, ""),
        (
            "run --recovery-dir no/parent x -- true",
            64,
            "--recovery-dir",
        ),
        ("run --recovery-delay 2h x -- true", 64, "at most 1h"),
        (
            "run --recovery-delay 1s --lease 1m x -- true",
            64,
            "--lease",
        ),
        (
            "run --no-recovery --url local: x -- true",
            0,
            "ignoring --no-recovery",
        ),
        (
            "run --recovery-dir dir --url local: x -- true",
            0,
            "ignoring --recovery-dir",
        ),
    ] {
        let output = fixture.exec(&Vec::from_iter(line.split(' ')));
        assert_eq!(output.code, code, "{line}: {output:?}");
        assert!(output.stderr.contains(message), "{line}: {output:?}");
    }
}

/// Runs `leasehold ARGUMENTS` with a boot ID of its own, as some containers have.
fn with_other_boot_id(fixture: &Fixture, arguments: &str) -> ProcessOutput {
    let script = format!(
        "cat /proc/sys/kernel/random/uuid > boot && \
         mount --bind boot /proc/sys/kernel/random/boot_id && exec $LEASEHOLD {arguments}"
    );
    let mut command = Command::new("unshare");
    fixture.configure(&mut command);
    Process::spawn(command.args(["--map-root-user", "--mount", "sh", "-c", &script])).wait()
}

#[test]
fn a_recent_file_with_another_boot_id_causes_a_warning() {
    let fixture = &Fixture::redis();
    Holder::start(fixture, RUN, JOB).kill(&[1, 2, 3, 0]);
    let output = with_other_boot_id(fixture, "recover --once --recovery-dir dir");
    assert!(output.stderr.contains("another boot ID"), "{output:?}");
    assert!(!fixture.is_free("job"));
}

#[test]
fn another_boot_id_ends_no_live_hold_and_no_claim_of_a_local_store() {
    let fixture = &Fixture::local();
    let _holder = Holder::start(fixture, "run job", JOB);
    let output = with_other_boot_id(fixture, "run -n job -- true");
    assert!(
        output.code != 0 && output.stderr.contains("another boot ID"),
        "{output:?}"
    );
    assert!(!fixture.is_free("job"));
    for code in [0, 75] {
        let output = with_other_boot_id(fixture, "run --once-per 36000d report -- true");
        assert_eq!(output.code, code, "{output:?}");
    }
}
