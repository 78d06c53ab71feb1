//! The process's background thread, which keeps running while an application's runtime is blocked
//! and after it has shut down.

use std::io;

use tokio::runtime::{Builder, Handle};

use crate::sync::Mutex;

/// The runtime, and the ID of the process that started it: a forked child needs its own thread.
static RUNTIME: Mutex<Option<(u32, Handle)>> = Mutex::new(None);

/// Returns the thread's runtime, starting it if necessary. Logs a failure and returns `None`.
pub(super) fn runtime() -> Option<Handle> {
    let (mut runtime, process) = (RUNTIME.lock(), std::process::id());
    // The parent's runtime must not be dropped either: both processes share its descriptors.
    std::mem::forget(runtime.take_if(|(owner, _)| *owner != process));
    if runtime.is_none() {
        match start() {
            Ok(handle) => *runtime = Some((process, handle)),
            Err(error) => tracing::warn!(%error, "cannot start the renewal thread"),
        }
    }
    runtime.as_ref().map(|(_, handle)| handle.clone())
}

fn start() -> io::Result<Handle> {
    let (sender, receiver) = std::sync::mpsc::channel();
    // The thread builds the runtime, because dropping one in an async context would panic.
    let run = move || match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let _ = sender.send(Ok(runtime.handle().clone()));
            runtime.block_on(std::future::pending::<()>());
        }
        Err(error) => drop(sender.send(Err(error))),
    };
    let thread = std::thread::Builder::new().name("leasehold-renew".to_owned());
    thread.spawn(run)?;
    receiver.recv().map_err(io::Error::other)?
}
