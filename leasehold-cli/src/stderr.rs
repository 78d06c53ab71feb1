//! Writes to stderr, directly or through a queue.

use std::io::{self, Write};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

/// How many messages may be queued. Further ones are discarded.
const CAPACITY: usize = 10_000;

static QUEUE: Mutex<Option<Queue>> = Mutex::new(None);

#[derive(Default)]
struct Queue {
    /// Starts with the first message, because most runs print none.
    writer: Option<(SyncSender<String>, JoinHandle<()>)>,
    /// The messages for which no thread could be started.
    backlog: Vec<String>,
}

/// While this exists, [`write()`] never blocks. Dropping it calls [`flush`].
pub(crate) struct NonBlocking(());

impl NonBlocking {
    pub(crate) fn start() -> Self {
        *queue() = Some(Queue::default());
        Self(())
    }
}

impl Drop for NonBlocking {
    fn drop(&mut self) {
        flush();
    }
}

/// Waits until the queue is written, and makes later writes direct.
pub(crate) fn flush() {
    let Queue { writer, backlog } = queue().take().unwrap_or_default();
    if let Some((sender, thread)) = writer {
        drop(sender);
        let _ = thread.join();
    }
    write_all(backlog);
}

/// Writes `text` at once. Ignores errors.
pub(crate) fn write(text: String) {
    if let Some(queue) = queue().as_mut() {
        return queue.push(text);
    }
    write_all([text]);
}

impl Queue {
    fn push(&mut self, text: String) {
        self.backlog.push(text);
        self.backlog.truncate(CAPACITY);
        if self.writer.is_none() {
            let (sender, receiver) = sync_channel(CAPACITY);
            let thread = thread::Builder::new().spawn(|| write_all(receiver));
            self.writer = thread.ok().map(|thread| (sender, thread));
        }
        if let Some((sender, _)) = &self.writer {
            for text in self.backlog.drain(..) {
                let _ = sender.try_send(text);
            }
        }
    }
}

fn write_all(texts: impl IntoIterator<Item = String>) {
    for text in texts {
        let _ = io::stderr().write_all(text.as_bytes());
    }
}

fn queue() -> MutexGuard<'static, Option<Queue>> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}
