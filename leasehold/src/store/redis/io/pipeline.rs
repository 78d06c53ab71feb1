//! The pipeline task, which does the I/O of one connection.
//!
//! Requests that are submitted at about the same time form one batch, which costs one system call
//! here and one in the server. Tokio usually runs this task right after each submission, so while
//! the connection has concurrent callers, the task lets them run until the batch is full or stops
//! growing. A lone request is written at once.
//!
//! Only a limited number of requests is in flight, and the rest stay in the queue. The requests of
//! the renewal thread pass them, so a backlog does not delay a renewal.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::{BoxFuture, FutureExt};
use futures_util::task::AtomicWaker;
use futures_util::{pending, poll};
use redis::{Cmd, Pipeline, RedisResult, Value};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{coop, yield_now};

use super::driver::{Driver, Standby};
use super::handle::Handle;
use super::window::{Window, Write};
use crate::model::Timestamp;
use crate::store::{Clock, InFlight};
use crate::sync::Mutex;
use crate::threads::is_renewal_thread;

/// The size of a full batch. With larger ones, the callers and the server would wait for each other
/// instead of working in parallel.
const MAX_BATCH: usize = 32;

/// The queue of requests to one connection. The server executes them in the order of submission,
/// except that those of the renewal thread come first.
#[derive(Clone, Debug)]
pub(crate) struct RequestQueue {
    ordinary: mpsc::UnboundedSender<QueuedRequest>,
    urgent: mpsc::UnboundedSender<QueuedRequest>,
    backlog_moved_at: Arc<Mutex<Timestamp>>,
    pub(crate) driver: Arc<Driver>,
}

/// The commands of one request.
pub(crate) enum Commands {
    One(Cmd),
    /// The reply is an array of both replies.
    Two(Cmd, Cmd),
}

enum QueuedRequest {
    /// Without a sender, the reply is discarded.
    Commands(Commands, Option<ReplySender<Value>>),
    /// Always a batch of its own, because it may end with a blocking `WAIT`.
    Pipeline(Pipeline, ReplySender<Vec<Value>>),
}

struct ReplySender<T> {
    reply: oneshot::Sender<RedisResult<T>>,
    ticket: Ticket,
}

/// Decides whether a request is written or canceled: the side that takes it first wins.
#[derive(Clone, Default)]
struct Ticket(Arc<AtomicBool>);

impl Ticket {
    fn take(&self) -> bool {
        !self.0.swap(true, Ordering::SeqCst)
    }
}

/// The reply to a queued request. Dropping it cancels the request if that is not written yet.
pub(crate) struct PendingReply<T> {
    reply: oneshot::Receiver<RedisResult<T>>,
    ticket: Ticket,
    /// A hold that has no other request pending on the connection with this ID.
    pub(crate) only_request_of: Option<(Arc<InFlight>, u64)>,
    _standby: Option<Standby>,
}

impl<T> PendingReply<T> {
    pub(crate) async fn receive(&mut self) -> RedisResult<T> {
        let closed = |_| Err(io::Error::from(io::ErrorKind::BrokenPipe).into());
        (&mut self.reply).await.unwrap_or_else(closed)
    }
}

impl<T> Drop for PendingReply<T> {
    fn drop(&mut self) {
        // An acquire that was never written needs no rollback, which would add to the backlog.
        if self.ticket.take()
            && let Some((in_flight, connection)) = &self.only_request_of
        {
            in_flight.completed(*connection);
        }
    }
}

