//! Commands that manage processes of their own.

use std::os::unix::process::CommandExt;

use crate::support::{Fixture, Process, alive, eventually, kill};

#[test]
fn run_says_which_process_it_terminates_because_of_an_exit_code() {
    let fixture = Fixture::redis();
    let script = "setsid sleep 600 & echo $! > service; exit 130";
    let result = fixture.run(&[], script).wait();
    let service = fixture.wait_for_file("service");
    assert_eq!(result.code, 130);
    assert!(
        result
            .stderr
            .contains(&format!("left, including pid {service}")),
        "{result:?}"
    );
    eventually("the service's exit", || !alive(&service));
}

#[test]
fn a_signal_for_the_command_only_spares_its_workers_until_it_exits() {
    let script = "trap 'echo > HUP' HUP; trap 'echo > USR1' USR1; trap 'kill -0 $!; exit $?' TERM
        sleep 600 & echo $! > worker
        while kill -0 $!; do wait; done; exit 9";
    for fixture in [Fixture::redis(), Fixture::redis().portable()] {
        let mut elect = fixture.start(&[
            "elect",
            "--signal-cmd-only",
            "job",
            "--",
            "sh",
            "-c",
            script,
        ]);
        let worker = fixture.wait_for_file("worker");
        for signal in ["USR1", "HUP"] {
            elect.signal(signal);
            fixture.wait_for_file(signal);
        }
        elect.signal("TERM");
        assert_eq!(elect.wait().code, 0);
        assert!(!alive(&worker) && fixture.is_free("job"));
    }
}

#[test]
fn a_worker_that_has_survived_a_reload_is_terminated_after_the_command() {
    let fixture = Fixture::redis();
    let worker = "trap 'echo > reloaded' HUP; echo $$ > worker; while :; do sleep 0.1; done";
    std::fs::write(fixture.file("worker.sh"), worker).unwrap();
    let script = "trap : HUP; sh worker.sh & while :; do wait; done";
    let mut command =
        fixture.leasehold(&["run", "--signal-cmd-only", "job", "--", "sh", "-c", script]);
    let mut run = Process::spawn(command.process_group(0));
    let worker = fixture.wait_for_file("worker");
    kill("HUP", &format!("-{}", run.pid()));
    fixture.wait_for_file("reloaded");
    run.signal("TERM");
    assert_eq!(run.wait().code, 143);
    assert!(!alive(&worker));
}
