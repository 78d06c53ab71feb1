//! A connection whose task replies to each request with the request itself.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::Arc;
use std::task::Waker;

use crate::lanes::Priority;
use crate::queue::{Queue, Ticket, Wakeup};
use crate::sync::Mutex;

pub(crate) const MAX_IN_FLIGHT: usize = 2;
const MAX_BATCH: usize = 3;

#[derive(Clone)]
pub(crate) struct Echo {
    pub(crate) queue: Arc<Queue<usize, usize>>,
    pub(crate) written: Arc<Mutex<Vec<usize>>>,
}

impl Echo {
    pub(crate) fn new() -> Self {
        Self {
            queue: Arc::new(Queue::new()),
            written: Arc::default(),
        }
    }

    pub(crate) fn submit(&self, request: usize) -> Ticket {
        let wakeup = [Wakeup::UnlessGathering, Wakeup::AtOnce][request % 2];
        self.queue.push(request, Priority::Normal, wakeup)
    }

    /// Returns `None` if the connection has ended.
    pub(crate) async fn receive(&self, ticket: Ticket) -> Option<usize> {
        poll_fn(|context| self.queue.poll_reply(ticket, context))
            .await
            .ok()
    }

    pub(crate) async fn round_trip(&self, request: usize) {
        assert_eq!(self.receive(self.submit(request)).await, Some(request));
    }

    /// Uses the queue as the real task does. Closes it instead of replying to the request `last`.
    pub(crate) async fn task(self, last: usize) {
        loop {
            let mut batch = vec![];
            if self
                .queue
                .gather(MAX_BATCH..=MAX_BATCH, MAX_IN_FLIGHT)
                .await
                > 0
            {
                self.queue.take(MAX_IN_FLIGHT, &mut batch);
            }
            self.written
                .lock()
                .extend(batch.iter().map(|queued| queued.request));
            if batch.iter().any(|queued| queued.request == last) {
                self.queue.close(ErrorKind::BrokenPipe.into());
                return;
            }
            let mut wakers = vec![];
            let replies = batch.iter().map(|queued| (queued.ticket, queued.request));
            self.queue.deliver(replies, MAX_IN_FLIGHT, &mut wakers);
            wakers.into_iter().for_each(Waker::wake);
            futures_util::pending!();
        }
    }
}