impl RequestQueue {
    /// Creates the queue. `io` is the `redis` crate's I/O future for `handle`.
    pub(crate) fn new(handle: Handle, io: impl Future<Output = ()> + Send + 'static) -> Self {
        let moved_at = Arc::new(Mutex::new(Clock::Boot.now()));
        let ((ordinary, queue), (urgent, first)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        Self {
            ordinary,
            urgent,
            backlog_moved_at: Arc::clone(&moved_at),
            driver: Driver::new(run(handle, io, queue, first, moved_at)),
        }
    }

    /// Returns when a reply last arrived while requests had to wait in the queue.
    pub(crate) fn backlog_moved_at(&self) -> Timestamp {
        *self.backlog_moved_at.lock()
    }

    /// Queues a request before returning. Needs no runtime.
    pub(crate) fn submit(&self, commands: Commands) -> PendingReply<Value> {
        self.enqueue(|reply| QueuedRequest::Commands(commands, Some(reply)))
    }

    /// Queues a request that cannot be canceled, and whose reply is discarded.
    pub(crate) fn submit_detached(&self, commands: Commands) {
        self.send(QueuedRequest::Commands(commands, None));
    }

    /// Queues commands that no other request may separate.
    pub(crate) fn submit_pipeline(&self, commands: Pipeline) -> PendingReply<Vec<Value>> {
        self.enqueue(|reply| QueuedRequest::Pipeline(commands, reply))
    }

    fn enqueue<T>(&self, request: impl FnOnce(ReplySender<T>) -> QueuedRequest) -> PendingReply<T> {
        let (sender, reply) = oneshot::channel();
        let ticket = Ticket::default();
        self.send(request(ReplySender {
            reply: sender,
            ticket: ticket.clone(),
        }));
        PendingReply {
            reply,
            ticket,
            only_request_of: None,
            _standby: is_renewal_thread()
                .then(|| self.driver.stand_by())
                .flatten(),
        }
    }

    /// If the task has ended, this drops the request, which fails it.
    fn send(&self, request: QueuedRequest) {
        let queue = if is_renewal_thread() {
            &self.urgent
        } else {
            &self.ordinary
        };
        let _ = queue.send(request);
    }
}

async fn run(
    handle: Handle,
    driver: impl Future<Output = ()>,
    mut queue: mpsc::UnboundedReceiver<QueuedRequest>,
    mut urgent: mpsc::UnboundedReceiver<QueuedRequest>,
    backlog_moved_at: Arc<Mutex<Timestamp>>,
) {
    let mut driver = pin!(driver);
    let mut in_flight = InFlightBatches {
        handle,
        batches: VecDeque::new(),
        window: Window::new(),
    };
    let driver_waker = Arc::new(DriverWaker::default());
    let waker = Waker::from(Arc::clone(&driver_waker));
    let (mut requests, mut last_write) = (vec![], 0);
    loop {
        let (before, now) = (requests.len(), Clock::Boot.now());
        in_flight.window.advance(now);
        while let Poll::Ready(1..) = poll!(pin!(urgent.recv_many(&mut requests, usize::MAX))) {}
        let is_full = loop {
            let room = in_flight.window.room().saturating_sub(requests.len());
            let Poll::Ready(1..) = poll!(pin!(queue.recv_many(&mut requests, room))) else {
                break room == 0;
            };
        };
        let has_other_callers = last_write > 1 || !in_flight.batches.is_empty();
        if has_other_callers && (before + 1..MAX_BATCH).contains(&requests.len()) {
            // Resumes at the next submission, or after the other ready tasks have run.
            yield_now().await;
            continue;
        }
        if !requests.is_empty() {
            last_write = requests.len();
            let write = in_flight.window.write(last_write, now);
            driver_waker.muted(|| in_flight.send_all(requests.drain(..), write));
        }
        let poll_driver = |task: &mut Context<'_>| {
            driver_waker.task.register(task.waker());
            Poll::Ready(driver.as_mut().poll(&mut Context::from_waker(&waker)))
        };
        let is_closed = poll_fn(poll_driver).await.is_ready();
        if in_flight.deliver_replies(now) && is_full {
            *backlog_moved_at.lock() = now;
        }
        if is_closed {
            return;
        }
        // A queue that was not read to its end will not wake this task, but the driver will.
        if !is_full || in_flight.window.room() == 0 {
            pending!();
        }
    }
}

