//! The async runtime of a subcommand.

use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{panic, thread};

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::exit::Exit;
use crate::output::print_stderr;
use crate::signals::is_init;
use crate::supervise::reap_orphans;

/// How long the exit waits for the runtime to drop its tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a subcommand runs before it gets a worker thread, which would slow a short one down.
const WORKER_DELAY: Duration = Duration::from_millis(20);

pub(super) fn block_on(command: impl Future<Output = Exit>) -> Exit {
    exit_if_tokio_lacks_a_thread();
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
    let mut command = std::pin::pin!(command);
    let early_exit = runtime.block_on(async {
        tokio::select! {
            // The last poll must not reach `command`: tokio never wakes a future that yields in it.
            biased;
            () = sleep(WORKER_DELAY) => None,
            exit = &mut command => Some(exit),
        }
    });
    let Some(exit) = early_exit else {
        return block_on_with_worker(Arc::new(runtime), command);
    };
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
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

/// Tokio panics if it cannot start a thread for blocking work, such as resolving a host name.
fn exit_if_tokio_lacks_a_thread() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        let message = panic.payload().downcast_ref::<String>();
        let cause = message.and_then(|text| text.strip_prefix("OS can't spawn worker thread: "));
        let Some(cause) = cause else {
            return previous(panic);
        };
        print_stderr(&format!("cannot start a thread: {cause}"));
        crate::stderr::flush();
        std::process::exit(Exit::Internal.code().into());
    }));
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Wake, Waker};

    use tokio::sync::Notify;

    use super::*;

    struct Woken(Notify);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.notify_one();
        }
    }

    #[test]
    fn a_future_that_yields_while_the_worker_starts_is_woken() {
        let woken = Arc::new(Woken(Notify::new()));
        // As in `FuturesUnordered`, the inner future has its own waker.
        let waker = Waker::from(Arc::clone(&woken));
        block_on(async {
            let start = tokio::time::Instant::now();
            while start.elapsed() < WORKER_DELAY * 3 {
                let yielding = std::pin::pin!(tokio::task::yield_now());
                assert!(yielding.poll(&mut Context::from_waker(&waker)).is_pending());
                let wait = tokio::time::timeout(leasehold_test::HANG, woken.0.notified());
                wait.await.unwrap();
            }
            Exit::Success
        });
    }
}
