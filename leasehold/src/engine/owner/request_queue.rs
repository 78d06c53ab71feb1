//! Lets callers send one at a time, in order, without depending on any of them being polled.
//!
//! While the sender waits for its request, the queue owns that future. A caller behind it wakes the
//! sender, and [preempts](crate::engine::stall) it if that has no effect. It drops only the request,
//! because the next sender uses the same hold ID.
//!
//! Invariants:
//!
//! - At most one [`RequestPermit`] is valid, and its request is dropped before the next one becomes so.
//! - A sender is never preempted while it is being polled. The code between two awaits can
//!   therefore rely on its permit, provided that every await is one of [`RequestPermit::run`].

use std::any::Any;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll};

use futures_util::FutureExt;

use crate::engine::context::shared::Shared;
use crate::engine::send::budget::RequestTime;
use crate::engine::stall::{Patience, STALL_TIME, Suspended};
use crate::error::{Error, Result};
use crate::model::{Name, Timestamp};
use crate::sync::Mutex;

/// With more queued callers than this, each checks the sender less often.
const FREQUENT_CHECKERS: usize = 64;

type Ticket = u64;

#[derive(Default)]
pub(in crate::engine) struct RequestQueue(Mutex<State>);

#[derive(Default)]
struct State {
    last_ticket: Ticket,
    /// How many senders have finished without an error.
    successes: u64,
    /// `None` only while nobody is queued.
    sender: Option<(Ticket, Activity)>,
    queued: BTreeMap<Ticket, Waiting>,
}

enum Activity {
    Running,
    Waiting(Waiting),
}

/// A caller that waits for the permit, or for the reply to its request.
struct Waiting {
    caller: Suspended,
    patience: Patience,
    request: Option<Box<dyn Any + Send>>,
}

impl State {
    /// Returns the activity of `ticket` if it is the sender.
    fn activity(&mut self, ticket: Ticket) -> Option<&mut Activity> {
        let (sender, activity) = self.sender.as_mut()?;
        (*sender == ticket).then_some(activity)
    }

    /// Drops the sender's request, and wakes the next caller.
    fn advance(&mut self) {
        self.sender = self.queued.pop_first().map(|(ticket, next)| {
            next.caller.wake();
            (ticket, Activity::Waiting(next))
        });
    }

    /// Preempts the stalled senders before `caller`.
    fn preempt_stalled(&mut self, caller: Ticket, now: Timestamp) {
        while let Some((ticket, Activity::Waiting(sender))) = &mut self.sender
            && *ticket != caller
            && sender.caller.probe(sender.patience, now)
        {
            self.advance();
        }
    }

    /// Returns `true` if the queue waits for its sender to be polled, not for the store.
    fn is_sender_late(&self, now: Timestamp) -> bool {
        let Some((_, Activity::Waiting(sender))) = &self.sender else {
            return false;
        };
        sender.caller.overdue_by(now) >= STALL_TIME
    }

    /// Makes `ticket` the running sender if no other caller is ahead of it.
    fn try_start(&mut self, ticket: Ticket) -> bool {
        debug_assert!(self.sender.is_some() || self.queued.is_empty());
        let is_next = self.sender.is_none() || self.activity(ticket).is_some();
        if is_next {
            self.sender = Some((ticket, Activity::Running));
        }
        is_next
    }
}

impl RequestQueue {
    /// Returns `Err` if the permit is not valid yet.
    fn take_ticket(&self, patience: Patience) -> Result<RequestPermit<'_>, RequestPermit<'_>> {
        let mut state = self.0.lock();
        state.last_ticket += 1;
        let permit = RequestPermit {
            queue: self,
            patience: patience.limited(),
            has_succeeded: false,
            ticket: state.last_ticket,
        };
        if state.try_start(permit.ticket) {
            Ok(permit)
        } else {
            Err(permit)
        }
    }

    /// Waits for the earlier requests for the lock `name`, which may be waiting for a connection.
    ///
    /// Extends `time` while they succeed or wait for the roster, or a caller is polled late. None of these is an outage.
    pub(in crate::engine) async fn permit(
        &self,
        shared: &Shared,
        name: &Name,
        time: &mut RequestTime,
        patience: Patience,
    ) -> Result<RequestPermit<'_>, Interrupted> {
        let permit = match self.take_ticket(patience) {
            Ok(permit) => return Ok(permit),
            Err(permit) => permit,
        };
        let (deadline, fail_fast) = (time.deadline, time.fail_fast);
        let wait = async {
            tokio::select! {
                biased;
                result = permit.wait(shared, name, time) => result,
                error = shared.connect_error(name), if fail_fast => Err(error.into()),
            }
        };
        Box::pin(wait).await?;
        let extension = time.deadline.since(deadline);
        time.admission_deadline = time.admission_deadline.map(|it| it.after(extension));
        Ok(permit)
    }
}

