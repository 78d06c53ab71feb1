//! A process of the job that `run` cannot kill.

use std::fs::{self, File};
use std::process::Command;

use crate::support::{Fixture, Process, SHORT_TTL, alive, children, eventually, kill};

/// Starts a worker that runs while the file `work` exists. Without privileges, a test cannot change
/// its user, so this hides it instead: it is not in `/proc`, and its pid is far from its parent's.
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
    the_lock_of_a_killed_run_with_a_survivor_lasts_for_its_ttl,
];

fn start(fixture: &Fixture, options: &[&str]) -> Process {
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

/// Waits for longer than the short TTL, and than a process needs to become a survivor.
fn assert_stays_busy(fixture: &Fixture) {
    let result = fixture.run(&["--wait", "3500ms"], "true").wait();
    assert_eq!(result.code, 75, "{result:?}");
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
    for kills_monitor in [false, true] {
        let mut run = start(fixture, &["--grace", "100ms"]);
        if kills_monitor {
            kill("KILL", &children(&run.pid())[0]);
        }
        kill("KILL", &fixture.wait_for_file("supervisor"));
        fixture.wait_for_text("stderr", WARNING);
        assert!(!fixture.is_free("job"));
        end_worker(fixture);
        assert_eq!(run.wait().code, 70);
        assert!(fixture.is_free("job"));
        fs::remove_file(fixture.file("supervisor")).unwrap();
    }
}

fn a_loss_ends_the_wait_for_a_survivor(fixture: &Fixture) {
    let run = start_past_max_hold(fixture);
    assert_eq!(fixture.exec(&["unlock", "--force", "job"]).code, 0);
    assert_eq!(run.wait().code, 76);
    fixture.wait_for_text("stderr", "running without the lock");
    end_worker(fixture);
}

fn the_lock_of_a_killed_run_with_a_survivor_lasts_for_its_ttl(fixture: &Fixture) {
    let mut run = start(fixture, &["--ttl", "10s", "--grace", "100ms"]);
    run.signal("KILL");
    assert_stays_busy(fixture);
    let supervisor = fixture.wait_for_file("supervisor");
    eventually("the supervisor's exit", || !alive(&supervisor));
    end_worker(fixture);
}
