//! What the machine and its driver tell each other. A `usize` is the index of a server.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::context::suspension::StoppedTime;
use crate::error::{Answer, Error, Result};
use crate::model::{Backoff, Timestamp, Token};

pub(crate) struct Settings {
    pub(crate) servers: usize,
    /// How long a round waits for the votes.
    pub(crate) node_timeout: Duration,
    pub(crate) polling: Polling,
    pub(crate) stopped_time: Arc<StoppedTime>,
}

/// When a waiter reads the lock without an event.
pub(crate) enum Polling {
    AtExpiry,
    /// Also with these delays, because the holder may not publish its release.
    Also(Backoff),
    /// The waiter receives no notifications, and votes with these delays instead of reading.
    Only(Backoff),
}

#[derive(Debug)]
pub(crate) enum Event {
    /// A grant of a fenced lock has the token that its server has issued.
    Voted(usize, Answer, Option<Token>),
    /// The server was busy, possibly with a hold that this client is releasing. Another vote follows.
    BehindOwnRelease(usize),
    GrantEnded(usize),
    Stored(usize, Result<Token>),
    /// Too few grants of [`Action::Accept`] are still valid.
    Expired,
    Link(usize, Link),
    /// The result of [`Action::Read`], within the per-node timeout.
    Read(usize, Found),
    /// The server has published a release or a rollback of another client.
    Notified(usize),
    /// The lock may have changed. This also accompanies every notification.
    Changed,
    PollDue,
    /// A majority has confirmed a release of this client.
    OwnRelease,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Link {
    Connected,
    Connecting,
    /// The latest attempt to connect has failed.
    Down,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Found {
    Free,
    /// With the holder's TTL, if it has one.
    Busy(Option<Duration>),
    Failed,
}

#[derive(Debug)]
pub(crate) enum Action {
    /// Undo the server's previous vote now, and request a new one after this delay.
    Vote(usize, Duration),
    /// Make the pending vote fail once connecting has failed.
    FailFast(usize),
    /// Count a vote as timed out in the metrics.
    CountSilent(usize),
    Store(usize, Token),
    /// Undo all votes.
    RollBack,
    /// Subscribe at every server, unless the call has done so or only polls.
    Listen,
    Read(usize),
    CancelReads,
    /// Tell the local queue that requests from this time have found the lock busy.
    ShareBusy(Timestamp),
    /// Tell the local queue whether too few servers are reachable.
    ShareOutage(Option<Box<Error>>),
    /// Return the guard if a quorum of these servers' grants is valid.
    Accept(Vec<usize>, Option<Token>),
    /// Undo all votes, and report a busy lock.
    GiveUp,
    /// Undo all votes, and return the error.
    Fail(Box<Error>),
}
