//! A pseudo-terminal, which script(1) provides.

use std::io::Read;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use crate::support::{Fixture, Process, ProcessOutput, poll_until};

pub(crate) const INTERRUPT: &str = "\x03";
pub(crate) const QUIT: &str = "\x1c";
pub(crate) const SUSPEND: &str = "\x1a";
pub(crate) const EOF: &str = "\x04";

/// Runs a shell command in a new pseudo-terminal, and passes its output to `receive`.
pub(crate) fn spawn(
    fixture: &Fixture,
    command: &str,
    mut receive: impl FnMut(&[u8]) + Send + 'static,
) -> Process {
    let mut script = Command::new("script");
    fixture.configure(&mut script);
    script
        .args(["-qefc", command, "/dev/null"])
        .env("SHELL", "/bin/sh")
        .stdin(Stdio::piped());
    let mut process = Process::spawn(&mut script);
    let mut output = process.take_stdout();
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = output.read(&mut buffer) {
            receive(&buffer[..length]);
        }
    });
    process
}

/// A pseudo-terminal, and the output that it has received.
pub(crate) struct Terminal {
    process: Process,
    screen: Arc<Mutex<String>>,
}

impl Terminal {
    pub(crate) fn open(fixture: &Fixture, command: &str) -> Self {
        let screen = Arc::new(Mutex::new(String::new()));
        let written = Arc::clone(&screen);
        let process = spawn(fixture, command, move |output| {
            let text = String::from_utf8_lossy(output);
            written.lock().expect("poisoned mutex").push_str(&text);
        });
        Self { process, screen }
    }

    /// Starts an interactive shell with job control. Markers such as `sh''ell` distinguish a
    /// command's output from the echo of its input.
    pub(crate) fn shell(fixture: &Fixture) -> Self {
        let mut terminal = Self::open(fixture, "exec sh -i");
        terminal.send_keys("PS1=; set -m\n");
        terminal.send_keys("echo sh''ell\n");
        terminal.wait_for_text("shell\r\n");
        terminal
    }

    pub(crate) fn send_keys(&mut self, keys: &str) {
        self.process.write_stdin(keys);
    }

    /// Waits until `text` appears, then consumes and returns the output up to its end.
    pub(crate) fn wait_for_text(&self, text: &str) -> String {
        let mut consumed = String::new();
        let found = poll_until(|| {
            let mut screen = self.screen.lock().expect("poisoned mutex");
            let Some(at) = screen.find(text) else {
                return false;
            };
            consumed = screen.drain(..at + text.len()).collect();
            true
        });
        assert!(
            found,
            "no {text:?} on {:?}",
            self.screen.lock().expect("poisoned mutex")
        );
        consumed
    }

    pub(crate) fn wait(self) -> ProcessOutput {
        self.process.wait()
    }
}
