//! Maintains a held RedLock: counts late grants, and reacquires the lock on servers that lack it.
//!
//! There is one task per runtime, which usually means one in total. It retries the servers whose
//! clients belong to its runtime, so a runtime that shuts down affects no other server.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::SetOnce;

use super::node::{Node, Nodes};
use super::vote::{PendingVote, Vote, VoteState};
use crate::engine::hold::Until;
use crate::engine::hold::lease_set::LeaseSet;
use crate::engine::hold::quorum_loss::QuorumLoss;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::wait::quorum_lock::QuorumRelease;
use crate::error::Answer;
use crate::model::lease::LossReason;
use crate::model::{Backoff, LeaseTerm, Timestamp, Token};
use crate::sync::{Mutex, Runtime};

/// The delay before the first retry. By then most locks have been released, and a client that lost
/// the race for the lock has rolled back its grants.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(20);
/// The delays between further retries, which are also limited to the renewal period.
const RETRY_BACKOFF: Backoff = Backoff::exponential(FIRST_RETRY_DELAY, Duration::from_secs(10), 2);
/// How long a server that joins late has to store the fencing token.
const STORE_TOKEN_TIMEOUT: Duration = Duration::from_secs(1);

/// A server's part in a held lock.
enum QuorumMember {
    Missing,
    /// Only a task on this runtime may poll the vote, which has its timers.
    Pending(PendingVote, Runtime),
    /// The hold starts to count at this time.
    Quarantined(OwnedHold, Timestamp),
    Counted(OwnedHold),
}

impl QuorumMember {
    fn of(vote: Vote, now: Timestamp) -> Self {
        match (vote.hold, vote.answer) {
            (Some(held), Answer::Forgetful(left)) => Self::Quarantined(held, now.after(left)),
            (Some(held), Answer::Given) => Self::Counted(held),
            // This releases any grant from behind a proxy. `retry_missing` retries the server.
            _ => Self::Missing,
        }
    }

    fn held(&self) -> Option<&OwnedHold> {
        match self {
            Self::Quarantined(held, _) | Self::Counted(held) => Some(held),
            Self::Missing | Self::Pending(..) => None,
        }
    }
}

/// A RedLock that a majority has granted. Its owner must end it with [`QuorumHold::take_holds`].
pub(crate) struct QuorumHold {
    pub(super) nodes: Arc<Nodes>,
    leases: Arc<LeaseSet>,
    loss: Arc<QuorumLoss>,
    token: Option<Token>,
    acquired_at: Timestamp,
    /// One member per node, or none once the lock has ended.
    members: Mutex<Vec<QuorumMember>>,
    ended: SetOnce<()>,
}

impl QuorumHold {
    /// Takes over the votes of a successful round, and starts the tasks.
    pub(super) fn start(
        nodes: &Arc<Nodes>,
        states: Vec<VoteState>,
        token: Option<Token>,
    ) -> Arc<Self> {
        let now = nodes.clock.now();
        nodes.lock.rotation.lock().on_acquired();
        let caller = Runtime::current();
        let member = |state| match state {
            VoteState::Pending(vote) => QuorumMember::Pending(vote, caller.clone()),
            VoteState::Voted(vote) => QuorumMember::of(vote, now),
        };
        let members: Vec<_> = states.into_iter().map(member).collect();
        let clients = nodes.all.iter().map(|node| node.runtime());
        let mut runtimes: Vec<_> = clients.collect();
        let mut counted = vec![];
        for member in &members {
            match member {
                QuorumMember::Counted(held) => counted.push(Arc::clone(held.hold())),
                QuorumMember::Pending(..) => runtimes.push(&caller),
                QuorumMember::Missing | QuorumMember::Quarantined(..) => {}
            }
        }
        let loss = QuorumLoss::new(nodes.quorum(), counted.len());
        counted.iter().for_each(|hold| hold.link(&loss));
        let lock = Arc::new(Self {
            nodes: Arc::clone(nodes),
            loss,
            leases: LeaseSet::new(nodes.quorum(), counted),
            token,
            acquired_at: now,
            members: Mutex::new(members),
            ended: SetOnce::new(),
        });
        while let Some(runtime) = runtimes.pop() {
            runtimes.retain(|other| *other != runtime);
            let maintainer = Maintainer {
                lock: Arc::clone(&lock),
                runtime: runtime.clone(),
            };
            runtime.spawn(maintainer.run().boxed());
        }
        lock
    }

    pub(crate) fn leases(&self) -> &Arc<LeaseSet> {
        &self.leases
    }

    pub(crate) fn token(&self) -> Option<Token> {
        self.token
    }

    pub(crate) fn for_each_hold(&self, visit: impl FnMut(&OwnedHold)) {
        let members = self.members.lock();
        members
            .iter()
            .filter_map(QuorumMember::held)
            .for_each(visit);
    }

    /// Stops the tasks, rolls back the pending votes, and returns the holds.
    pub(crate) fn take_holds(&self) -> Vec<OwnedHold> {
        let members = std::mem::take(&mut *self.members.lock());
        if members.is_empty() {
            return vec![];
        }
        let _ = self.ended.set(());
        // This reports an expiry that nothing has noticed yet, before the quarantined holds count.
        self.leases.loss();
        let release = QuorumRelease::begin(&self.nodes.lock, self.nodes.quorum(), self.acquired_at);
        for held in members.iter().filter_map(QuorumMember::held) {
            let _ = held.hold().quorum_release.set(Arc::clone(&release));
        }
        let holds = members.into_iter().filter_map(|member| match member {
            QuorumMember::Quarantined(held, _) => {
                // A release that finds this hold shows that no rival has had this server's vote.
                self.link(&held);
                Some(held)
            }
            QuorumMember::Counted(held) => Some(held),
            QuorumMember::Missing | QuorumMember::Pending(..) => None,
        });
        holds.collect()
    }

