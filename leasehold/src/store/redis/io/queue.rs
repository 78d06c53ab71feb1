//! Passes requests from the callers to a connection's task, and replies back.
//!
//! The buffers and slots are reused, so a request allocates nothing here.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use bytes::{Buf, BytesMut};
use slab::Slab;
use smallvec::SmallVec;
use tokio::runtime;
use tokio::task::yield_now;

use super::merge::MergeKey;
use super::tick::Tick;
use crate::model::Timestamp;
use crate::store::redis::resp::{Commands, Value};
use crate::sync::{Mutex, MutexGuard};

/// After a backlog of more requests than this, an idle queue frees its memory.
const MAX_IDLE_SLOTS: usize = 1024;

/// Requests of one priority are written in order, and before those of any lower one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Priority {
    /// Written even if the limit of requests in flight is reached.
    Urgent,
    High,
    Normal,
}

/// The error is the reason why the connection has ended.
pub(crate) type IoResult<T> = Result<T, Arc<io::Error>>;

/// The reply to one request.
#[derive(Default)]
pub(crate) struct Reply {
    /// One for each command.
    pub(crate) values: SmallVec<[Value; 2]>,
    /// The value comes from a merged script.
    pub(crate) is_merged: bool,
}

impl Reply {
    pub(crate) fn into_last(mut self) -> Value {
        self.values.pop().unwrap_or_default()
    }
}

/// Identifies the slot of a request whose reply a caller waits for.
pub(super) type Ticket = usize;

#[derive(Clone, Copy)]
pub(super) struct Request {
    /// Without one, the request cannot be canceled, and its reply is discarded.
    pub(super) ticket: Option<Ticket>,
    pub(super) bytes: usize,
    pub(super) commands: usize,
    pub(super) merge: Option<MergeKey>,
}

/// Requests, and their encoded commands in the same order.
#[derive(Default)]
pub(super) struct Requests {
    pub(super) list: VecDeque<Request>,
    pub(super) bytes: BytesMut,
}

#[derive(Default)]
pub(super) struct Queue(Mutex<State>);

#[derive(Default)]
struct State {
    /// By priority.
    lanes: [Requests; 3],
    slots: Slab<Slot>,
    task: Option<Waker>,
    ticks: Vec<(runtime::Id, Arc<Tick>)>,
    backlog_moved_at: Option<Timestamp>,
    closed: Option<Arc<io::Error>>,
}

enum Slot {
    Waiting(Waiting),
    Replied(Reply),
    /// The caller is gone, so the task frees the slot.
    Abandoned,
}

#[derive(Default)]
struct Waiting {
    caller: Option<Waker>,
    needs_flush: bool,
    is_written: bool,
    has_ticked: bool,
}

/// Wakes the task when it is dropped, unless every request is written.
struct Flush(Arc<Queue>);

impl Flush {
    /// Makes the runtime drop this after its other ready tasks have run, without another poll.
    fn schedule(self) {
        let waker = Waker::from(Arc::new(self));
        let _ = pin!(yield_now()).poll(&mut Context::from_waker(&waker));
    }
}

impl Wake for Flush {
    fn wake(self: Arc<Self>) {
        drop(self);
    }
}

impl Drop for Flush {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        let is_queued = state.lanes.iter().any(|lane| !lane.list.is_empty());
        let task = state.task.take_if(|_| is_queued);
        drop(state);
        task.into_iter().for_each(Waker::wake);
    }
}

/// The callers' side.
impl Queue {
    /// Adds a request, and wakes `Task::serve`. Returns a ticket if it `is_awaited`.
    ///
    /// A hand-off leaves the waking to its acquire, so that the two are written together. In case
    /// none follows, the first poll of its reply schedules a [`Flush`].
    pub(super) fn push(
        &self,
        commands: &Commands,
        priority: Priority,
        merge: Option<MergeKey>,
        is_awaited: bool,
    ) -> Option<Ticket> {
        let mut state = self.0.lock();
        let needs_flush = merge.is_some_and(MergeKey::is_hand_off);
        let slot = || match commands.count() {
            0 => Slot::Replied(Reply::default()),
            _ => Slot::Waiting(Waiting {
                needs_flush,
                ..Waiting::default()
            }),
        };
        let ticket = is_awaited.then(|| state.slots.insert(slot()));
        if commands.count() > 0 && state.closed.is_none() {
            let lane = &mut state.lanes[priority as usize];
            lane.bytes.extend_from_slice(commands.as_bytes());
            lane.list.push_back(Request {
                ticket,
                bytes: commands.as_bytes().len(),
                commands: commands.count(),
                merge,
            });
            let task = state.task.take_if(|_| !needs_flush);
            drop(state);
            task.into_iter().for_each(Waker::wake);
        }
        ticket
    }

    /// Waits for a reply, which uses up the ticket. With `until_tick`, returns `None` at a tick.
    pub(super) fn poll_reply(
        self: &Arc<Self>,
        ticket: Ticket,
        context: &Context<'_>,
        until_tick: bool,
    ) -> Poll<IoResult<Option<Reply>>> {
        let mut guard = self.0.lock();
        let state = &mut *guard;
        let Slot::Waiting(waiting) = &mut state.slots[ticket] else {
            let Slot::Replied(reply) = state.free(ticket) else {
                unreachable!("an abandoned request has no caller");
            };
            return Poll::Ready(Ok(Some(reply)));
        };
        if let Some(cause) = &state.closed {
            return Poll::Ready(Err(Arc::clone(cause)));
        }
        register(&mut waiting.caller, context);
        if until_tick && waiting.has_ticked {
            return Poll::Ready(Ok(None));
        }
        let needs_flush = std::mem::take(&mut waiting.needs_flush);
        if until_tick {
            self.expect_tick(guard);
        } else {
            drop(guard);
        }
        if needs_flush {
            Flush(Arc::clone(self)).schedule();
        }
        Poll::Pending
    }

