//! Calls the application's subscriber and recorder in place of the renewal thread.
//!
//! Either can block, as a subscriber does while nobody reads its output.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::FutureExt;

use crate::threads::{Thread, is_renewal_thread};

/// While this many calls wait for a subscriber or recorder, [`emit`] discards further ones.
const MAX_PENDING: usize = 100_000;

/// It must start at the descriptor limit too: the renewal thread waits for each attempt, and makes
/// one per call. Only a subscriber or recorder that spawns a task can need I/O.
static THREAD: Thread = Thread::new("leasehold-log").with_optional_io();
static PENDING: AtomicUsize = AtomicUsize::new(0);

/// Makes a call that may run code of the application: at once, or on another thread if this is the
/// renewal thread. Such calls stay in order.
pub(crate) fn relay(call: impl FnOnce() + Send + 'static) {
    if is_renewal_thread() {
        enqueue(Box::new(call));
    } else {
        call();
    }
}

/// Like [`relay`], for a call that may be discarded. Returns `false` if it was.
pub(crate) fn emit(call: impl FnOnce() + Send + 'static) -> bool {
    let has_room = !is_renewal_thread() || PENDING.load(Ordering::Relaxed) < MAX_PENDING;
    if has_room {
        relay(call);
    }
    has_room
}

fn enqueue(call: Box<dyn FnOnce() + Send>) {
    if let Ok(runtime) = THREAD.runtime() {
        PENDING.fetch_add(1, Ordering::Relaxed);
        let future = async move {
            PENDING.fetch_sub(1, Ordering::Relaxed);
            call();
        };
        runtime.spawn(future.boxed());
    }
}

/// Logs an event of which only the name is stable, from any thread.
///
/// `log!(warn, event_name, "message", error, lock = name)` records each field as text.
macro_rules! log {
    ($level:ident, $event:ident, $message:literal $(, $field:ident $(= $value:expr)?)* $(,)?) => {{
        $($(let $field = &$value;)? let $field = $field.to_string();)*
        $crate::telemetry::emit(move || {
            ::tracing::$level!(event = stringify!($event), $($field,)* $message);
        });
    }};
}

pub(crate) use log;
