//! The library's own threads, which keep running while an application's runtime is blocked and
//! after it has shut down.
//!
//! The renewal thread runs no code of the application, so nothing can block it. Subscribers,
//! recorders and credentials providers are called on other threads in its place.

use std::cell::Cell;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

use crate::sync::Mutex;

const RENEWAL_NAME: &str = "leasehold-renew";

/// Renews the leases and supervises the connections of every client.
pub(crate) static RENEWAL: Thread = Thread::new(RENEWAL_NAME);

thread_local! {
    static IS_RENEWAL: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn is_renewal_thread() -> bool {
    IS_RENEWAL.get()
}

pub(crate) fn process_id() -> u32 {
    std::process::id()
}

/// Asks the system's resolver on a new thread, which then calls `on_answer`.
///
/// Tokio's lookup panics if it cannot start a thread, and one that hangs keeps the runtime from
/// shutting down.
pub(crate) fn look_up(
    host: String,
    port: u16,
    on_answer: impl FnOnce(io::Result<Vec<SocketAddr>>) + Send + 'static,
) -> io::Result<()> {
    let thread = std::thread::Builder::new().name("leasehold-dns".to_owned());
    thread.spawn(move || on_answer((host, port).to_socket_addrs().map(Vec::from_iter)))?;
    Ok(())
}

/// A thread with its own runtime. It starts on first use, and ends when this is dropped.
pub(crate) struct Thread {
    name: &'static str,
    needs_io: bool,
    running: Mutex<Option<Running>>,
}

struct Running {
    /// A forked child needs a thread of its own.
    process: u32,
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl Thread {
    pub(crate) const fn new(name: &'static str) -> Self {
        let running = Mutex::new(None);
        Self {
            name,
            needs_io: true,
            running,
        }
    }

    /// Lets the thread start without an I/O driver if the process has no file descriptors for one.
    pub(crate) const fn with_optional_io(mut self) -> Self {
        self.needs_io = false;
        self
    }

    /// Returns the thread's runtime, starting it if necessary.
    pub(crate) fn runtime(&self) -> io::Result<Handle> {
        let mut running = self.running.lock();
        // The parent's runtime must not be touched: both processes share its descriptors.
        std::mem::forget(running.take_if(|running| running.process != std::process::id()));
        let running = match &mut *running {
            Some(running) => running,
            none => none.insert(start(self.name, self.needs_io)?),
        };
        Ok(running.runtime.clone())
    }
}

fn build_runtime(needs_io: bool) -> io::Result<Runtime> {
    match Builder::new_current_thread().enable_all().build() {
        Err(_) if !needs_io => Builder::new_current_thread().enable_time().build(),
        built => built,
    }
}

fn start(name: &'static str, needs_io: bool) -> io::Result<Running> {
    let ((sender, started), (stop, stopped)) = (std::sync::mpsc::channel(), oneshot::channel());
    // The thread builds the runtime, because dropping one in an async context would panic.
    let run = move || match build_runtime(needs_io) {
        Ok(runtime) => {
            IS_RENEWAL.set(name == RENEWAL_NAME);
            let _ = sender.send(Ok(runtime.handle().clone()));
            let _ = runtime.block_on(stopped);
        }
        Err(error) => drop(sender.send(Err(error))),
    };
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(run)?;
    Ok(Running {
        process: std::process::id(),
        runtime: started.recv().map_err(io::Error::other)??,
        _stop: stop,
    })
}
