//! A lock holder in a separate process, which tests can pause and kill.

use std::process::Stdio;
use std::time::Duration;

use leasehold::{Client, Member, MultiLock};
use nix::sys::signal::Signal;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::process;

/// The hang guard for one line of output.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a dead `--mixed` waiter keeps its queue position.
const WAITER_TTL: Duration = Duration::from_secs(1);

/// Returns the multi-lock that `--mixed` acquires: a mutex, a write lock and a fair mutex.
#[must_use]
pub fn mixed(client: &Client, names: [&str; 3], ttl: Duration) -> MultiLock {
    let members = [
        client.mutex(names[0]).into(),
        Member::Write(client.rw_lock(names[1])),
        client.fair_mutex(names[2]).keep_place(WAITER_TTL).into(),
    ];
    MultiLock::of(members).ttl(ttl)
}

/// A running `src/bin/holder.rs`. Dropping it kills the process.
#[derive(Debug)]
pub struct HolderProcess {
    child: Child,
    stdin: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
}

impl HolderProcess {
    /// Starts the process. `binary` is `env!("CARGO_BIN_EXE_holder")`, and `options` follow the URL
    /// and the lock name.
    ///
    /// # Panics
    ///
    /// If the process cannot be started.
    #[must_use]
    pub fn spawn(binary: &str, url: &str, name: &str, options: &[&str]) -> Self {
        Self::spawn_with_wrapper(&[], binary, url, name, options)
    }

    /// Starts the process through a wrapper command that execs it, such as `setpriv` or `unshare`.
    ///
    /// # Panics
    ///
    /// If the process cannot be started.
    #[must_use]
    pub fn spawn_with_wrapper(
        wrapper: &[&str],
        binary: &str,
        url: &str,
        name: &str,
        options: &[&str],
    ) -> Self {
        let argv = [wrapper, &[binary, url, name], options].concat();
        let mut child = Command::new(argv[0])
            .args(&argv[1..])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("failed to start the holder");
        let stdin = child.stdin.take().expect("stdin is not piped");
        let stdout = child.stdout.take().expect("stdout is not piped");
        let lines = BufReader::new(stdout).lines();
        Self {
            child,
            stdin,
            lines,
        }
    }

    /// Returns the next line of output.
    ///
    /// # Panics
    ///
    /// If the process exits or prints nothing in time.
    pub async fn line(&mut self) -> String {
        let line = tokio::time::timeout(OUTPUT_TIMEOUT, self.lines.next_line()).await;
        let line = line.expect("timed out waiting for the holder's output");
        let line = line.expect("failed to read the holder's output");
        line.expect("the holder exited")
    }

    /// Waits until the process holds the lock, and returns its hold ID.
    ///
    /// # Panics
    ///
    /// If the process reports anything else.
    pub async fn held(&mut self) -> String {
        let line = self.line().await;
        let hold = line.strip_prefix("held ").map(str::to_owned);
        hold.unwrap_or_else(|| panic!("expected the holder to acquire, got {line:?}"))
    }

    /// Sends one line of input.
    ///
    /// # Panics
    ///
    /// If the process has exited.
    pub async fn send(&mut self, line: &str) {
        let written = self.stdin.write_all(format!("{line}\n").as_bytes()).await;
        written.expect("failed to write to the holder");
    }

    /// Makes `src/bin/crashing` execute a command, and waits for it.
    ///
    /// # Panics
    ///
    /// If the command fails.
    pub async fn take(&mut self, command: &str, name: &str) {
        self.send(&format!("{command} {name}")).await;
        assert_eq!(self.held().await, name);
    }

    /// Requests a release without waiting for it.
    ///
    /// # Panics
    ///
    /// If the process has exited.
    pub async fn request_release(&mut self) {
        self.send("release").await;
    }

    /// Requests a release and waits for it.
    ///
    /// # Panics
    ///
    /// If the process reports anything else.
    pub async fn release(&mut self) {
        self.request_release().await;
        assert_eq!(self.line().await, "released");
    }

    /// Returns `true` if the process has not exited.
    ///
    /// # Panics
    ///
    /// If the process status cannot be read.
    pub fn is_running(&mut self) -> bool {
        let status = self.child.try_wait().expect("failed to poll the child");
        status.is_none()
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    ///
    /// # Panics
    ///
    /// If the process cannot be killed.
    pub async fn kill(mut self) {
        self.child.kill().await.expect("failed to kill the child");
    }

    fn signal(&self, signal: Signal) {
        process::signal(self.child.id().expect("the holder exited"), signal);
    }
}
