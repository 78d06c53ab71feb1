//! A process of the job that `run` cannot kill.

use std::fs::{self, File};
use std::process::Command;

use crate::support::{Fixture, Process, SHORT_TTL, alive, children, eventually, kill};

/// Starts a worker that runs while the file `work` exists. Without privileges, a test cannot change
/// its user, so this hides it instead: it is not in `/proc`, and its pid is not among the 64
/// after its parent's, which `run` tries without a scan.
const JOB: &str = "
    mount -t tmpfs none /proc
    for i in $(seq 70); do (:); done
    touch work
    while [ -e work ]; do sleep 0.05; done > /dev/null &
    echo $! > worker
    echo $PPID > supervisor
    wait";
const WARNING: &str = "holding \"job\" until they exit";

on_each_store![
    max_hold_renews_the_lock_until_the_survivor_exits,
    the_lock_outlasts_the_survivor_of_killed_helpers,
    a_loss_ends_the_wait_for_a_survivor,
];

fn start(fixture: &Fixture, options: &[&str]) -> Process {
    File::create(fixture.file("supervisor")).unwrap();
    let mut command = Command::new("unshare");
    fixture.configure(&mut command);
    command.stderr(File::create(fixture.file("stderr")).unwrap());
    let leasehold = env!("CARGO_BIN_EXE_leasehold");
    // Like sudo, -o keeps the hold file from the worker.
    command.args(["--map-root-user", "--mount", leasehold, "run", "-o"]);
    let run = Process::spawn(command.args(options).args(["job", "-c", JOB]));
    fixture.wait_for_file("supervisor");
    run
}

fn start_past_max_hold(fixture: &Fixture) -> Process {
    let run = start(fixture, &[SHORT_TTL, &["--max-hold", "3s"]].concat());
    fixture.wait_for_text("stderr", WARNING);
    run
}

fn start_without_supervisor(fixture: &Fixture) -> Process {
    let run = start(fixture, SHORT_TTL);
    kill_supervisor(fixture);
    run
}

fn start_without_helpers(fixture: &Fixture) -> Process {
    let mut run = start(fixture, SHORT_TTL);
    kill("KILL", &children(&run.pid())[0]);
    kill_supervisor(fixture);
    run
}

fn kill_supervisor(fixture: &Fixture) {
    kill("KILL", &fixture.wait_for_file("supervisor"));
    fixture.wait_for_text("stderr", WARNING);
}

/// Waits for longer than the short TTL, and than a process needs to become a survivor.
fn assert_stays_busy(fixture: &Fixture) {
    let result = fixture.run(&["--wait", "3500ms"], "true").wait();
    assert_eq!(result.code, 75, "{result:?}");
}

fn wait_for_worker(fixture: &Fixture) {
    let worker = fixture.wait_for_file("worker");
    eventually("the worker's exit", || !alive(&worker));
}

fn end_worker(fixture: &Fixture) {
    assert!(alive(&fixture.wait_for_file("worker")));
    fs::remove_file(fixture.file("work")).unwrap();
}

fn max_hold_renews_the_lock_until_the_survivor_exits(fixture: &Fixture) {
    let mut run = start_past_max_hold(fixture);
    run.signal("TERM");
    assert_stays_busy(fixture);
    end_worker(fixture);
    assert_eq!(run.wait().code, 76);
    assert!(fixture.is_free("job"));
}

fn the_lock_outlasts_the_survivor_of_killed_helpers(fixture: &Fixture) {
    for start in [start_without_supervisor, start_without_helpers] {
        let run = start(fixture);
        assert_eq!(fixture.exec(&["status", "job"]).code, 0);
        end_worker(fixture);
        assert_eq!(run.wait().code, 70);
        assert!(fixture.is_free("job"));
    }
}

fn a_loss_ends_the_wait_for_a_survivor(fixture: &Fixture) {
    for start in [
        start_past_max_hold,
        start_without_supervisor,
        start_without_helpers,
    ] {
        let run = start(fixture);
        assert_eq!(fixture.exec(&["unlock", "--force", "job"]).code, 0);
        assert_eq!(run.wait().code, 76);
        fixture.wait_for_text("stderr", "running without the lock");
        fixture.wait_for_text("stderr", "force-unlocked");
        end_worker(fixture);
    }
}

#[test]
fn a_stopped_run_reports_the_loss_after_the_survivor_has_exited() {
    let fixture = &Fixture::redis();
    let mut run = start_past_max_hold(fixture);
    run.signal("STOP");
    assert_eq!(fixture.run(&[], "true").wait().code, 0);
    end_worker(fixture);
    wait_for_worker(fixture);
    run.signal("CONT");
    assert_eq!(run.wait().code, 76);
    fixture.wait_for_text("stderr", "lost the lock on \"job\"");
}

#[test]
fn the_survivor_of_a_killed_run_keeps_a_local_lock() {
    let fixture = &Fixture::local();
    let mut run = start(fixture, SHORT_TTL);
    run.signal("KILL");
    assert_stays_busy(fixture);
    end_worker(fixture);
    eventually("the release", || fixture.is_free("job"));
}

#[test]
fn the_survivor_of_a_killed_run_leaves_a_lock_on_a_server_to_its_ttl() {
    let fixture = &Fixture::redis();
    let mut run = start(fixture, &["--grace", "100ms", "--recovery-dir", "dir"]);
    let monitor = children(&run.pid()).remove(0);
    run.signal("KILL");
    eventually("the monitor's exit", || !alive(&monitor));
    // The worker has the recovery file open, so only its exit can show that the file is erased.
    end_worker(fixture);
    wait_for_worker(fixture);
    assert_eq!(
        fixture
            .exec(&["recover", "--once", "--recovery-dir=dir"])
            .code,
        0
    );
    assert_eq!(fixture.exec(&["status", "job"]).code, 0);
}

#[test]
fn a_loss_is_reported_after_the_warning_that_the_lease_is_about_to_expire() {
    let fixture = &Fixture::redis();
    let run = start(fixture, &["--lease", "4s"]);
    assert_eq!(run.wait().code, 76);
    fixture.wait_for_text("stderr", "is about to expire");
    fixture.wait_for_text("stderr", "lost the lock on \"job\"");
    end_worker(fixture);
}

#[test]
fn a_run_without_helpers_erases_its_recovery_file_when_it_finds_a_survivor() {
    let fixture = &Fixture::redis();
    let mut run = start(fixture, &["--grace", "100ms", "--recovery-dir", "dir"]);
    kill("KILL", &children(&run.pid())[0]);
    kill_supervisor(fixture);
    drop(run);
    end_worker(fixture);
    wait_for_worker(fixture);
    let recovered = fixture.exec(&["recover", "--once", "--recovery-dir=dir"]);
    assert_eq!(recovered.stdout, "recovered 0 locks\n");
}