/// Why a sender has no reply.
pub(in crate::engine) enum Interrupted {
    /// It was not polled, and must start again with a new deadline.
    Preempted,
    Failed(Error),
}

impl From<Error> for Interrupted {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The right to send.
pub(in crate::engine) struct RequestPermit<'a> {
    queue: &'a RequestQueue,
    has_succeeded: bool,
    patience: Patience,
    ticket: Ticket,
}

impl RequestPermit<'_> {
    async fn wait(
        &self,
        shared: &Shared,
        name: &Name,
        time: &mut RequestTime,
    ) -> Result<(), Interrupted> {
        let clock = shared.clock;
        let deadline = &mut time.deadline;
        let mut was_queued = false;
        loop {
            // Doing this in every poll would spin if the sender is in the same task.
            let (next_check, successes) = {
                let now = clock.now();
                let mut state = self.queue.0.lock();
                state.preempt_stalled(self.ticket, now);
                let intervals =
                    u32::try_from(state.queued.len() / FREQUENT_CHECKERS + 1).unwrap_or(u32::MAX);
                (
                    now.after(STALL_TIME * intervals).min(*deadline),
                    state.successes,
                )
            };
            let started = poll_fn(|context| {
                let mut state = self.queue.0.lock();
                let has_place = state.queued.contains_key(&self.ticket)
                    || state.activity(self.ticket).is_some();
                if std::mem::replace(&mut was_queued, true) && !has_place {
                    return Poll::Ready(Err(Interrupted::Preempted));
                }
                if state.try_start(self.ticket) {
                    return Poll::Ready(Ok(()));
                }
                let caller = Waiting {
                    caller: Suspended::new(context, Some(next_check)),
                    patience: self.patience,
                    request: None,
                };
                state.queued.insert(self.ticket, caller);
                Poll::Pending
            });
            let result = clock.timeout_at(next_check, started).await;
            let now = clock.now();
            let is_delayed = time.admission_deadline.is_some_and(|it| now < it)
                && shared.is_delayed_by_roster(Some(name), STALL_TIME);
            let state = self.queue.0.lock();
            let is_late = now.since(next_check) >= STALL_TIME;
            if state.successes > successes || is_delayed || is_late || state.is_sender_late(now) {
                let request_time = shared.min_request_time.min(shared.call_timeout);
                *deadline = now.after(request_time).max(*deadline);
            }
            match result {
                Some(result) => return result,
                None if now < *deadline => {}
                None => {
                    let message = "an earlier request by this owner is still waiting for a reply";
                    return Err(Error::unavailable(message).into());
                }
            }
        }
    }

    /// Gives up the permit after the work has succeeded.
    pub(in crate::engine) fn finish(mut self) {
        self.has_succeeded = true;
    }

    /// Awaits `request`. After an error, the permit is no longer valid.
    pub(in crate::engine) async fn run<F>(&mut self, request: F) -> Result<F::Output, Interrupted>
    where
        F: Future + Unpin + Send + 'static,
    {
        let mut first = Some(Box::new(request));
        poll_fn(|context| {
            let Some(mut request) = first.take().or_else(|| self.resume()?.downcast().ok()) else {
                return Poll::Ready(Err(Interrupted::Preempted));
            };
            let output = request.poll_unpin(context);
            if output.is_pending() {
                self.suspend(context, request);
            }
            output.map(Ok)
        })
        .await
    }

    fn suspend(&self, context: &Context<'_>, request: Box<dyn Any + Send>) {
        let mut state = self.queue.0.lock();
        debug_assert!(matches!(
            state.activity(self.ticket),
            Some(Activity::Running)
        ));
        let sender = Waiting {
            caller: Suspended::new(context, None),
            patience: self.patience,
            request: Some(request),
        };
        state.sender = Some((self.ticket, Activity::Waiting(sender)));
    }

    /// Returns the request, unless the sender was preempted.
    fn resume(&self) -> Option<Box<dyn Any + Send>> {
        let mut state = self.queue.0.lock();
        match std::mem::replace(state.activity(self.ticket)?, Activity::Running) {
            Activity::Waiting(sender) => sender.request,
            Activity::Running => unreachable!("a future is polled by one thread at a time"),
        }
    }
}

impl Drop for RequestPermit<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.0.lock();
        state.queued.remove(&self.ticket);
        state.successes += u64::from(self.has_succeeded);
        if state.activity(self.ticket).is_some() {
            state.advance();
        }
    }
}
