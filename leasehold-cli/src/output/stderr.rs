//! Writes to stderr without letting a full pipe cost a lease or prevent an exit.
//!
//! A handled signal does not end a blocked write. So once the process handles signals, a thread
//! does the writing, and the caller can stop waiting for it.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::platform::sys;
use crate::signals::has_caught_terminating;

/// How many messages may be queued. Further ones are discarded.
const CAPACITY: usize = 10_000;
/// How long one write may delay the process after a terminating signal.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    texts: VecDeque::new(),
    writer: None,
    is_writing: false,
    is_stalled: false,
    may_block: true,
});
static WRITTEN: Condvar = Condvar::new();

struct Queue {
    texts: VecDeque<String>,
    /// Exits once the queue is empty, because a thread counts toward the process limit.
    writer: Option<JoinHandle<()>>,
    is_writing: bool,
    /// Whether a caller has stopped waiting for the current write.
    is_stalled: bool,
    may_block: bool,
}

/// While this exists, [`write()`] never blocks. Dropping it calls [`flush`].
pub(crate) struct NonBlocking(());

impl NonBlocking {
    pub(crate) fn start() -> Self {
        queue().may_block = false;
        Self(())
    }
}

impl Drop for NonBlocking {
    fn drop(&mut self) {
        queue().may_block = true;
        flush();
    }
}

/// Writes `text` in one piece. Ignores errors.
pub(crate) fn write(text: String) {
    let mut queue = queue();
    if queue.texts.len() < CAPACITY {
        queue.texts.push_back(text);
    }
    if !queue.is_writing && sys::has_signal_socket() {
        queue.writer = thread::Builder::new().spawn(write_queued).ok();
        queue.is_writing = queue.writer.is_some();
    }
    if queue.may_block {
        drop(queue);
        flush();
    }
}

/// Waits until the queue is written, or until a write stalls after a terminating signal.
pub(crate) fn flush() {
    let mut queue = queue();
    while queue.is_writing {
        if queue.is_stalled {
            return;
        }
        let result = WRITTEN.wait_timeout(queue, STALL_TIMEOUT);
        let waited;
        (queue, waited) = result.unwrap_or_else(PoisonError::into_inner);
        queue.is_stalled |= queue.is_writing && waited.timed_out() && has_caught_terminating();
    }
    if let Some(writer) = queue.writer.take() {
        let _ = writer.join();
    } else if !queue.texts.is_empty() {
        // No thread was needed, or none could be started.
        queue.is_writing = true;
        drop(queue);
        write_queued();
    }
}

fn write_queued() {
    while let Some(text) = next_text() {
        let _ = io::stderr().write_all(text.as_bytes());
    }
}

fn next_text() -> Option<String> {
    let mut queue = queue();
    let text = queue.texts.pop_front();
    (queue.is_writing, queue.is_stalled) = (text.is_some(), false);
    WRITTEN.notify_all();
    text
}

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}
