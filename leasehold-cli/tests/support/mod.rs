//! Helpers that run the `leasehold` binary against a private store.

#![allow(dead_code, reason = "each test binary uses only some helpers")]

use std::fs;
use std::io::{PipeWriter, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Once};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use leasehold_test::{HANG, Port};
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::{
    SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
};
use tempfile::TempDir;

/// Runs each function as two tests: on the local store and on Redis.
#[allow(unused_macros, reason = "each test binary uses only some helpers")]
macro_rules! on_each_store {
    ($($test:ident),* $(,)?) => {
        mod local {
            $(#[test] fn $test() { super::$test(&crate::support::Fixture::local()); })*
        }
        mod redis {
            $(#[test] fn $test() { super::$test(&crate::support::Fixture::redis()); })*
        }
    };
}

/// Options of `run` for a test that waits for a renewal or an expiry. The short grace period lets a
/// renewal be almost 2 s late before the supervisor terminates the command.
pub(crate) const SHORT_TTL: &[&str] = &["--ttl", "3s", "--grace", "100ms"];

/// A `--wait` that is meant to expire on a held lock. The client must connect and receive a reply
/// within it; otherwise `leasehold` reports an unavailable store instead of a busy lock.
pub(crate) const SHORT_WAIT: &str = "1500ms";

/// Waits until `condition` holds.
pub(crate) fn eventually(what: &str, condition: impl FnMut() -> bool) {
    assert!(poll_until(condition), "timed out waiting for {what}");
}

/// Polls `condition` until it holds. Returns `false` if the hang guard expires first.
#[expect(
    clippy::disallowed_methods,
    reason = "a test waits for other processes"
)]
pub(crate) fn poll_until(mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !condition() {
        if start.elapsed() > HANG {
            return false;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    true
}

/// Runs `work`, and returns its result and the elapsed time.
#[expect(clippy::disallowed_methods, reason = "a test measures other processes")]
pub(crate) fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let start = Instant::now();
    let result = work();
    (result, start.elapsed())
}

/// A private store, and a temporary working directory.
pub(crate) struct Fixture {
    dir: TempDir,
    server: Option<Server>,
    portable: bool,
}

impl Fixture {
    /// Creates a fixture that uses the local store.
    pub(crate) fn local() -> Self {
        let dir = tempfile::tempdir().expect("cannot create a directory");
        Self {
            dir,
            server: None,
            portable: false,
        }
    }

    /// Creates a fixture with its own Redis server.
    pub(crate) fn redis() -> Self {
        Self::redis_with(&[])
    }

    pub(crate) fn redis_with(options: &[&str]) -> Self {
        let mut fixture = Self::local();
        fixture.server = Some(Server::start(options));
        fixture
    }

    /// Makes `leasehold` control processes as it does on macOS.
    pub(crate) fn portable(mut self) -> Self {
        self.portable = true;
        self
    }

    pub(crate) fn server(&self) -> &Server {
        self.server.as_ref().expect("the fixture has no server")
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Waits until a file ends with a newline, and returns its trimmed contents.
    pub(crate) fn wait_for_file(&self, name: &str) -> String {
        let path = self.file(name);
        let mut content = String::new();
        eventually(&format!("a line in {name}"), || {
            content = fs::read_to_string(&path).unwrap_or_default();
            content.ends_with('\n')
        });
        content.trim().to_owned()
    }

    /// Waits until a file contains `text`.
    pub(crate) fn wait_for_text(&self, name: &str, text: &str) {
        let mut content = Ok(String::new());
        let found = poll_until(|| {
            content = fs::read_to_string(self.file(name));
            content.as_ref().is_ok_and(|content| content.contains(text))
        });
        assert!(found, "no {text:?} in {name}: {content:?}");
    }

    /// Returns a `leasehold` command that runs in the fixture's directory.
    pub(crate) fn leasehold(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        self.configure(&mut command);
        command.args(args);
        command
    }

    /// Points `command` at the store, and sets `$LEASEHOLD` to the binary under test.
    ///
    /// The command inherits neither ignored signals nor `LEASEHOLD_*` settings from the runner.
    pub(crate) fn configure(&self, command: &mut Command) {
        catch_ignored_signals();
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"LEASEHOLD_") {
                command.env_remove(name);
            }
        }
        command
            .current_dir(self.dir.path())
            .env("LEASEHOLD", env!("CARGO_BIN_EXE_leasehold"))
            .env("LEASEHOLD_DIR", self.file("locks"))
            // The poll would hide a missing notification.
            .env("LEASEHOLD_TEST_SLOW_POLL", "off")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        if self.portable {
            command.env("LEASEHOLD_TEST_PORTABLE", "1");
        }
        if let Some(server) = &self.server {
            command.env("LEASEHOLD_URL", server.url());
        }
    }

    /// Runs `leasehold` to completion.
    pub(crate) fn exec(&self, args: &[&str]) -> ProcessOutput {
        self.start(args).wait()
    }

    pub(crate) fn start(&self, args: &[&str]) -> Process {
        Process::spawn(&mut self.leasehold(args))
    }

    /// Starts `leasehold run OPTIONS job -- sh -c SCRIPT`.
    pub(crate) fn run(&self, options: &[&str], script: &str) -> Process {
        let args = [&["run"], options, &["job", "--", "sh", "-c", script]].concat();
        self.start(&args)
    }

    pub(crate) fn is_free(&self, name: &str) -> bool {
        self.exec(&["status", name]).code == 1
    }
}

