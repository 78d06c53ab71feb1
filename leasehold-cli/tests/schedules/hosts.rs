//! Processes on a server whose clock the test sets.

use std::path::Path;
use std::process::Command;

use leasehold_test::{HolderProcess, Server};

use crate::support::{Fixture, Process, ProcessOutput};

const CLI: &str = env!("CARGO_BIN_EXE_leasehold");

pub(crate) struct Hosts {
    pub(crate) fixture: Fixture,
    pub(crate) server: Server,
}

impl Hosts {
    pub(crate) async fn start() -> Self {
        Self {
            fixture: Fixture::local(),
            server: Server::start_with_clock(&[]).await,
        }
    }

    /// Sets the server's clock to within a second after `time`.
    pub(crate) async fn set_clock(&self, time: i64) {
        let (now, _): (i64, i64) = self.server.query(&["TIME"]).await;
        self.server.shift_clock(time - now).await;
    }

    /// Returns a quiet `leasehold run` whose command prints the start of its period.
    pub(crate) fn command(&self, options: &[&str]) -> Command {
        let mut command = Command::new(CLI);
        self.fixture.configure(&mut command);
        command.args(["run", "-q", "-E", "0", "--url", &self.server.url()]);
        command
            .args(options)
            .args(["job", "--", "printenv", "LEASEHOLD_PERIOD_START"]);
        command
    }

    pub(crate) fn run(&self, options: &[&str]) -> ProcessOutput {
        succeed(&mut self.command(options))
    }

    /// Starts a replica that uses `Calendar::cron`.
    pub(crate) fn replica(&self, expression: &str, zone: &str) -> Replica {
        let (program, url) = (
            Path::new(CLI).with_file_name("cron_runner"),
            self.server.url(),
        );
        Replica(HolderProcess::spawn(
            program.to_str().unwrap(),
            &url,
            "job",
            &[expression, zone],
        ))
    }
}

pub(crate) fn succeed(command: &mut Command) -> ProcessOutput {
    let result = Process::spawn(command).wait();
    assert_eq!(result.code, 0, "{command:?}: {result:?}");
    result
}

pub(crate) struct Replica(HolderProcess);

impl Replica {
    /// Tries the job, and returns the number of runs.
    pub(crate) async fn try_run(&mut self) -> usize {
        self.0.send("try").await;
        self.0.line().await.parse::<bool>().unwrap().into()
    }
}