/// Wakes the task for the driver, except while the task itself hands it a batch.
///
/// Tokio treats a task that wakes itself as yielding, and unparks another worker thread to run it.
/// That would add a thread switch to every request of a lone caller.
#[derive(Default)]
struct DriverWaker {
    task: AtomicWaker,
    is_muted: AtomicBool,
}

impl DriverWaker {
    /// Ignores wake-ups during `send`. The caller must poll the driver afterwards.
    fn muted(&self, send: impl FnOnce()) {
        self.is_muted.store(true, Ordering::SeqCst);
        send();
        self.is_muted.store(false, Ordering::SeqCst);
    }
}

impl Wake for DriverWaker {
    fn wake(self: Arc<Self>) {
        if !self.is_muted.load(Ordering::SeqCst) {
            self.task.wake();
        }
    }
}

/// The batches that the driver has been given, oldest first.
///
/// They need no waker: only the driver completes them, and the task polls them after it.
struct InFlightBatches {
    handle: Handle,
    /// Each with its number of requests.
    batches: VecDeque<(BoxFuture<'static, ()>, usize, Write)>,
    window: Window,
}

impl InFlightBatches {
    fn send_all(&mut self, requests: impl Iterator<Item = QueuedRequest>, write: Write) {
        let mut commands = vec![];
        for request in requests {
            match request {
                QueuedRequest::Commands(_, Some(reply)) if !reply.ticket.take() => {}
                QueuedRequest::Pipeline(_, reply) if !reply.ticket.take() => {}
                QueuedRequest::Commands(request, reply) => commands.push((request, reply)),
                QueuedRequest::Pipeline(pipeline, ReplySender { reply, .. }) => {
                    self.send_commands(&mut commands, write);
                    self.send(pipeline, 1, write, |replies| drop(reply.send(replies)));
                }
            }
            if commands.len() == MAX_BATCH {
                self.send_commands(&mut commands, write);
            }
        }
        self.send_commands(&mut commands, write);
    }

    fn send_commands(
        &mut self,
        requests: &mut Vec<(Commands, Option<ReplySender<Value>>)>,
        write: Write,
    ) {
        if requests.is_empty() {
            return;
        }
        let mut pipeline = Pipeline::with_capacity(2 * requests.len());
        let mut senders = Vec::with_capacity(requests.len());
        for (commands, sender) in requests.drain(..) {
            senders.push((sender, matches!(commands, Commands::Two(..))));
            match commands {
                Commands::One(command) => pipeline.add_command(command),
                Commands::Two(first, second) => pipeline.add_command(first).add_command(second),
            };
        }
        self.send(pipeline, senders.len(), write, |replies| {
            let mut replies = replies.map(Vec::into_iter);
            for (sender, has_two) in senders {
                let reply = match &mut replies {
                    Ok(replies) if has_two => Ok(Value::Array(replies.take(2).collect())),
                    Ok(replies) => Ok(replies.next().unwrap_or_default()),
                    Err(error) => Err(error.clone()),
                };
                if let Some(sender) = sender {
                    let _ = sender.reply.send(reply);
                }
            }
        });
    }

    fn send(
        &mut self,
        pipeline: Pipeline,
        requests: usize,
        write: Write,
        deliver: impl FnOnce(RedisResult<Vec<Value>>) + Send + 'static,
    ) {
        let mut handle = self.handle.clone();
        let mut batch = Box::pin(async move {
            deliver(handle.send_pipeline(&pipeline).await);
        });
        // The first poll hands the batch to the driver, whose channel has no limit.
        if !poll_without_waker(&mut batch) {
            self.window.on_sent(requests);
            self.batches.push_back((batch, requests, write));
        }
    }