/// Ends the processes that the test has left in its directory. Those of a killed `run` would keep
/// connecting to a port that another test may get.
impl Drop for Fixture {
    fn drop(&mut self) {
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            if fs::read_link(entry.path().join("cwd")).is_ok_and(|cwd| cwd == self.dir.path())
                && let Ok(Some(pid)) = entry
                    .file_name()
                    .to_string_lossy()
                    .parse()
                    .map(Pid::from_raw)
            {
                let _ = kill_process(pid, Signal::KILL);
            }
        }
    }
}

/// A child process that is killed on drop.
pub(crate) struct Process(Option<Child>);

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        Self(Some(command.spawn().expect("cannot spawn")))
    }

    fn child(&mut self) -> &mut Child {
        self.0.as_mut().expect("no child process")
    }

    pub(crate) fn pid(&mut self) -> String {
        self.child().id().to_string()
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child().try_wait().expect("cannot wait").is_none()
    }

    pub(crate) fn signal(&mut self, signal: &str) {
        let pid = self.pid();
        kill(signal, &pid);
    }

    pub(crate) fn take_stdout(&mut self) -> std::process::ChildStdout {
        self.child().stdout.take().expect("stdout is not piped")
    }

    pub(crate) fn write_stdin(&mut self, text: &str) {
        let stdin = self.child().stdin.as_mut().expect("stdin is not piped");
        stdin.write_all(text.as_bytes()).expect("cannot write");
        stdin.flush().expect("cannot write");
    }

    /// Waits until `leasehold` has installed its signal handlers. It installs `SIGCONT`'s last.
    pub(crate) fn wait_for_signal_handlers(&mut self) {
        let pid = self.pid();
        eventually("the signal handlers", || {
            in_signal_set(&pid, "SigCgt:", SIGCONT)
        });
    }

    /// Waits until the process has exited, and its descendants have closed its output.
    pub(crate) fn wait(mut self) -> ProcessOutput {
        let child = self.child();
        let (stdout, stderr) = (drain(child.stdout.take()), drain(child.stderr.take()));
        eventually("the process to exit", || {
            child.try_wait().expect("cannot wait").is_some()
        });
        eventually("EOF on its output", || {
            stdout.is_finished() && stderr.is_finished()
        });
        ProcessOutput::from(Output {
            status: child.wait().expect("cannot wait"),
            stdout: stdout.join().expect("the reader panicked"),
            stderr: stderr.join().expect("the reader panicked"),
        })
    }
}

/// Reads `pipe` to its end on a new thread.
fn drain(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let mut bytes = vec![];
        if let Some(mut pipe) = pipe {
            pipe.read_to_end(&mut bytes).expect("cannot read the pipe");
        }
        bytes
    })
}

