//! Where `run` must do more with a signal than flock(1), which just dies of it.

use std::os::unix::process::CommandExt;
use std::process::Command;

use super::shutdown::{Job, PLAIN};
use crate::pty::{INTERRUPT, Terminal};
use crate::support::{Fixture, Process, SHORT_TTL, alive, children, eventually, kill};

#[test]
fn every_signal_that_would_kill_run_is_forwarded() {
    let fixture = Fixture::redis();
    for number in [
        libc::SIGABRT,
        libc::SIGALRM,
        libc::SIGPWR,
        libc::SIGRTMIN() + 3,
    ] {
        let script = format!(
            "ulimit -c 0; trap 'exit 9' {number}; echo > {number}; while :; do sleep 0.02; done"
        );
        let mut run = fixture.run(&[], &script);
        fixture.wait_for_file(&number.to_string());
        run.signal(&number.to_string());
        assert_eq!(run.wait().code, 9, "{number}");
        assert!(fixture.is_free("job"));
    }
}

#[test]
fn a_signal_to_every_process_of_the_executable_is_forwarded() {
    let job = Job::new(PLAIN);
    let mut run = job.start(&[]);
    let monitor = children(&run.pid()).remove(0);
    let pids = [job.fixture.wait_for_file("supervisor"), monitor, run.pid()];
    let status = Command::new("sh")
        .args(["-c", "kill $0 $@"])
        .args(pids)
        .status();
    assert!(status.unwrap().success());
    job.finish_under_lock();
    assert_eq!(run.wait().code, 143);
}

#[test]
fn ctrl_c_reaches_a_command_that_has_left_the_group() {
    let job = Job::new("exec setsid dash worker.sh");
    let mut terminal = Terminal::open(&job.fixture, "exec $LEASEHOLD run job -- dash wrapper.sh");
    job.fixture.wait_for_file("worker");
    terminal.send_keys(INTERRUPT);
    assert_eq!(job.fixture.wait_for_file("signals"), "INT");
    std::fs::remove_file(job.fixture.file("worker.sh")).unwrap();
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn other_members_of_the_callers_group_are_never_signalled() {
    for ending in ["signal", "loss", "run", "supervisor"] {
        let job = Job::new("exec 2> /dev/null; sleep 60 & echo $! > worker; wait");
        let mut run = job.start(SHORT_TTL);
        let group = run.pid().parse().unwrap();
        let mut sibling = Process::spawn(Command::new("sleep").arg("60").process_group(group));
        match ending {
            "signal" => run.signal("TERM"),
            "loss" => drop(job.fixture.server().command("DEL job")),
            "run" => run.signal("KILL"),
            _ => kill("KILL", &job.fixture.wait_for_file("supervisor")),
        }
        run.wait();
        sibling.signal("ALRM");
        assert_eq!(sibling.wait().signal, Some(libc::SIGALRM), "{ending}");
    }
}

#[test]
fn a_daemon_does_not_outlive_the_lease_if_the_callers_group_is_stopped_or_killed() {
    for signal in ["STOP", "KILL"] {
        let job = Job::new("setsid -f env -i dash worker.sh; exec sleep 60");
        let mut run = job.start(SHORT_TTL);
        kill(signal, &format!("-{}", run.pid()));
        let worker = job.fixture.wait_for_file("worker");
        eventually(signal, || !alive(&worker));
    }
}

#[test]
fn a_standby_outlasts_a_reload() {
    let fixture = Fixture::redis();
    assert_eq!(fixture.exec(&["acquire", "job", "--lease", "1h"]).code, 0);
    let mut setsid = Command::new("setsid");
    fixture.configure(&mut setsid);
    setsid.args([
        env!("CARGO_BIN_EXE_leasehold"),
        "elect",
        "job",
        "--",
        "true",
    ]);
    let mut standby = Process::spawn(&mut setsid);
    standby.wait_for_signal_handlers();
    for signal in ["HUP", "USR1", "USR2", "TERM"] {
        standby.signal(signal);
    }
    assert_eq!(standby.wait().code, 143);
}

#[test]
fn a_signal_from_the_job_does_not_cancel_min_hold() {
    for script in [
        "kill 0",
        "trap : TERM; kill 0",
        "trap : TERM; (kill 0); true",
    ] {
        let job = Job::new(&format!("echo > worker; {script}"));
        let _run = job.start(&["--min-hold", "1h"]);
        job.assert_held_after_exit();
    }
}

#[test]
fn a_handled_ctrl_c_does_not_cancel_min_hold() {
    let job = Job::new("trap 'exit 0' INT; echo > worker; while :; do sleep 0.02; done");
    let command = "exec $LEASEHOLD run --min-hold 1h job -- dash wrapper.sh";
    let mut terminal = Terminal::open(&job.fixture, command);
    job.fixture.wait_for_file("worker");
    terminal.send_keys(INTERRUPT);
    job.assert_held_after_exit();
    terminal.send_keys(INTERRUPT);
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn a_signal_from_the_job_does_not_end_elect_after_a_loss() {
    let fixture = Fixture::redis();
    let script = "[ -e led ] && exit 7; trap 'trap - TERM; kill 0' TERM; \
                  echo > led; sleep 60 & wait";
    let mut elect = fixture.leasehold(&["elect", "--ttl", "6s", "job", "--", "sh", "-c", script]);
    let elect = Process::spawn(elect.process_group(0));
    fixture.wait_for_file("led");
    fixture.server().command("DEL job");
    assert_eq!(elect.wait().code, 7);
}

#[test]
fn max_hold_applies_while_run_is_stopped() {
    let job = Job::new("echo > worker; exec sleep 600");
    let mut run = job.start(&["--ttl", "1h", "--max-hold", "2s"]);
    run.signal("STOP");
    let command = job.fixture.wait_for_file("wrapper");
    eventually("the command's exit", || !alive(&command));
    run.signal("CONT");
    let result = run.wait();
    assert_eq!(result.code, 76, "{result:?}");
    assert!(result.stderr.contains("--max-hold"), "{result:?}");
}

#[test]
fn many_signals_do_not_block_the_supervisor_while_run_is_stopped() {
    let job = Job::new("trap '' TERM; echo > worker; while :; do kill $PPID; sleep 0.005; done");
    let mut run = job.start(&["--lease", "6s", "--grace", "100ms"]);
    run.signal("STOP");
    let command = job.fixture.wait_for_file("wrapper");
    eventually("the command's exit", || !alive(&command));
    run.signal("CONT");
    assert_eq!(run.wait().code, 76);
}

#[test]
fn a_sender_that_has_exited_ends_elect_after_a_loss() {
    let fixture = Fixture::redis();
    let script = "[ -e led ] && exit 7; trap 'echo > lost' TERM; echo > led; \
                  while :; do sleep 0.02; done";
    let mut elect = fixture.leasehold(&["elect", "job", "--", "sh", "-c", script]);
    let mut elect = Process::spawn(elect.process_group(0));
    fixture.wait_for_file("led");
    fixture.server().command("DEL job");
    fixture.wait_for_file("lost");
    kill("TERM", &format!("-{}", elect.pid()));
    assert_eq!(elect.wait().code, 76);
}