    fn link(&self, held: &OwnedHold) {
        self.loss.add();
        held.hold().link(&self.loss);
    }

    /// Counts a hold toward the quorum, or releases it if the quorum is already lost.
    fn count(&self, held: OwnedHold) -> QuorumMember {
        // In the other order, a loss in between could be reported although the set is still valid.
        self.link(&held);
        if self.leases.add(held.hold()) {
            QuorumMember::Counted(held)
        } else {
            held.hold().mark_lost(LossReason::NoMajority);
            QuorumMember::Missing
        }
    }

    fn on_late_vote(&self, node: &Node, vote: Vote) -> QuorumMember {
        let now = self.nodes.clock.now();
        let member = match QuorumMember::of(vote, now) {
            QuorumMember::Counted(held) => self.count(held),
            member => member,
        };
        if let (Some(held), Some(token)) = (member.held(), self.token)
            && held.hold().token().is_none_or(|own| own < token)
        {
            let stored = node.store_token(token, now.after(STORE_TOKEN_TIMEOUT));
            node.engine.shared.reaper.spawn(async {
                let _ = stored.await;
            });
        }
        member
    }

    /// Returns how often to check a complete set of servers: as often as their leases are renewed.
    fn check_interval(&self) -> Duration {
        match self.nodes.term() {
            LeaseTerm::Renewed { ttl, .. } => ttl.period().min(self.leases.remaining()),
            LeaseTerm::Fixed(_) => self.leases.remaining(),
        }
    }
}

/// The task that maintains a lock on one runtime.
struct Maintainer {
    lock: Arc<QuorumHold>,
    runtime: Runtime,
}

impl Maintainer {
    async fn run(self) {
        // The votes come last, so that those which `retry_until_lost` has just added are polled.
        tokio::select! {
            biased;
            _ = self.lock.ended.wait() => return,
            () = self.retry_until_lost() => {}
            () = poll_fn(|context| self.poll_votes(context)) => {}
        }
        drop(self.lock.take_holds());
    }

    /// Applies the votes that have arrived. Never completes.
    fn poll_votes(&self, context: &mut Context<'_>) -> Poll<()> {
        let lock = &self.lock;
        for (member, node) in lock.members.lock().iter_mut().zip(&lock.nodes.all) {
            while let QuorumMember::Pending(pending, runtime) = member
                && *runtime == self.runtime
                && let Poll::Ready(state) = pending.poll_unpin(context)
            {
                match state {
                    VoteState::Pending(retry) => *pending = retry,
                    VoteState::Voted(vote) => *member = lock.on_late_vote(node, vote),
                }
            }
        }
        Poll::Pending
    }

    async fn retry_until_lost(&self) {
        let lock = &self.lock;
        let clock = lock.nodes.clock;
        clock
            .sleep_until(lock.acquired_at.after(FIRST_RETRY_DELAY))
            .await;
        let mut lost = pin!(lock.leases.wait(Until::Ended));
        let mut retries = 0;
        while lock.leases.end_reason().is_none() {
            let (is_incomplete, quarantine_end) = self.retry_missing();
            let mut delay = lock.check_interval();
            if is_incomplete {
                delay = delay.min(RETRY_BACKOFF.delay(retries));
                retries = retries.saturating_add(1);
            } else {
                retries = 0;
            }
            let next_check = clock.now().after(delay).min(quarantine_end);
            if clock.timeout_at(next_check, &mut lost).await.is_some() {
                return;
            }
        }
    }

    /// Ends the quarantines that are over, and sends a request to each server that lacks the lock.
    /// Returns whether any vote is pending, and when the next quarantine ends.
    fn retry_missing(&self) -> (bool, Timestamp) {
        let lock = &self.lock;
        let now = lock.nodes.clock.now();
        let elapsed = now.since(lock.acquired_at);
        let remaining = lock.leases.remaining();
        let mut is_incomplete = false;
        let mut quarantine_end = Timestamp::NEVER;
        for (member, node) in lock.members.lock().iter_mut().zip(&lock.nodes.all) {
            if *node.runtime() != self.runtime {
                continue;
            }
            // The caller's runtime may no longer run, so this task takes over the votes left there.
            let is_foreign =
                matches!(member, QuorumMember::Pending(_, other) if *other != self.runtime);
            if is_foreign || member.held().is_some_and(|held| held.hold().has_ended()) {
                *member = QuorumMember::Missing;
            }
            *member = match std::mem::replace(member, QuorumMember::Missing) {
                QuorumMember::Quarantined(held, end) if end <= now => lock.count(held),
                QuorumMember::Missing => match node.for_late_join(elapsed, remaining) {
                    Some(node) => QuorumMember::Pending(node.vote(), self.runtime.clone()),
                    None => QuorumMember::Missing,
                },
                unchanged => unchanged,
            };
            match member {
                QuorumMember::Pending(..) => is_incomplete = true,
                QuorumMember::Quarantined(_, end) => quarantine_end = quarantine_end.min(*end),
                QuorumMember::Missing | QuorumMember::Counted(_) => {}
            }
        }
        (is_incomplete, quarantine_end)
    }
}