    /// Gives up on a reply. Returns `true` if the request will never be written.
    pub(super) fn cancel(&self, ticket: Ticket) -> bool {
        let mut state = self.0.lock();
        match std::mem::replace(&mut state.slots[ticket], Slot::Abandoned) {
            Slot::Waiting(waiting) => !waiting.is_written,
            Slot::Replied(_) | Slot::Abandoned => {
                state.free(ticket);
                false
            }
        }
    }

    pub(super) fn backlog_moved_at(&self) -> Option<Timestamp> {
        self.0.lock().backlog_moved_at
    }

    /// Starts a tick on the current runtime unless it has one.
    fn expect_tick(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let current = runtime::Handle::current().id();
        if state.ticks.iter().any(|(runtime, _)| *runtime == current) {
            return;
        }
        let (queue, tick) = (Arc::downgrade(self), Arc::<Tick>::default());
        state.ticks.push((current, Arc::clone(&tick)));
        drop(state);
        tick.start(move || {
            if let Some(queue) = queue.upgrade() {
                let mut state = queue.0.lock();
                state.ticks.retain(|(runtime, _)| *runtime != current);
                wake_callers(state);
                // A blocked thread runs no deferred flush.
                drop(Flush(queue));
            }
        });
    }
}

/// The task's side.
impl Queue {
    /// Returns how many requests [`Queue::take`] can find. The next request wakes the task.
    pub(super) fn ready(&self, room: usize, context: &Context<'_>) -> usize {
        let mut state = self.0.lock();
        register(&mut state.task, context);
        let [urgent, others @ ..] = state.lanes.each_ref().map(|lane| lane.list.len());
        urgent + room.min(others.iter().sum())
    }

    /// Moves the urgent requests to `batch`, and then others until it has `room` of them. They can
    /// no longer be canceled.
    pub(super) fn take(&self, room: usize, batch: &mut Requests) {
        let state = &mut *self.0.lock();
        for (priority, lane) in state.lanes.iter_mut().enumerate() {
            while (priority == Priority::Urgent as usize || batch.list.len() < room)
                && let Some(request) = lane.list.pop_front()
            {
                let start = |ticket| start_writing(&mut state.slots, ticket);
                if request.ticket.is_none_or(start) {
                    batch.list.push_back(request);
                    batch.bytes.extend_from_slice(&lane.bytes[..request.bytes]);
                }
                lane.bytes.advance(request.bytes);
            }
        }
    }

    /// Stores replies, and adds the callers to wake to `callers`.
    pub(super) fn deliver(
        &self,
        replies: impl Iterator<Item = (Ticket, Reply)>,
        backlog_moved_at: Option<Timestamp>,
        callers: &mut Vec<Waker>,
    ) {
        let mut state = self.0.lock();
        state.backlog_moved_at = backlog_moved_at.or(state.backlog_moved_at);
        for (ticket, reply) in replies {
            match std::mem::replace(&mut state.slots[ticket], Slot::Replied(reply)) {
                Slot::Waiting(waiting) => callers.extend(waiting.caller),
                Slot::Replied(_) | Slot::Abandoned => drop(state.free(ticket)),
            }
        }
    }

    /// Fails the requests that have no reply yet, and all later ones. The first cause is kept.
    pub(super) fn close(&self, cause: io::Error) {
        let mut state = self.0.lock();
        state.closed.get_or_insert_with(|| Arc::new(cause));
        state.lanes = Default::default();
        wake_callers(state);
    }
}

impl State {
    fn free(&mut self, ticket: Ticket) -> Slot {
        let slot = self.slots.remove(ticket);
        let is_idle = self.slots.is_empty() && self.lanes.iter().all(|lane| lane.list.is_empty());
        if is_idle && self.slots.capacity() > MAX_IDLE_SLOTS {
            self.slots = Slab::new();
            self.lanes = Default::default();
        }
        slot
    }
}

/// Marks a request as written. Frees its slot and returns `false` if it was canceled.
fn start_writing(slots: &mut Slab<Slot>, ticket: Ticket) -> bool {
    if let Slot::Waiting(waiting) = &mut slots[ticket] {
        waiting.is_written = true;
        return true;
    }
    slots.remove(ticket);
    false
}

fn wake_callers(mut state: MutexGuard<'_, State>) {
    let mut callers = vec![];
    for (_, slot) in &mut state.slots {
        if let Slot::Waiting(waiting) = slot {
            waiting.has_ticked = true;
            callers.extend(waiting.caller.take());
        }
    }
    drop(state);
    callers.into_iter().for_each(Waker::wake);
}

fn register(slot: &mut Option<Waker>, context: &Context<'_>) {
    match slot {
        Some(waker) => waker.clone_from(context.waker()),
        None => *slot = Some(context.waker().clone()),
    }
}
