//! `leasehold` as PID 1 of a PID namespace, which unshare(1) provides.

use std::fs;
use std::process::Command;

use signal_hook::consts::SIGTERM;

use crate::run::shutdown::{Job, PLAIN};
use crate::support::{
    Fixture, Process, ProcessOutput, SHORT_TTL, alive, children, eventually, in_signal_set, kill,
    reaped,
};

struct Container {
    unshare: Process,
    /// The pid of PID 1 outside the namespace.
    init: String,
}

impl Container {
    /// Runs `script` as PID 1, and waits until it has executed `leasehold`.
    fn start(fixture: &Fixture, script: &str) -> Self {
        Self::start_with(fixture, &["--mount-proc"], script)
    }

    fn start_with(fixture: &Fixture, options: &[&str], script: &str) -> Self {
        let mut command = Command::new("unshare");
        fixture.configure(&mut command);
        command.args(["--map-root-user", "--pid", "--kill-child"]);
        let mut unshare = Process::spawn(command.args(options).args(["sh", "-c", script]));
        let (parent, mut init) = (unshare.pid(), String::new());
        eventually("leasehold to handle SIGTERM as PID 1", || {
            init = children(&parent).pop().unwrap_or_default();
            let name = fs::read_to_string(format!("/proc/{init}/comm"));
            name.is_ok_and(|name| name == "leasehold\n") && in_signal_set(&init, "SigCgt:", SIGTERM)
        });
        Self { unshare, init }
    }

    fn stop(self, signal: &str) -> ProcessOutput {
        let number = match signal {
            "INT" => 2,
            "QUIT" => 3,
            _ => SIGTERM,
        };
        eventually("the handler", || {
            in_signal_set(&self.init, "SigCgt:", number)
        });
        kill(signal, &self.init);
        self.unshare.wait()
    }
}

#[test]
fn run_exits_with_128_plus_the_signal_and_releases_the_lock() {
    for (signal, code) in [("TERM", 143), ("INT", 130), ("QUIT", 131)] {
        let fixture = Fixture::redis();
        let run = "ulimit -c 0; exec $LEASEHOLD run job -- sh -c 'echo > started; exec sleep 60'";
        let container = Container::start(&fixture, run);
        fixture.wait_for_file("started");
        // A shell can lose a SIGINT that it catches just before exec.
        eventually("sleep", || {
            let mut job = children(&container.init)
                .into_iter()
                .flat_map(|monitor| children(&monitor))
                .flat_map(|supervisor| children(&supervisor));
            job.any(|pid| {
                fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"sleep\n")
            })
        });
        let result = container.stop(signal);
        assert_eq!((result.code, result.signal), (code, None), "{result:?}");
        assert!(fixture.is_free("job"));
    }
}

#[test]
fn every_subcommand_that_waits_honours_term_and_int() {
    let fixture = Fixture::redis();
    for setup in [
        "acquire job --lease 1h",
        "latch gate set 1",
        "semaphore pool set 0",
    ] {
        assert_eq!(fixture.exec(&Vec::from_iter(setup.split(' '))).code, 0);
    }
    assert!(
        Command::new("mkfifo")
            .arg(fixture.file("fifo"))
            .status()
            .unwrap()
            .success()
    );
    for arguments in [
        "run job -- true",
        "acquire job --lease 1m",
        "wait job",
        "elect job -- true",
        "leader job --watch",
        "latch gate wait",
        "semaphore pool acquire",
        "semaphore pool wait",
        // Blocks while it opens the file, before any subcommand starts.
        "--url-file fifo status job",
    ] {
        for (signal, code) in [("TERM", 143), ("INT", 130)] {
            let container = Container::start(&fixture, &format!("exec $LEASEHOLD {arguments}"));
            let result = container.stop(signal);
            assert_eq!(
                (result.code, result.signal),
                (code, None),
                "{arguments}: {result:?}"
            );
        }
    }
}

