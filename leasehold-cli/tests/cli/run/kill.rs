//! `SIGKILL` for several of the processes of `run` at once.

use std::fs;

use super::shutdown::{Job, PLAIN};
use crate::support::{Fixture, Process, alive, children, eventually, kill, reaped, stopped};

/// Returns the pids of the supervisor and its children, except the command.
fn internal_processes(job: &Job) -> Vec<String> {
    let [supervisor, wrapper] =
        ["supervisor", "wrapper"].map(|file| job.fixture.wait_for_file(file));
    let mut found = children(&supervisor);
    found.retain(|pid| *pid != wrapper);
    found.push(supervisor);
    found
}

fn proc_file(pid: &str, file: &str) -> String {
    fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
}

/// Stops `run` first and kills it last, so that it cannot react to the death of the `others`.
pub(super) fn kill_together(run: &str, others: &[String]) {
    kill("STOP", run);
    eventually("`run` to stop", || stopped(run));
    for pid in others {
        kill("KILL", pid);
    }
    kill("KILL", run);
}

#[test]
fn killing_run_and_the_supervisor_kills_the_descendants_but_no_other_job() {
    let bystander = Job::new(PLAIN);
    let _other_run = bystander.start(&[]);
    for wrapper in [
        PLAIN,
        "env -i dash worker.sh; true",
        "setsid dash worker.sh; true",
        "(setsid env -i dash worker.sh; true); true",
    ] {
        let job = Job::new(wrapper);
        let mut run = job.start(&[]);
        let mut processes = internal_processes(&job);
        processes.extend(["wrapper", "worker"].map(|file| job.fixture.wait_for_file(file)));
        kill_together(&run.pid(), &[job.fixture.wait_for_file("supervisor")]);
        eventually(wrapper, || !processes.iter().any(|pid| alive(pid)));
    }
    assert!(alive(&bystander.fixture.wait_for_file("worker")));
}

#[test]
fn killing_every_internal_process_kills_the_command() {
    let job = Job::new("exec dash worker.sh");
    let mut run = job.start(&[]);
    kill_together(&run.pid(), &internal_processes(&job));
    let command = job.fixture.wait_for_file("worker");
    eventually("the command's exit", || !alive(&command));
}

#[test]
fn killing_only_the_supervisor_leaves_workers_their_grace_period() {
    let job = Job::new(PLAIN);
    let run = job.start(&["--ttl", "1h", "--grace", "10m"]);
    kill("KILL", &job.fixture.wait_for_file("supervisor"));
    job.finish_under_lock();
    assert_eq!(run.wait().code, 70);
}

#[test]
fn a_supervisor_that_is_killed_during_the_wait_is_replaced() {
    let fixture = Fixture::redis();
    assert_eq!(fixture.exec(&["acquire", "job", "--lease", "1h"]).code, 0);
    let mut run = fixture.run(&[], "exit 7");
    let supervisor = waiting_supervisor(&mut run);
    kill("KILL", &supervisor);
    eventually("its exit", || !alive(&supervisor));
    fixture.exec(&["unlock", "job", "--force"]);
    assert_eq!(run.wait().code, 7);
}

#[test]
fn a_wait_that_ends_without_the_lock_leaves_no_process() {
    let fixture = Fixture::redis();
    assert_eq!(fixture.exec(&["acquire", "job", "--lease", "1h"]).code, 0);
    for signal in ["TERM", "KILL"] {
        let mut run = fixture.run(&[], "true");
        let supervisor = waiting_supervisor(&mut run);
        run.signal(signal);
        assert_eq!(run.wait().stderr, "");
        assert!(signal == "KILL" || reaped(&supervisor));
        eventually("the supervisor's exit", || !alive(&supervisor));
    }
}

fn waiting_supervisor(run: &mut Process) -> String {
    run.wait_for_signal_handlers();
    let pid = run.pid();
    eventually("the supervisor", || !children(&pid).is_empty());
    children(&pid).remove(0)
}

#[test]
fn a_pattern_for_run_or_the_command_matches_no_internal_process() {
    let job = Job::new(PLAIN);
    let _run = job.start(&[]);
    for pid in internal_processes(&job) {
        let visible = proc_file(&pid, "comm") + &proc_file(&pid, "cmdline");
        for pattern in ["leasehold", "job", "wrapper.sh"] {
            assert!(!visible.contains(pattern), "{visible:?}");
        }
    }
}
