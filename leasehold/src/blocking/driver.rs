//! The blocking client's runtime thread, which shuts down only after all active calls have
//! returned.

use std::sync::{Arc, RwLock};
use std::thread::JoinHandle;

use futures_util::future::LocalBoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{SetOnce, oneshot, watch};

use super::exit_hook;
use crate::client::{Client, CloseReport};
use crate::engine;
use crate::error::{Error, Result, UnavailableKind};
use crate::sync::Mutex;

/// The error for calls that start or are still running after shutdown.
const CLOSED: Error = Error::Closed("`close` was called");

/// A runtime thread that has no client yet. Dropping it stops the thread.
///
/// The thread owns the runtime, because dropping a runtime in async code panics and users may drop
/// their handles anywhere.
#[derive(Debug)]
pub(super) struct RuntimeThread {
    handle: Handle,
    calls: Arc<ActiveCalls>,
    close_tx: oneshot::Sender<CloseRequest>,
    report: watch::Receiver<Option<CloseReport>>,
    thread: JoinHandle<()>,
}

/// Tells the runtime thread to close the client.
#[derive(Debug)]
struct CloseRequest {
    client: Client,
    release: bool,
}

impl RuntimeThread {
    pub(super) fn start() -> Result<Self> {
        let start_error = |kind, error: std::io::Error| {
            let message = "failed to start the blocking client's background thread";
            Error::unavailable_as(kind, message).with_source(Arc::new(error))
        };
        let runtime = Builder::new_current_thread()
            .enable_all()
            .thread_name("leasehold-blocking")
            .build()
            .map_err(|error| start_error(UnavailableKind::Outage, error))?;
        let (handle, calls) = (runtime.handle().clone(), Arc::<ActiveCalls>::default());
        let ((close_tx, close_rx), (report_tx, report)) =
            (oneshot::channel(), watch::channel(None));
        let thread_calls = Arc::clone(&calls);
        let thread = std::thread::Builder::new()
            .name("leasehold".to_owned())
            .spawn(move || run(runtime, &thread_calls, close_rx, &report_tx))
            .map_err(|error| start_error(UnavailableKind::NoThread, error))?;
        Ok(Self {
            handle,
            calls,
            close_tx,
            report,
            thread,
        })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Attaches `client`, which must have been created on this thread's runtime.
    pub(super) fn into_driver(self, client: Client) -> Arc<Driver> {
        exit_hook::register(client.engine());
        Arc::new(Driver {
            client,
            handle: self.handle,
            calls: self.calls,
            report: self.report,
            close_tx: Mutex::new(Some(self.close_tx)),
            thread: Mutex::new(Some(self.thread)),
        })
    }
}

/// Runs the runtime until the client is closed, then shuts it down and publishes the report.
fn run(
    runtime: Runtime,
    calls: &ActiveCalls,
    close_rx: oneshot::Receiver<CloseRequest>,
    report_tx: &watch::Sender<Option<CloseReport>>,
) {
    // This `block_on` also drives the timers and sockets of calls on other threads.
    let report = runtime.block_on(async {
        let CloseRequest { client, release } = close_rx.await.ok()?;
        Some(if release {
            client.close_and_release().await
        } else {
            client.close().await
        })
    });
    // Polling a timer after its runtime has shut down panics, so wait for all calls to return.
    calls.shut_down();
    // Do not wait for a DNS lookup that is still running.
    runtime.shutdown_background();
    report_tx.send_replace(report);
}

/// An async client and its runtime thread. Dropping it closes the client, and waits briefly for its
/// queued releases.
#[derive(Debug)]
pub(super) struct Driver {
    pub(super) client: Client,
    handle: Handle,
    calls: Arc<ActiveCalls>,
    report: watch::Receiver<Option<CloseReport>>,
    close_tx: Mutex<Option<oneshot::Sender<CloseRequest>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Driver {
    /// Runs `future` on the calling thread.
    #[track_caller]
    pub(super) fn call<T>(&self, future: impl Future<Output = Result<T>>) -> Result<T> {
        let mut result = Err(CLOSED);
        self.block_on(Box::pin(async { result = future.await }));
        result
    }

    /// Returns early after shutdown. It is not generic, so that all calls share its code.
    ///
    /// It owns the future, because an unfinished one must be dropped before the runtime shuts down.
    #[track_caller]
    fn block_on(&self, future: LocalBoxFuture<'_, ()>) {
        exit_hook::install();
        let _call = self.calls.running.read();
        self.handle.block_on(async {
            tokio::select! {
                biased;
                () = self.calls.shutdown.wait() => {}
                () = future => {}
            }
        });
    }

    /// Closes the client and joins its thread. Later calls return the same report.
    #[track_caller]
    pub(super) fn close(&self, release: bool) -> CloseReport {
        let mut report = self.report.clone();
        let report = self.handle.block_on(async {
            self.request_close(release);
            report
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|report| *report)
        });
        let thread = self.thread.lock().take();
        if let Some(Err(panic)) = thread.map(JoinHandle::join) {
            std::panic::resume_unwind(panic);
        }
        report.expect("the client's background thread exited before it closed the client")
    }

    fn request_close(&self, release: bool) {
        if let Some(close_tx) = self.close_tx.lock().take() {
            let client = self.client.clone();
            // Fails only if the thread panicked, which `close` propagates.
            let _ = close_tx.send(CloseRequest { client, release });
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        engine::flush_before_exit(self.client.engine(), true);
        self.request_close(false);
    }
}

/// The blocking calls in progress, which must return before the runtime shuts down.
#[derive(Debug, Default)]
struct ActiveCalls {
    /// Each call holds a read lock.
    running: RwLock<()>,
    shutdown: SetOnce<()>,
}

impl ActiveCalls {
    /// Fails the current calls and all later ones, and waits for the current ones to return.
    fn shut_down(&self) {
        let _ = self.shutdown.set(());
        drop(self.running.write());
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Records whether it was dropped within a runtime.
    struct Rollback<'a>(&'a Cell<bool>);

    impl Drop for Rollback<'_> {
        fn drop(&mut self) {
            self.0.set(Handle::try_current().is_ok());
        }
    }

    #[test]
    fn an_unfinished_call_is_dropped_within_the_runtime() {
        let thread = RuntimeThread::start().unwrap();
        let client = thread.handle().block_on(async { Client::memory() });
        let driver = thread.into_driver(client);
        let had_runtime = Cell::new(false);
        let result: Result<()> = driver.call(async {
            let _rollback = Rollback(&had_runtime);
            driver.request_close(false);
            std::future::pending().await
        });
        assert!(matches!(result, Err(Error::Closed(_))));
        assert!(had_runtime.get());
    }
}