#[test]
fn a_request_to_an_unresponsive_server_honours_term() {
    let fixture = Fixture::redis();
    fixture.server().signal("STOP");
    for arguments in [
        "status job",
        "ls",
        "doctor",
        "unlock job --force",
        "counter n",
    ] {
        let container = Container::start(&fixture, &format!("exec $LEASEHOLD {arguments}"));
        assert_eq!(container.stop("TERM").code, 143, "{arguments}");
    }
}

#[test]
fn orphans_are_reaped_while_a_subcommand_runs() {
    let fixture = Fixture::redis();
    assert_eq!(fixture.exec(&["acquire", "held", "--lease", "1h"]).code, 0);
    for arguments in ["wait held", "run held -- true", "run job -- sleep 60"] {
        let script = format!("sleep 60 & exec $LEASEHOLD {arguments}");
        let container = Container::start(&fixture, &script);
        let mut orphan = None;
        eventually("the orphan", || {
            let is_sleep = |pid: &String| {
                fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"sleep\n")
            };
            orphan = children(&container.init).into_iter().find(is_sleep);
            orphan.is_some()
        });
        let orphan = orphan.unwrap();
        kill("KILL", &orphan);
        eventually(arguments, || reaped(&orphan));
        assert!(alive(&container.init));
        assert_eq!(container.stop("TERM").code, 143, "{arguments}");
    }
}

#[test]
fn the_lock_outlasts_the_workers_with_or_without_a_matching_proc() {
    for options in [&["--mount-proc"][..], &[]] {
        let job = Job::new(PLAIN);
        let script = "exec $LEASEHOLD run job -- dash wrapper.sh";
        let container = Container::start_with(&job.fixture, options, script);
        job.fixture.wait_for_file("worker");
        kill("TERM", &container.init);
        assert_eq!(job.fixture.wait_for_file("signals"), "TERM");
        fs::remove_file(job.fixture.file("worker.sh")).unwrap();
        assert_eq!(job.fixture.wait_for_file("status"), "0", "{options:?}");
        assert_eq!(container.unshare.wait().code, 143);
        assert!(job.fixture.is_free("job"));
    }
}

#[test]
fn a_lost_lock_kills_the_workers_without_a_matching_proc() {
    let job = Job::new(PLAIN);
    let script = "exec $LEASEHOLD run --grace 3s job -- dash wrapper.sh";
    let container = Container::start_with(&job.fixture, &[], script);
    job.fixture.wait_for_file("worker");
    job.fixture.server().command("DEL job");
    let result = container.unshare.wait();
    assert_eq!(result.code, 76, "{result:?}");
    assert_eq!(job.fixture.wait_for_file("signals"), "TERM");
    assert!(!result.stderr.contains("cannot kill"), "{result:?}");
}

#[test]
fn elect_does_not_restart_beside_a_worker_that_it_cannot_find() {
    let job = Job::new("mount -t tmpfs none /proc; dash worker.sh; true");
    let options = SHORT_TTL.join(" ");
    let script = format!("exec $LEASEHOLD elect {options} job -- dash wrapper.sh");
    let container = Container::start(&job.fixture, &script);
    job.fixture.wait_for_file("worker");
    job.fixture.server().command("DEL job");
    let result = container.unshare.wait();
    assert_eq!(result.code, 76, "{result:?}");
    assert!(result.stderr.contains("cannot kill 1"), "{result:?}");
}

#[test]
fn elect_restarts_its_command_after_a_reload_and_a_loss() {
    let fixture = Fixture::redis();
    let daemon = "trap 'echo > reloaded' HUP; echo start >> log; while :; do sleep 0.02; done";
    fs::write(fixture.file("daemon.sh"), daemon).unwrap();
    let container = Container::start(&fixture, "exec $LEASEHOLD elect job -- dash daemon.sh");
    fixture.wait_for_file("log");
    kill("HUP", &container.init);
    fixture.wait_for_file("reloaded");
    fixture.server().command("DEL job");
    fixture.wait_for_text("log", "start\nstart\n");
    assert_eq!(container.stop("TERM").code, 143);
}
