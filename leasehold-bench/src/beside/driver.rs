//! Controls a driver process. The protocol is in `leasehold-test/interop/README.md`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::library::Library;
use crate::run::BoxError;

/// Added to a request's expected duration to get its timeout. Some libraries occasionally hang.
const PATIENCE: Duration = Duration::from_secs(15);

/// A driver's reply. Timestamps are nanoseconds on the system-wide monotonic clock.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Answer {
    pub(crate) id: u64,
    /// When the library call started.
    pub(crate) began: u64,
    /// When the library call returned.
    pub(crate) ended: u64,
    #[serde(default)]
    pub(crate) value: Value,
    pub(crate) error: Option<String>,
}

/// A running driver process, killed on drop.
#[derive(Debug)]
pub(crate) struct Driver {
    word: &'static str,
    child: Child,
    stdin: ChildStdin,
    answers: mpsc::UnboundedReceiver<String>,
    requests: u64,
}

impl Driver {
    /// Starts the driver of a library, and connects it to a server.
    pub(crate) async fn start(
        library: &Library,
        folder: &Path,
        url: &str,
    ) -> Result<Self, BoxError> {
        let mut command = match library.folder {
            Some(language) => Command::new(folder.join(language).join("driver")),
            None => {
                let mut ours = Command::new(std::env::current_exe()?);
                ours.arg("drive");
                ours
            }
        };
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.map_err(|error| {
            let program = command.get_program().display();
            format!("cannot start {program}: {error}; build it with ./check drivers")
        })?;
        let (Some(stdin), Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return Err("cannot open the driver's stdin and stdout".into());
        };
        let (sender, answers) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        let mut driver = Self {
            word: library.word,
            child,
            stdin,
            answers,
            requests: 0,
        };
        driver.ask(json!({ "do": "connect", "url": url })).await?;
        Ok(driver)
    }

    /// Sends a request. Only one may be in flight at a time.
    pub(crate) fn send(&mut self, mut request: Value) -> Result<(), BoxError> {
        self.requests += 1;
        request["id"] = self.requests.into();
        request["library"] = self.word.into();
        if request.get("client").is_none() {
            request["client"] = 0.into();
        }
        Ok(writeln!(self.stdin, "{request}")?)
    }

    /// Waits for the reply to the last request, which should take about `expected`.
    pub(crate) async fn answer(&mut self, expected: Duration) -> Result<Answer, BoxError> {
        let line = timeout(expected + PATIENCE, self.answers.recv()).await;
        let line = line.map_err(|_| format!("{} driver timed out", self.word))?;
        let line = line.ok_or_else(|| format!("{} driver exited", self.word))?;
        let answer: Answer = serde_json::from_str(&line)?;
        if answer.id != self.requests {
            return Err(format!("{} driver replied with the wrong ID: {line}", self.word).into());
        }
        match answer.error {
            Some(error) => Err(format!("{} driver failed: {error}", self.word).into()),
            None => Ok(answer),
        }
    }

    /// Sends a request that should complete immediately and returns the reply.
    pub(crate) async fn ask(&mut self, request: Value) -> Result<Answer, BoxError> {
        self.send(request)?;
        self.answer(Duration::ZERO).await
    }

    /// Returns the total CPU time of all the driver's threads in microseconds.
    pub(crate) fn cpu_time(&self) -> Result<f64, BoxError> {
        let clock: ClockId = clock_getcpuclockid(Pid::from_raw(self.child.id().try_into()?))?;
        Ok(Duration::from(clock.now()?).as_secs_f64() * 1e6)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
