//! A real server process that runs only when it is stepped. `shim/` describes the protocol.

use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leasehold_sim::sim::time::{START, peek};
use leasehold_test::history::event::nanos;

use super::timeline;

pub(super) struct Process {
    child: Child,
    directory: PathBuf,
    control: UnixStream,
    /// Receives the connections that the server opens.
    outgoing: UnixListener,
    /// When the server must run next.
    pub(super) due: Duration,
    pub(super) is_paused: bool,
}

impl Process {
    /// Starts a server in `directory`, and runs it until it listens.
    pub(super) fn start(directory: &Path, arguments: &[&str]) -> Self {
        let network = directory.join("network");
        let _ = std::fs::remove_file(&network);
        let outgoing = UnixListener::bind(network).unwrap();
        outgoing.set_nonblocking(true).unwrap();
        let (control, stdin) = UnixStream::pair().unwrap();
        let program = std::env::var_os("LEASEHOLD_REDIS_SERVER");
        let program = program.unwrap_or_else(|| "redis-server".into());
        let log = || {
            if timeline::is_enabled() {
                Stdio::inherit()
            } else {
                Stdio::null()
            }
        };
        let child = Command::new(&program)
            .args(arguments)
            .current_dir(directory)
            .env("LD_PRELOAD", concat!(env!("OUT_DIR"), "/server.so"))
            .env("LEASEHOLD_SIM_SEED", fastrand::u64(..).to_string())
            .env("TZ", "UTC")
            .stdin(OwnedFd::from(stdin))
            .stdout(log())
            .stderr(log())
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {program:?}: {error}"));
        let mut process = Self {
            child,
            directory: directory.to_owned(),
            control,
            outgoing,
            due: Duration::ZERO,
            is_paused: false,
        };
        process.step();
        process
    }

    /// Runs the server at the current time until it has nothing to do.
    pub(super) fn step(&mut self) {
        let mut time = nanos(START + peek()).to_ne_bytes();
        self.control
            .write_all(&time)
            .expect("the server has exited");
        self.control
            .read_exact(&mut time)
            .expect("the server has exited");
        self.due = Duration::from_nanos(u64::from_ne_bytes(time)) - START;
    }

    /// Makes the server run before more time passes.
    pub(super) fn wake(&mut self) {
        self.due = Duration::ZERO;
    }

    pub(super) fn connect(&mut self, port: u16) -> UnixStream {
        let stream = UnixStream::connect(self.directory.join(port.to_string())).unwrap();
        stream.set_nonblocking(true).unwrap();
        self.wake();
        stream
    }

    /// Returns the next connection that the server has opened, and the port that it dialed.
    pub(super) fn accept(&self) -> Option<(UnixStream, u16)> {
        let (mut stream, _) = self.outgoing.accept().ok()?;
        let mut port = [0; 2];
        stream.read_exact(&mut port).unwrap();
        stream.set_nonblocking(true).unwrap();
        Some((stream, u16::from_ne_bytes(port)))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
