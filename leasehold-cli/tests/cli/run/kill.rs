//! `SIGKILL` for several of the processes of `run` at once.

use std::fs;

use super::shutdown::{Job, PLAIN};
use crate::support::{Fixture, Process, SHORT_TTL, alive, children, eventually, kill, stopped};

/// Returns the pids of the monitor and the supervisor.
fn internal_processes(job: &Job, run: &mut Process) -> Vec<String> {
    let mut found = children(&run.pid());
    found.push(job.fixture.wait_for_file("supervisor"));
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
        let mut processes = internal_processes(&job, &mut run);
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
    kill_together(&run.pid(), &internal_processes(&job, &mut run));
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
fn killing_the_monitor_and_the_supervisor_leaves_workers_their_grace_period() {
    let job = Job::new(PLAIN);
    let mut run = job.start(&["--ttl", "1h", "--grace", "10m"]);
    for pid in internal_processes(&job, &mut run) {
        kill("KILL", &pid);
    }
    job.finish_under_lock();
    assert_eq!(run.wait().code, 70);
}

#[test]
fn killing_only_the_monitor_leaves_the_command_supervised() {
    let job = Job::new(PLAIN);
    let mut run = job.start(&[]);
    kill("KILL", &children(&run.pid())[0]);
    kill("STOP", &job.fixture.wait_for_file("supervisor"));
    run.signal("TERM");
    job.finish_under_lock();
    assert_eq!(run.wait().code, 143);
}

#[test]
fn a_process_that_keeps_forking_and_exiting_is_killed() {
    let fixture = Fixture::redis();
    let script = "trap '' TERM; hop() { [ -e ready ] && hop & }; echo > ready; hop; exec sleep 60";
    let run = fixture.run(SHORT_TTL, script);
    fixture.wait_for_file("ready");
    fixture.server().command("DEL job");
    let result = run.wait();
    assert_eq!(result.code, 76, "{result:?}");
    assert!(!result.stderr.contains("cannot kill"), "{result:?}");
}

#[test]
fn a_wait_that_ends_without_the_lock_leaves_no_process() {
    let fixture = Fixture::redis();
    assert_eq!(fixture.exec(&["acquire", "job", "--lease", "1h"]).code, 0);
    let mut run = fixture.run(&[], "true");
    run.wait_for_signal_handlers();
    assert!(children(&run.pid()).is_empty());
    run.signal("TERM");
    assert_eq!(run.wait().stderr, "");
}

#[test]
fn a_pattern_for_run_or_the_command_matches_no_internal_process() {
    let job = Job::new(PLAIN);
    let mut run = job.start(&[]);
    for pid in internal_processes(&job, &mut run) {
        let visible = proc_file(&pid, "comm") + &proc_file(&pid, "cmdline");
        for pattern in ["leasehold", "job", "wrapper.sh"] {
            assert!(!visible.contains(pattern), "{visible:?}");
        }
    }
}