/// Returns a pipe that has no reader.
pub(crate) fn broken_pipe() -> PipeWriter {
    let (reader, mut writer) = std::io::pipe().expect("cannot create a pipe");
    drop(reader);
    // A child that another thread is spawning has a copy of the reader until it calls exec.
    eventually("a broken pipe", || writer.write_all(&[0]).is_err());
    writer
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// The exit status and output of a process.
#[derive(Debug)]
pub(crate) struct ProcessOutput {
    /// The exit status as a shell reports it in `$?`.
    pub(crate) code: i32,
    /// The signal that killed the process, if any.
    pub(crate) signal: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl From<Output> for ProcessOutput {
    fn from(output: Output) -> Self {
        let signal = output.status.signal();
        Self {
            code: output
                .status
                .code()
                .unwrap_or_else(|| 128 + signal.unwrap_or(0)),
            signal,
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Sends a signal with the shell's builtin, because minimal systems have no kill(1).
pub(crate) fn kill(signal: &str, pid: &str) {
    let kill = ["-c", "kill -s \"$0\" -- \"$1\"", signal, pid];
    let status = Command::new("sh").args(kill).status();
    assert!(
        status.expect("cannot run sh").success(),
        "kill {signal} {pid}"
    );
}

/// Returns a field of `/proc/PID/stat`, counted from the one after the program name.
fn stat_field(pid: &str, index: usize) -> Option<String> {
    let stat = fs::read_to_string(Path::new("/proc").join(pid).join("stat")).ok()?;
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_whitespace().nth(index).map(str::to_owned)
}

/// Returns the pids of the children of `parent`.
pub(crate) fn children(parent: &str) -> Vec<String> {
    let entries = fs::read_dir("/proc").expect("cannot list /proc");
    entries
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|pid| stat_field(pid, 1).is_some_and(|found| found == parent))
        .collect()
}

/// Returns `true` if the process exists and is not a zombie.
pub(crate) fn alive(pid: &str) -> bool {
    stat_field(pid, 0).is_some_and(|state| state != "Z" && state != "X")
}

/// Returns `true` if the process has exited and its parent has waited for it.
pub(crate) fn reaped(pid: &str) -> bool {
    stat_field(pid, 0).is_none()
}

/// Returns `true` if a signal has stopped the process.
pub(crate) fn stopped(pid: &str) -> bool {
    stat_field(pid, 0).is_some_and(|state| state == "T")
}

/// Returns `true` if the process is in the foreground process group of its terminal.
pub(crate) fn in_foreground(pid: &str) -> bool {
    stat_field(pid, 5).is_some_and(|group| Some(group) == stat_field(pid, 2))
}

/// Gives child processes the default disposition of the signals that the tests use.
///
/// A script's background job ignores `SIGINT` and `SIGQUIT`, and nohup(1) ignores `SIGHUP`. An
/// ignored signal stays ignored across exec, but a caught one reverts to its default. The handlers
/// installed here have no effect, so this process still survives those signals.
fn catch_ignored_signals() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        for signal in [
            SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2,
        ] {
            if in_signal_set("self", "SigIgn:", signal) {
                signal_hook::flag::register(signal, Arc::default()).expect("cannot catch a signal");
            }
        }
    });
}

/// Returns `true` if signal `number` is in the set that `/proc/PID/status` lists after `label`.
pub(crate) fn in_signal_set(pid: &str, label: &str, number: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status
        .lines()
        .find_map(|line| line.strip_prefix(label))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & (1 << (number - 1)) != 0)
}

/// A redis-server on a free port.
pub(crate) struct Server {
    process: ServerProcess,
    port: Port,
}

/// Dropping it kills the process.
struct ServerProcess(Child);

const NO_PERSISTENCE: [&str; 4] = ["--save", "", "--appendonly", "no"];

impl Server {
    pub(crate) fn start(options: &[&str]) -> Self {
        Self::launch(&|server| server.args(NO_PERSISTENCE).args(options))
    }

    /// Shuts the server down without a snapshot, and starts it again with these `options`.
    pub(crate) fn restart(self, options: &[&str]) -> Self {
        let Self { process, port } = self;
        drop(process);
        Self::launch_on(port, &|server| server.args(NO_PERSISTENCE).args(options))
    }

    /// Starts a server whose arguments and environment `prepare` sets.
    pub(crate) fn launch(prepare: &dyn Fn(&mut Command) -> &mut Command) -> Self {
        let server = Self::launch_on(Port::reserve(), prepare);
        // This lets the first locks skip their pause, unless the server refuses it.
        for command in leasehold::testing::open_era_commands("") {
            let words = Vec::from_iter(command.iter().map(|word| format!("{word:?}")));
            server.command(&words.join(" "));
        }
        server.command("CONFIG RESETSTAT");
        server
    }

    fn launch_on(port: Port, prepare: &dyn Fn(&mut Command) -> &mut Command) -> Self {
        let binary = std::env::var("LEASEHOLD_REDIS_SERVER");
        let binary = binary.as_deref().unwrap_or("redis-server");
        let mut command = Command::new(binary);
        let child = prepare(&mut command)
            .args(["--port", &port.number().to_string(), "--bind", "127.0.0.1"])
            .stdout(Stdio::null())
            .spawn()
            .map_err(|error| format!("{binary}: {error}"))
            .expect("cannot start the server; install it, or set LEASEHOLD_REDIS_SERVER");
        let mut server = Self {
            process: ServerProcess(child),
            port,
        };
        eventually("the server to listen", || {
            let exit = server.process.0.try_wait().expect("cannot wait");
            assert_eq!(exit, None, "the server exited at startup");
            TcpStream::connect(("127.0.0.1", server.port.number())).is_ok()
        });
        // Any reply shows that the TLS port and the Unix socket are open too.
        server.command("PING");
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port.number())
    }

    pub(crate) fn port(&self) -> String {
        self.port.number().to_string()
    }

    pub(crate) fn signal(&self, signal: &str) {
        kill(signal, &self.process.0.id().to_string());
    }

    /// Sends an inline command, and returns up to 8 KiB of the raw reply.
    pub(crate) fn command(&self, line: &str) -> String {
        let mut socket =
            TcpStream::connect(("127.0.0.1", self.port.number())).expect("cannot connect");
        socket
            .write_all(format!("{line}\r\n").as_bytes())
            .expect("cannot write");
        socket
            .set_read_timeout(Some(HANG))
            .expect("cannot set a timeout");
        let mut reply = [0; 8192];
        let length = socket.read(&mut reply).expect("no reply");
        String::from_utf8_lossy(&reply[..length]).into_owned()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
