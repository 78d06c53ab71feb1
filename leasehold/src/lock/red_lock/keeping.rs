//! Maintains the quorum of a held `RedLock` by counting late grants and retrying the servers that
//! do not have the lock.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;

use super::asking::Questions;
use super::node::{Node, Reply};
use super::taking::{Taken, raise};
use crate::engine::bond::Kept;
use crate::engine::later::Late;
use crate::engine::several::background;
use crate::engine::{Held, Hold, Quorum};
use crate::error::Answer;
use crate::model::{LeaseTerm, Timestamp, Token, majority};
use crate::planted::{Fault, planted};
use crate::store::{Boxed, Clock};

/// How soon a server is asked again that does not have the lock. Who loses a race for it on a few
/// servers gives it back there within some round trips.
const SOON: Duration = Duration::from_millis(20);
/// How long a server has to hear of a fencing token.
const HEARD: Duration = Duration::from_secs(1);

/// A RedLock that is held. A task keeps it up, but for the first moments: most locks are given back
/// before there is anything to do.
///
/// Each runtime of the members gets such a task. One holds the [`Refill`]; the others stand by to
/// take it over if that task's runtime shuts down.
pub(super) struct Keeping {
    nodes: Arc<[Arc<Node>]>,
    pub(super) clock: Clock,
    pub(super) quorum: Arc<Quorum>,
    pub(super) token: Option<Token>,
    taken: Timestamp,
    kept: Kept<Parts>,
    over: Notify,
    /// Notified when a task drops the [`Refill`].
    vacant: Notify,
}

/// The exclusive right to refill the quorum. Dropping it passes the work to a standby task.
struct Refill {
    keeping: Arc<Keeping>,
    open: Open,
}

/// What is given back at the end.
struct Parts {
    /// The holds with the numbers of their servers.
    holds: Vec<(usize, Held)>,
    /// What the task works with. `None` while a [`Refill`] has it.
    open: Option<Open>,
}

/// Servers that do not count yet.
struct Open {
    /// Who has not answered.
    asked: Questions,
    /// Holds that count from then on: until then their servers may have forgotten another one.
    doubtful: Vec<(Timestamp, Arc<Hold>)>,
}

impl Keeping {
    /// Keeps up what was taken, until it is [ended](Self::end) or too few are left.
    pub(super) fn start(nodes: Arc<[Arc<Node>]>, clock: Clock, taken: Taken) -> Arc<Self> {
        let (now, size) = (clock.now(), nodes.len());
        let mut counted = Vec::with_capacity(size);
        let mut holds = Vec::with_capacity(size);
        let mut open = Open {
            asked: taken.asked,
            doubtful: vec![],
        };
        for reply in taken.replies {
            let counts = reply.counts();
            if let Some(held) = reply.held {
                match counts {
                    true => counted.push(Arc::clone(held.hold())),
                    false => open.doubt(&reply.answer, held.hold(), now),
                }
                holds.push((reply.number, held));
            }
        }
        let needs_task = open.asked.need_task();
        let open = Some(open);
        let keeping = Arc::new(Self {
            nodes,
            clock,
            quorum: Arc::new(Quorum::of(majority(size), counted)),
            token: taken.token,
            taken: now,
            kept: Kept::new(Parts { holds, open }),
            over: Notify::new(),
            vacant: Notify::new(),
        });
        if needs_task {
            // Pending requests have timers on the caller's runtime, so they are polled there.
            background(
                keeping
                    .claim_refill()
                    .map(Refill::run)
                    .into_iter()
                    .collect(),
            );
        } else {
            keeping.take_in();
        }
        for (index, node) in keeping.nodes.iter().enumerate() {
            let mut earlier = keeping.nodes[..index].iter();
            if !earlier.any(|other| other.later().shares_runtime_with(node.later())) {
                let late = Arc::downgrade(&keeping);
                node.later().put_off(late as Weak<dyn Late>);
            }
        }
        keeping
    }

    /// How many servers there are.
    pub(super) fn size(&self) -> usize {
        self.nodes.len()
    }

    /// The holds, from now on the caller's. Empty once they were given back or lost.
    pub(super) fn end(&self) -> Vec<Held> {
        let parts = self.kept.with(Option::take);
        self.over.notify_waiters();
        let holds = parts.into_iter().flat_map(|parts| parts.holds);
        holds.map(|(_, held)| held).collect()
    }

    /// Looks at the holds.
    pub(super) fn look<T>(&self, read: impl Fn(&Held) -> T) -> Vec<T> {
        self.kept.with(|parts| {
            let holds = parts.iter().flat_map(|parts| &parts.holds);
            holds.map(|(_, held)| read(held)).collect()
        })
    }

    /// Counts those whose errands have answered in the meantime, and each that does until the task
    /// begins.
    fn take_in(self: &Arc<Self>) {
        let waker = Waker::from(Arc::clone(self));
        self.kept.with(|parts| {
            let Some(Parts {
                holds,
                open: Some(open),
            }) = parts
            else {
                return;
            };
            while let Some(reply) = open.asked.ready(&waker) {
                holds.extend(self.join(open, reply));
            }
        });
    }

