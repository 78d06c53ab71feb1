//! Runs the script, and can stop it at the start of any of its functions.

use std::process::Stdio;

use leasehold_test::{LONG, Proxy, Server, within};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStderr, Command};

const SOURCE: &str = include_str!("../../../contrib/planned-failover.sh");
const STOPPED: &str = "stopped\n";

#[derive(Clone)]
pub(crate) struct Script {
    source: String,
    pub(crate) options: Vec<String>,
    pub(crate) args: Vec<String>,
    env: Vec<(&'static str, String)>,
}

/// A running script.
pub(crate) struct Run {
    child: Child,
    stderr: BufReader<ChildStderr>,
    report: String,
}

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) report: String,
}

impl Script {
    pub(crate) fn new(master: &Server, replicas: usize) -> Self {
        Self {
            source: SOURCE.to_owned(),
            options: vec![],
            args: vec![address(master), replicas.to_string()],
            env: vec![("CLI", Server::cli().display().to_string())],
        }
    }

    pub(crate) fn options(mut self, options: &[&str]) -> Self {
        self.options.extend(options.iter().map(|&it| it.to_owned()));
        self
    }

    pub(crate) fn env(mut self, name: &'static str, value: &str) -> Self {
        self.env.push((name, value.to_owned()));
        self
    }

    /// Adds options to the command of the server's CLI.
    pub(crate) fn cli_options(self, options: &str) -> Self {
        self.env("CLI", &format!("{} {options}", Server::cli().display()))
    }

    /// Makes a condition always hold. It is a shell function, a Lua function, or the name of a counter.
    pub(crate) fn without(self, condition: &str) -> Self {
        let shell = format!("\n{condition}() {{\n");
        let lua = format!("local function {condition}()\n");
        if self.source.contains(&shell) {
            let wrapper = format!("{shell}unused \"$@\"\nreturn 0\n}}\nunused() {{\n");
            self.replace(&shell, &wrapper)
        } else if self.source.contains(&lua) {
            self.replace(&lua, &format!("{lua}do return true end\n"))
        } else {
            self.replace(&format!("|{condition}"), "")
        }
    }

    /// Makes one of the script's limits in seconds outlast the test, so that only an event can end the wait.
    pub(crate) fn unlimited(self, limit: &str) -> Self {
        let value = LONG.as_secs();
        self.replace(&format!("\n{limit}="), &format!("\n{limit}={value} # "))
    }

    fn replace(mut self, old: &str, new: &str) -> Self {
        assert_eq!(self.source.matches(old).count(), 1, "{old:?}");
        self.source = self.source.replace(old, new);
        self
    }

    pub(crate) async fn run(self) -> Outcome {
        self.spawn().finish().await
    }

    /// Runs the script until it first calls `function`.
    pub(crate) async fn run_until(self, function: &str) -> Run {
        let start = format!("\n{function}() {{\n");
        let stop = format!("{start}printf '{STOPPED}' >&8\nread -r _ <&9\n");
        let script = self.replace(&start, &stop);
        let mut run = script
            .replace("\nset -uf\n", "\nset -uf\nexec 8>&2 9<&0\n")
            .spawn();
        while !run.report.ends_with(STOPPED) {
            let line = run.stderr.read_line(&mut run.report);
            let read = within("the script", line).await.unwrap();
            assert!(read > 0, "ended before {function}: {}", run.report);
        }
        run
    }

    pub(crate) fn spawn(self) -> Run {
        let mut child = Command::new("sh")
            .args(["-c", &self.source, "planned-failover.sh"])
            .args(self.options)
            .args(self.args)
            .envs(self.env)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        Run {
            stderr: BufReader::new(child.stderr.take().unwrap()),
            child,
            report: String::new(),
        }
    }
}

impl Run {
    pub(crate) async fn kill(&mut self) {
        self.child.kill().await.unwrap();
    }

    pub(crate) fn terminate(&self) {
        let pid = Pid::from_raw(self.child.id().unwrap().try_into().unwrap());
        kill(pid, Signal::SIGTERM).unwrap();
    }

    /// Like [`finish`](Self::finish), but first closes the pipe to which the script reports.
    pub(crate) async fn finish_without_reader(mut self) {
        drop(self.stderr);
        drop(self.child.stdin.take());
        within("the script", self.child.wait()).await.unwrap();
    }

    /// Resumes the script, and waits until it has ended.
    pub(crate) async fn finish(mut self) -> Outcome {
        drop(self.child.stdin.take());
        let rest = self.stderr.read_to_string(&mut self.report);
        within("the script", rest).await.unwrap();
        let output = self.child.wait_with_output().await.unwrap();
        Outcome {
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            report: self.report.replace(STOPPED, ""),
        }
    }
}

impl Outcome {
    #[track_caller]
    pub(crate) fn assert(&self, code: i32, reason: &str) {
        assert_eq!(self.code, Some(code), "{self:#?}");
        assert!(self.report.contains(reason), "{reason:?} in {self:#?}");
    }

    #[track_caller]
    pub(crate) fn assert_handed_over(&self) {
        self.assert(0, ": handed over");
    }
}

pub(crate) fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.secure_port())
}

pub(crate) fn address_of_proxy(proxy: &Proxy) -> String {
    format!("127.0.0.1:{}", proxy.port())
}

/// Runs `scenario` twice. The script must refuse with this exit code and reason, and must hand over if it lacks
/// the `condition`. The scenario receives a function that prepares its script.
pub(crate) async fn assert_only_refused_by(
    condition: &str,
    (code, reason): (i32, &str),
    scenario: impl AsyncFn(&dyn Fn(Script) -> Script) -> Outcome,
) {
    let weaken = |script: Script| script.without(condition);
    let (whole, weakened) = tokio::join!(scenario(&|script| script), scenario(&weaken));
    whole.assert(code, reason);
    assert!(!whole.report.contains(": handed over"), "{whole:#?}");
    weakened.assert_handed_over();
}
