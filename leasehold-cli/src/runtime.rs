//! The async runtime of a subcommand.

use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{panic, thread};

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use crate::exit::Exit;
use crate::output::{print_stderr, stderr};
use crate::signals::is_init;
use crate::supervise::reap_orphans;

/// How long the exit waits for the runtime to drop its tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(250);

/// Runs `command` on this thread, and its tasks too unless it `needs_worker`.
pub(crate) fn block_on(needs_worker: bool, command: impl Future<Output = Exit>) -> Exit {
    exit_if_tokio_lacks_a_resource();
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            print_stderr(&format!("cannot start the async runtime: {error}"));
            return Exit::Internal;
        }
    };
    if is_init() {
        runtime.spawn(reap_orphans());
    }
    let command = std::pin::pin!(command);
    if needs_worker {
        return block_on_with_worker(Arc::new(runtime), command);
    }
    let exit = runtime.block_on(command);
    // Let the tasks of the closed clients end. Dropping the runtime would wait again for a release
    // that the command has abandoned.
    runtime.block_on(tokio::task::yield_now());
    std::mem::forget(runtime);
    exit
}

/// Runs the tasks on another thread if possible, so that connections stay served while `command`
/// is blocked on a slow terminal.
fn block_on_with_worker(runtime: Arc<Runtime>, command: impl Future<Output = Exit>) -> Exit {
    let ((stop, stopped), (done, finished)) = (oneshot::channel::<()>(), mpsc::channel::<()>());
    let shared = Arc::clone(&runtime);
    let worker = thread::Builder::new().spawn(move || {
        let _ = shared.block_on(stopped);
        drop((shared, done));
    });
    let exit = match worker {
        Ok(_) => runtime.handle().block_on(command),
        Err(_) => runtime.block_on(command),
    };
    drop((runtime, stop));
    // Each command has already waited for its releases for as long as it should.
    let _ = finished.recv_timeout(SHUTDOWN_TIMEOUT);
    exit
}

/// Tokio panics if it cannot start a thread, or create its socket for signals.
fn exit_if_tokio_lacks_a_resource() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        let message = panic.payload().downcast_ref::<String>();
        let after = |prefix| message.and_then(|text| text.strip_prefix(prefix));
        if let Some(cause) = after("OS can't spawn worker thread: ") {
            print_stderr(&format!("cannot start a thread: {cause}"));
        } else if let Some(cause) = after("failed to create UnixStream: ") {
            print_stderr(&format!("cannot start the async runtime: {cause}"));
        } else {
            return previous(panic);
        }
        stderr::flush();
        std::process::exit(Exit::Internal.code().into());
    }));
}
