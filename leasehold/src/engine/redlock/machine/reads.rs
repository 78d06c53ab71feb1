//! The reads with which a waiter checks the lock. Unlike votes, they take no server from a holder
//! or a rival, and publish nothing.
//!
//! A server has at most one read in flight, and a newer read does not cancel it. A slow server
//! therefore counts however often the waiter polls.

use std::time::Duration;

use super::protocol::{Action, Found, Polling};
use super::{Call, LastVote, Step};
use crate::engine::wait::subscriptions::TTL_RESOLUTION;
use crate::model::quorum::nth_largest;
use crate::model::{Timestamp, majority};

/// How long a server that has refused a vote does not count as free. Only a vote shows its recovery.
const REFUSAL_TTL: Duration = Duration::from_secs(1);

/// The reads since the last release or round.
pub(super) struct Reads {
    next_at: Timestamp,
    count: u32,
    requests: Vec<Request>,
    replies: Vec<Option<Reply>>,
}

#[derive(Clone, Copy)]
enum Request {
    Idle,
    Sent(Timestamp),
    /// Another read has become due since this one was sent.
    Outdated(Timestamp),
}

#[derive(Clone, Copy)]
struct Reply {
    found: Found,
    sent_at: Timestamp,
    round_trip: Duration,
}

pub(super) enum Verdict {
    Open,
    /// A majority was free, and has replied within this time.
    Free(Duration),
    /// A majority has replied to requests from this time or later, and no majority can be free.
    Busy(Timestamp),
    /// No majority can reply.
    Failed,
}

impl Reads {
    pub(super) fn new(servers: usize, first_at: Timestamp) -> Self {
        Self {
            next_at: first_at,
            count: 0,
            requests: vec![Request::Idle; servers],
            replies: vec![None; servers],
        }
    }

    pub(super) fn next_timeout(&self) -> Timestamp {
        self.next_at
    }

    /// Makes a read start by `time`, or at the end of the pause.
    pub(super) fn schedule(&mut self, time: Timestamp) {
        self.next_at = self.next_at.min(time);
    }

    pub(super) fn send_if_due(&mut self, polling: &Polling, step: &mut Step<'_>) {
        self.next_at = self.next_at.max(step.rotation.pause_end());
        if step.now < self.next_at {
            return;
        }
        self.count = self.count.saturating_add(1);
        self.next_at = match polling {
            Polling::AtExpiry => Timestamp::NEVER,
            Polling::Also(backoff) | Polling::Only(backoff) => step
                .now
                .after(backoff.delay(self.count).max(TTL_RESOLUTION)),
        };
        for server in 0..self.requests.len() {
            self.send(server, step);
        }
    }

    fn send(&mut self, server: usize, step: &mut Step<'_>) {
        self.requests[server] = match self.requests[server] {
            Request::Sent(at) | Request::Outdated(at) => Request::Outdated(at),
            Request::Idle => {
                step.actions.push(Action::Read(server));
                Request::Sent(step.now)
            }
        };
    }

    pub(super) fn on_reply(
        &mut self,
        server: usize,
        found: Found,
        call: &Call,
        step: &mut Step<'_>,
    ) {
        let sent_at = match std::mem::replace(&mut self.requests[server], Request::Idle) {
            Request::Idle => return,
            Request::Sent(at) => at,
            Request::Outdated(at) => {
                self.send(server, step);
                at
            }
        };
        if let Found::Busy(Some(ttl)) = found {
            self.schedule(step.now.after(ttl + TTL_RESOLUTION));
        }
        let cannot_grant = found == Found::Free
            && matches!(call.servers[server].last_vote, LastVote::Refused(at) if step.now.since(at) < REFUSAL_TTL);
        self.replies[server] = Some(Reply {
            found: if cannot_grant { Found::Failed } else { found },
            sent_at,
            round_trip: step.now.since(sent_at),
        });
    }

    pub(super) fn verdict(&self) -> Verdict {
        let quorum = majority(self.replies.len());
        let replies = self.replies.iter().flatten();
        let missing = self.replies.len() - replies.clone().count();
        let definite = replies.clone().filter(|reply| reply.found != Found::Failed);
        let free = definite.clone().filter(|reply| reply.found == Found::Free);
        let mut round_trips: Vec<_> = free.map(|reply| reply.round_trip).collect();
        round_trips.sort();
        if let Some(round_trip) = round_trips.get(quorum - 1) {
            return Verdict::Free(*round_trip);
        }
        if definite.clone().count() + missing < quorum {
            return Verdict::Failed;
        }
        let others = replies.filter(|reply| reply.found != Found::Free);
        let blocking = self.replies.len() - quorum + 1;
        let blocked_at = nth_largest(blocking, others.map(|reply| reply.sent_at));
        let replied_at = nth_largest(quorum, definite.map(|reply| reply.sent_at));
        blocked_at
            .min(replied_at)
            .map_or(Verdict::Open, Verdict::Busy)
    }
}