    /// Returns `true` if there were any.
    fn deliver_replies(&mut self, now: Timestamp) -> bool {
        let before = self.batches.len();
        while let Some((batch, requests, write)) = self.batches.front_mut()
            && poll_without_waker(batch)
        {
            self.window.on_replies(*requests, *write, now);
            self.batches.pop_front();
        }
        self.batches.len() < before
    }
}

/// Polls `batch`, and returns `true` if it has completed.
fn poll_without_waker(batch: &mut (impl Future + Unpin)) -> bool {
    // Tokio's cooperative budget must not postpone a batch, because nothing would wake it.
    let mut context = Context::from_waker(Waker::noop());
    coop::unconstrained(batch)
        .poll_unpin(&mut context)
        .is_ready()
}

#[cfg(test)]
mod tests {
    use redis::aio::MultiplexedConnection;
    use redis::{AsyncConnectionConfig, RedisConnectionInfo};
    use tokio::io::{AsyncReadExt, DuplexStream};

    use super::*;
    use crate::store::redis::io::handle::Dialect;

    /// Polls `task` once, and returns the commands that it wrote.
    async fn written(task: &mut BoxFuture<'_, ()>, server: &mut DuplexStream) -> Vec<String> {
        assert!(poll!(task).is_pending());
        let mut bytes = vec![];
        server.read_buf(&mut bytes).now_or_never();
        let text = String::from_utf8(bytes).unwrap();
        text.lines().skip(2).step_by(3).map(str::to_owned).collect()
    }

    async fn connect() -> (RequestQueue, BoxFuture<'static, ()>, DuplexStream) {
        let (client, server) = tokio::io::duplex(1024);
        let info = RedisConnectionInfo::default().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let connection = MultiplexedConnection::new_with_config(&info, client, config);
        let (handle, driver) = connection.await.unwrap();
        let queue = RequestQueue::new(Handle::new(handle, Dialect::Resp3), driver);
        let mut owner = None;
        (queue.driver).set_owner(&tokio::runtime::Handle::current(), |task| {
            owner = Some(task);
            tokio::spawn(std::future::pending::<()>()).abort_handle()
        });
        (queue, owner.unwrap(), server)
    }

    #[tokio::test]
    async fn a_lone_request_is_written_at_once_and_concurrent_ones_together() {
        let (queue, mut task, mut server) = connect().await;
        let _first = queue.submit(Commands::One(redis::cmd("A")));
        assert_eq!(written(&mut task, &mut server).await, ["A"]);

        let _second = queue.submit(Commands::One(redis::cmd("B")));
        assert_eq!(written(&mut task, &mut server).await, [""; 0]);
        let _third = queue.submit(Commands::One(redis::cmd("C")));
        assert_eq!(written(&mut task, &mut server).await, [""; 0]);
        assert_eq!(written(&mut task, &mut server).await, ["B", "C"]);
    }

    #[tokio::test]
    async fn a_full_batch_is_written_without_yielding() {
        let (queue, mut task, mut server) = connect().await;
        let submit = || queue.submit(Commands::One(redis::cmd("A")));
        let _first = submit();
        written(&mut task, &mut server).await;
        let _batch = [(); MAX_BATCH].map(|()| submit());
        assert!(!written(&mut task, &mut server).await.is_empty());
    }

    #[tokio::test]
    async fn the_task_does_not_wake_itself_when_it_writes() {
        struct Woken(AtomicBool);
        impl Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.store(true, Ordering::SeqCst);
            }
        }
        let (queue, mut task, _server) = connect().await;
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let waker = Waker::from(Arc::clone(&woken));
        let mut is_woken_after_poll = || {
            woken.0.store(false, Ordering::SeqCst);
            let _ = task.poll_unpin(&mut Context::from_waker(&waker));
            woken.0.load(Ordering::SeqCst)
        };
        assert!(!is_woken_after_poll());
        let _reply = queue.submit(Commands::One(redis::cmd("A")));
        assert!(!is_woken_after_poll());
    }

    #[tokio::test]
    async fn a_canceled_request_is_not_written() {
        let (queue, mut task, mut server) = connect().await;
        drop(queue.submit(Commands::One(redis::cmd("A"))));
        let _second = queue.submit(Commands::One(redis::cmd("B")));
        assert_eq!(written(&mut task, &mut server).await, ["B"]);
    }
}
