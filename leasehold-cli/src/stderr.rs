//! Writes to stderr, directly or through a queue.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};

use crate::signals::has_caught_terminating;

/// How long stderr may stay full after a terminating signal before messages are discarded.
const STALL_TIMEOUT_MS: u16 = 1_000;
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
        if wait_for_room() {
            let _ = io::stderr().write_all(text.as_bytes());
        }
    }
}

/// Waits until stderr is writable. Returns `false` if it stays full after a terminating signal,
/// which would not interrupt a blocked write.
fn wait_for_room() -> bool {
    static IS_STALLED: AtomicBool = AtomicBool::new(false);
    let stderr = io::stderr();
    let timeout = if IS_STALLED.load(Relaxed) {
        0
    } else {
        STALL_TIMEOUT_MS
    };
    let has_room = loop {
        match poll(
            &mut [PollFd::new(stderr.as_fd(), PollFlags::POLLOUT)],
            timeout,
        ) {
            Ok(0) if has_caught_terminating() => break false,
            Ok(0) | Err(Errno::EINTR) => {}
            _ => break true,
        }
    };
    IS_STALLED.store(!has_room, Relaxed);
    has_room
}

fn queue() -> MutexGuard<'static, Option<Queue>> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}