    fn claim_refill(self: &Arc<Self>) -> Option<Refill> {
        let open = self.kept.with(|parts| parts.as_mut()?.open.take())?;
        let keeping = Arc::clone(self);
        Some(Refill { keeping, open })
    }

    /// Returns once the lock has been released or lost.
    async fn ended(&self) {
        // Created before the check, so that no notification is missed.
        let over = self.over.notified();
        if self.kept.with(|parts| parts.is_some()) {
            over.await;
        }
    }

    /// Refills the quorum as soon as no other task does.
    async fn keep_up(self: Arc<Self>) {
        loop {
            let vacant = self.vacant.notified();
            if let Some(refill) = self.claim_refill() {
                return refill.run().await;
            }
            tokio::select! {
                biased;
                () = self.ended() => return,
                () = vacant => {}
            }
        }
    }

    /// Has all servers join that do not have the lock. Returns when too few have it.
    async fn fill(&self, open: &mut Open) {
        let (mut pause, mut look) = (SOON, self.clock.now());
        let mut ended = pin!(self.quorum.ended());
        loop {
            tokio::select! {
                biased;
                () = &mut ended => return,
                Some(reply) = open.asked.next() => self.kept.with(|parts| match parts {
                    Some(parts) => parts.holds.extend(self.join(open, reply)),
                    // It was given back in the meantime.
                    None => drop(reply),
                }),
                () = self.clock.sleep_until(look) => {
                    self.believe(open);
                    let period = self.period();
                    let next = match self.ask_again(open) {
                        true => pause.min(period),
                        false => period,
                    };
                    pause = if next < period { pause * 2 } else { SOON };
                    let doubts = open.doubtful.iter().map(|(end, _)| *end);
                    let next = self.clock.now().after(next);
                    look = doubts.fold(next, Timestamp::min);
                }
            }
        }
    }

    /// As often as leases are renewed, and at the end of one that is not.
    fn period(&self) -> Duration {
        let left = self.quorum.remaining();
        match self.nodes.first().map(|node| node.term()) {
            Some(LeaseTerm::Renewed { ttl, .. }) => ttl.period().min(left),
            Some(LeaseTerm::Fixed(_)) | None => left,
        }
    }

    /// Counts a hold that came late, and returns it with its number. It is given back if it comes
    /// too late.
    fn join(&self, open: &mut Open, reply: Reply) -> Option<(usize, Held)> {
        let counts = reply.counts();
        let held = reply.held?;
        match counts {
            true if !self.quorum.join(held.hold()) => return None,
            true => {}
            false => open.doubt(&reply.answer, held.hold(), self.clock.now()),
        }
        if let Some(token) = self.token.filter(|token| held.hold().token < Some(*token)) {
            let until = self.clock.now().after(HEARD);
            background(FuturesUnordered::from_iter([raise(&held, token, until)]));
        }
        Some((reply.number, held))
    }

    /// Counts those from now on whose servers can have forgotten nobody any more.
    fn believe(&self, open: &mut Open) {
        let now = self.clock.now();
        open.doubtful.retain(|(end, hold)| {
            if now >= *end {
                self.quorum.join(hold);
            }
            now < *end && hold.over().is_none()
        });
    }

    /// Asks the servers that do not have the lock, or no longer. Whether there are any.
    fn ask_again(&self, open: &mut Open) -> bool {
        let mut there: Vec<_> = open.asked.numbers().collect();
        let is_kept = self.kept.with(|parts| {
            let Some(Parts { holds, .. }) = parts else {
                return false;
            };
            holds.retain(|(_, held)| held.hold().over().is_none());
            there.extend(holds.iter().map(|(number, _)| *number));
            true
        });
        if !is_kept {
            return false;
        }
        let (spent, left) = (self.clock.now().since(self.taken), self.quorum.remaining());
        for (number, node) in self.nodes.iter().enumerate() {
            if !there.contains(&number)
                && let Some(node) = node.again(spent, left)
            {
                open.asked.ask(&node);
            }
        }
        open.asked.numbers().next().is_some()
    }
}

impl Refill {
    async fn run(mut self) {
        tokio::select! {
            biased;
            () = self.keeping.ended() => return,
            () = self.keeping.fill(&mut self.open) => {}
        }
        if !planted(Fault::RestStays) {
            drop(self.keeping.end());
        }
    }
}

impl Drop for Refill {
    fn drop(&mut self) {
        self.keeping.kept.with(|parts| {
            if let Some(parts) = parts {
                // Pending requests cannot move to another runtime. The next task sends new ones.
                parts.open = Some(Open {
                    asked: Questions::new(self.keeping.size()),
                    doubtful: std::mem::take(&mut self.open.doubtful),
                });
            }
        });
        self.keeping.vacant.notify_waiters();
    }
}

impl Open {
    fn doubt(&mut self, answer: &Answer, hold: &Arc<Hold>, now: Timestamp) {
        if let Answer::Forgetful(doubt) = answer {
            self.doubtful.push((now.after(*doubt), Arc::clone(hold)));
        }
    }
}

/// Woken by an answer that comes before there is a task.
impl Wake for Keeping {
    fn wake(self: Arc<Self>) {
        self.take_in();
    }
}

impl Late for Keeping {
    fn run(self: Arc<Self>) -> Boxed<'static, ()> {
        Box::pin(self.keep_up())
    }
}
