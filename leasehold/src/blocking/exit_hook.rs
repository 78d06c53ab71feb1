//! Waits for queued releases when the main thread ends, for clients that are never dropped, such as
//! one in a `static`.
//!
//! Windows has already stopped the other threads by then, so the hook exists only on Unix.

use std::sync::{Arc, Weak};

use crate::engine::{self, Engine};
use crate::store::THREADS_OUTLIVE_MAIN;
use crate::sync::Mutex;

static CLIENTS: Mutex<Vec<Weak<Engine>>> = Mutex::new(Vec::new());

thread_local! {
    static HOOK: Option<Hook> =
        (THREADS_OUTLIVE_MAIN && std::thread::current().name() == Some("main")).then(|| Hook);
}

pub(super) fn register(engine: &Arc<Engine>) {
    let mut clients = CLIENTS.lock();
    clients.retain(|client| client.strong_count() > 0);
    clients.push(Arc::downgrade(engine));
    install();
}

/// Installs the hook if this is the main thread.
pub(super) fn install() {
    let _ = HOOK.try_with(|_| ());
}

struct Hook;

impl Drop for Hook {
    fn drop(&mut self) {
        let clients = std::mem::take(&mut *CLIENTS.lock());
        for engine in clients.iter().filter_map(Weak::upgrade) {
            // No warning: a tracing subscriber may panic once its thread-locals are destroyed.
            engine::flush_before_exit(&engine, false);
        }
    }
}
