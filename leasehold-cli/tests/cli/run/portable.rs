//! The process control that macOS uses: no adoption of orphans, no parent-death signal, no `/proc`.

use std::os::unix::process::CommandExt;

use super::kill::kill_together;
use super::shutdown::{Job, PLAIN, TRAPPING};
use crate::pty::Terminal;
use crate::support::{Fixture, Process, SHORT_TTL, alive, eventually, kill};

macro_rules! on_the_portable_platform {
    ($($test:ident),* $(,)?) => {
        $(#[test] fn $test() { super::$test(&Fixture::redis().portable()); })*
    };
}

on_the_portable_platform![
    the_exit_code_is_that_of_the_command,
    run_re_raises_sigint_and_sigquit,
    a_command_that_cannot_start_exits_with_126_or_127,
    a_force_unlock_terminates_the_command_and_exits_with_76,
    an_expiring_lease_kills_processes_that_ignore_term,
    signals_are_forwarded_to_the_command,
    killing_run_terminates_the_command_and_its_descendants,
    killing_the_supervisor_terminates_the_command,
    the_supervisor_enforces_the_lease_when_run_hangs,
    the_command_inherits_no_internal_file_descriptors,
    an_ignored_signal_stays_ignored,
];

fn job(wrapper: &str) -> Job {
    Job::in_fixture(Fixture::redis().portable(), wrapper)
}

#[test]
fn the_lock_outlasts_a_wrapper_whose_worker_is_still_cleaning_up() {
    let own_session = "setsid dash worker.sh; true";
    for (wrapper, code) in [(PLAIN, 143), (TRAPPING, 9), (own_session, 143)] {
        let job = job(wrapper);
        let mut run = job.start(&[]);
        run.signal("TERM");
        job.finish_under_lock();
        assert_eq!(run.wait().code, code, "{wrapper}");
        assert_eq!(job.fixture.wait_for_file("signals"), "TERM", "{wrapper}");
    }
}

#[test]
fn the_monitor_kills_the_job_when_run_and_the_supervisor_are_killed() {
    let job = job("setsid dash worker.sh; true");
    let mut run = job.start(&[]);
    let pids = ["wrapper", "worker"].map(|file| job.fixture.wait_for_file(file));
    kill_together(&run.pid(), &[job.fixture.wait_for_file("supervisor")]);
    eventually("the job's exit", || !pids.iter().any(|pid| alive(pid)));
}

#[test]
fn a_command_in_a_terminal_reads_it_and_is_terminated_without_its_caller() {
    let job = job("read line; echo $line > line; dash worker.sh; true");
    let options = SHORT_TTL.join(" ");
    let caller = format!("$LEASEHOLD run {options} job -- dash wrapper.sh; echo $? > code");
    let mut terminal = Terminal::open(&job.fixture, &caller);
    terminal.send_keys("text\n");
    assert_eq!(job.fixture.wait_for_file("line"), "text");
    let worker = job.fixture.wait_for_file("worker");
    job.fixture.server().command("DEL job");
    assert_eq!(job.fixture.wait_for_file("code"), "76");
    assert!(!alive(&worker));
}

/// The documented limit. It also shows that these tests do not use the Linux implementation.
#[test]
fn an_orphan_in_another_session_survives_a_lost_lock() {
    let job = job("(setsid dash worker.sh &); echo > detached; exec sleep 60");
    let run = job.start(SHORT_TTL);
    job.fixture.wait_for_file("detached");
    job.fixture.server().command("DEL job");
    assert_eq!(run.wait().code, 76);
    let worker = job.fixture.wait_for_file("worker");
    assert!(alive(&worker));
    kill("KILL", &worker);
}

#[test]
fn a_command_starts_without_a_temporary_directory() {
    let fixture = Fixture::redis().portable();
    let mut run = fixture.leasehold(&["run", "job", "--", "true"]);
    assert!(
        run.env("TMPDIR", "/nonexistent")
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn a_monitor_refuses_a_supervisor_with_another_protocol() {
    let fixture = Fixture::local().portable();
    let mut monitor = fixture.leasehold(&["another-version"]);
    let result = Process::spawn(monitor.arg0("hold-monitor")).wait();
    assert_eq!(result.code, 70);
    assert!(result.stderr.contains("upgraded; restart"), "{result:?}");
}
