//! A connection whose task replies to each request with the request itself.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::Arc;
use std::task::{Poll, Waker};

use crate::lanes::Priority;
use crate::queue::{Queue, Ticket};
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
        self.queue.push(request, Priority::Normal, true)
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
    pub(crate) fn task(self, last: usize) -> impl Future<Output = ()> {
        let mut has_gathered = false;
        poll_fn(move |context| {
            let ready = self.queue.ready(MAX_IN_FLIGHT, context);
            if !has_gathered && (1..MAX_BATCH).contains(&ready) {
                has_gathered = true;
                self.queue.gather(MAX_BATCH - ready);
                return Poll::Pending;
            }
            has_gathered = false;
            let mut batch = vec![];
            if ready > 0 {
                self.queue.take(MAX_IN_FLIGHT, &mut batch);
            }
            self.written
                .lock()
                .extend(batch.iter().map(|queued| queued.request));
            if batch.iter().any(|queued| queued.request == last) {
                self.queue.close(ErrorKind::BrokenPipe.into());
                return Poll::Ready(());
            }
            let mut wakers = vec![];
            let replies = batch.iter().map(|queued| (queued.ticket, queued.request));
            self.queue.deliver(replies, MAX_IN_FLIGHT, &mut wakers);
            wakers.into_iter().for_each(Waker::wake);
            Poll::Pending
        })
    }
}
