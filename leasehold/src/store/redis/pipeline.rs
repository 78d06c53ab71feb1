//! Pipelining: requests that are submitted at about the same time share one socket write.
//!
//! The `redis` crate's driver writes every queued request each time it is polled. Tokio usually
//! polls it right after the first caller has queued one, so each request would cost a system call
//! here and another in the server. While the connection has concurrent callers, the driver's task
//! therefore lets them run first. A lone request is written at once.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use futures_util::future::{BoxFuture, FutureExt, MaybeDone};
use futures_util::{pending, poll};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, RedisResult, Value};
use tokio::task::{coop, yield_now};

/// How often the driver yields to other tasks before a write.
const MAX_YIELDS: u32 = 3;

/// The queue of requests to one connection. The server executes them in the order of submission.
#[derive(Debug)]
pub(super) struct RequestQueue {
    handle: MultiplexedConnection,
    backlog: Arc<Backlog>,
}

/// Counts requests, for batching only: no ordering depends on it.
#[derive(Debug, Default)]
struct Backlog {
    /// Submitted since the driver was last polled.
    unwritten: AtomicUsize,
    /// Submitted, and neither read nor canceled by the caller.
    outstanding: AtomicUsize,
}

impl RequestQueue {
    /// Returns the queue, and the future that does the connection's I/O in place of `driver`.
    pub(super) fn new(
        handle: MultiplexedConnection,
        driver: impl Future<Output = ()>,
    ) -> (Self, impl Future<Output = ()>) {
        let backlog = Arc::<Backlog>::default();
        let driver = drive(driver, Arc::clone(&backlog));
        (Self { handle, backlog }, driver)
    }

    /// Queues a command before returning. Needs no runtime.
    pub(super) fn submit(&self, command: Arc<Cmd>) -> PendingReply<Value> {
        let mut handle = self.handle.clone();
        self.enqueue(async move { handle.send_packed_command(&command).await }.boxed())
    }

    /// Queues commands that no other request may separate.
    pub(super) fn submit_pipeline(&self, commands: Pipeline) -> PendingReply<Vec<Value>> {
        let (mut handle, count) = (self.handle.clone(), commands.len());
        self.enqueue(async move { handle.send_packed_commands(&commands, 0, count).await }.boxed())
    }

    fn enqueue<T: Unpin>(&self, request: BoxFuture<'static, RedisResult<T>>) -> PendingReply<T> {
        self.backlog.unwritten.fetch_add(1, Ordering::Relaxed);
        self.backlog.outstanding.fetch_add(1, Ordering::Relaxed);
        let mut reply = MaybeDone::Future(request);
        // The first poll puts the request in the driver's channel, which has no limit. Only tokio's
        // cooperative budget could postpone that.
        let mut context = Context::from_waker(Waker::noop());
        let _ = coop::unconstrained(&mut reply).poll_unpin(&mut context);
        PendingReply {
            reply,
            backlog: Arc::clone(&self.backlog),
        }
    }
}

/// The reply to a queued request. Dropping it cancels the request if that is not written yet.
pub(super) struct PendingReply<T> {
    reply: MaybeDone<BoxFuture<'static, RedisResult<T>>>,
    backlog: Arc<Backlog>,
}

impl<T> Future for PendingReply<T> {
    type Output = RedisResult<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let _ = self.reply.poll_unpin(context);
        let reply = Pin::new(&mut self.reply).take_output();
        reply.map_or(Poll::Pending, Poll::Ready)
    }
}

impl<T> Drop for PendingReply<T> {
    fn drop(&mut self) {
        self.backlog.outstanding.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Polls `driver` on each wakeup, after the callers that are about to submit a request have done so.
async fn drive(driver: impl Future<Output = ()>, backlog: Arc<Backlog>) {
    let mut driver = pin!(driver);
    let mut last_batch = 0;
    loop {
        if last_batch > 1 || backlog.outstanding.load(Ordering::Relaxed) > 1 {
            yield_while_queue_grows(&backlog).await;
        }
        let batch = backlog.unwritten.swap(0, Ordering::Relaxed);
        if batch > 0 {
            last_batch = batch;
        }
        if poll!(driver.as_mut()).is_ready() {
            return;
        }
        pending!();
    }
}

async fn yield_while_queue_grows(backlog: &Backlog) {
    let mut seen = 0;
    for _ in 0..MAX_YIELDS {
        let unwritten = backlog.unwritten.load(Ordering::Relaxed);
        if unwritten == seen {
            return;
        }
        seen = unwritten;
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    /// Returns how often the task must be polled before the driver writes a new request, while
    /// `others` requests are outstanding.
    fn polls_until_write(others: usize) -> usize {
        let (backlog, is_written) = (Arc::<Backlog>::default(), std::cell::Cell::new(false));
        let driver = poll_fn(|_| {
            is_written.set(true);
            Poll::Pending
        });
        let mut task = pin!(drive(driver, Arc::clone(&backlog)));
        backlog.unwritten.store(1, Ordering::Relaxed);
        backlog.outstanding.store(1 + others, Ordering::Relaxed);
        let mut context = Context::from_waker(Waker::noop());
        let poll = |_: &usize| task.as_mut().poll(&mut context).is_pending() && is_written.get();
        (1..10).find(poll).unwrap()
    }

    #[test]
    fn a_lone_request_is_written_at_once() {
        assert_eq!(polls_until_write(0), 1);
    }

    #[test]
    fn a_request_waits_one_turn_for_concurrent_callers() {
        assert_eq!(polls_until_write(1), 2);
    }
}
