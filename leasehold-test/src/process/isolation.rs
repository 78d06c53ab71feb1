//! Runs a test in a process of its own.

use std::ffi::OsStr;
use std::process::{Command, Stdio};

/// Set in the child process to the name of the test that it runs.
const ISOLATED_TEST: &str = "LEASEHOLD_ISOLATED_TEST";

/// Runs the body of the current test in a new process, by executing the test binary again.
///
/// Use this for tests that change or measure process-wide state: resource limits, the panic hook,
/// resident memory, or descriptors that child processes inherit. Call it on the test's own thread,
/// with the whole test as `body`.
///
/// # Panics
///
/// If the test fails in the child process.
pub fn isolated(body: impl FnOnce()) {
    if !run_in_child(&[]) {
        body();
    }
}

/// The async form of [`isolated`].
///
/// # Panics
///
/// If the test fails in the child process.
pub async fn isolated_async(body: impl Future<Output = ()>) {
    if !run_in_child(&[]) {
        body.await;
    }
}

/// Like [`isolated_async`], but in new user and mount namespaces, so that the test can mount a
/// [`Tmpfs`](crate::Tmpfs).
///
/// # Panics
///
/// If the test fails in the child process.
pub async fn isolated_with_mounts(body: impl Future<Output = ()>) {
    if !run_in_child(&["unshare", "--map-root-user", "--mount"]) {
        body.await;
    }
}

/// Like [`isolated_with_mounts`], but also in a new network namespace, whose only interface is a
/// loopback that the test must bring up.
///
/// # Panics
///
/// If the test fails in the child process.
pub async fn isolated_with_network(body: impl Future<Output = ()>) {
    if !run_in_child(&["unshare", "--map-root-user", "--mount", "--net"]) {
        body.await;
    }
}

/// Runs the current test in a child process, through a `wrapper` command that execs it. Returns
/// `false` if this process is that child.
fn run_in_child(wrapper: &[&str]) -> bool {
    let thread = std::thread::current();
    let test = thread.name().expect("libtest names each test's thread");
    if std::env::var(ISOLATED_TEST).is_ok_and(|name| name == test) {
        return false;
    }
    let binary = std::env::current_exe().expect("cannot locate the test binary");
    let mut argv: Vec<_> = wrapper.iter().map(OsStr::new).collect();
    argv.push(binary.as_os_str());
    let output = Command::new(argv[0])
        .args(&argv[1..])
        .args(["--exact", test])
        .env(ISOLATED_TEST, test)
        .stdin(Stdio::null())
        .output()
        .expect("cannot run the test binary");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.contains(" 1 passed;"),
        "{test} did not pass in its own process ({}):\n{stdout}{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    true
}
