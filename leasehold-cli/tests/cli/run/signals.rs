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
    for pid in [job.fixture.wait_for_file("supervisor"), monitor, run.pid()] {
        kill("TERM", &pid);
    }
    job.finish_under_lock();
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
