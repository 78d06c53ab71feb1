//! The state of one lease: held, uncertain or lost.

use std::fmt;
use std::time::Duration;

use super::{Timestamp, Ttl};
use crate::error::{Error, Loss};

/// The state of a lock's lease, as known to the client that acquired it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LeaseState {
    /// The store's latest reply confirmed the lock, and the lease has not expired.
    Held,
    /// The lease has not expired, but the client cannot currently confirm that it holds the lock.
    ///
    /// A reply is missing, a renewal is overdue, or the client has reconnected since the last
    /// confirmation.
    Uncertain,
    /// The lease expired, or the store reported that the lock is no longer held. This is final.
    #[doc(alias = "expired")]
    Lost,
    /// This client released the lock.
    Released,
}

impl LeaseState {
    /// Returns `"held"`, `"uncertain"`, `"lost"` or `"released"`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Uncertain => "uncertain",
            Self::Lost => "lost",
            Self::Released => "released",
        }
    }
}

impl fmt::Display for LeaseState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether a lease is renewed, and how long it lasts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum LeaseTerm {
    /// Expires after the TTL.
    Fixed(Ttl),
    /// Is renewed every third of the TTL, for at most `max_hold`.
    Renewed {
        ttl: Ttl,
        max_hold: Option<Duration>,
    },
}

impl LeaseTerm {
    /// Combines the terms of two reentrant acquisitions, so that neither is cut short.
    fn merge(self, other: Self) -> Self {
        match (self, other) {
            (Self::Fixed(a), Self::Fixed(b)) => Self::Fixed(a.max(b)),
            (renewed @ Self::Renewed { .. }, Self::Fixed(_))
            | (Self::Fixed(_), renewed @ Self::Renewed { .. }) => renewed,
            (Self::Renewed { ttl: a, max_hold }, Self::Renewed { ttl: b, .. }) => {
                let ttl = a.max(b);
                Self::Renewed { ttl, max_hold }
            }
        }
    }

    pub(crate) const fn ttl(self) -> Ttl {
        match self {
            Self::Fixed(ttl) | Self::Renewed { ttl, .. } => ttl,
        }
    }
}

/// Why a hold was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LossReason {
    FixedLeaseEnded,
    MaxHoldReached,
    /// The lease expired although the client should have renewed it.
    NotRenewed,
    /// A caller's request found that the store no longer has the hold.
    NotInStore,
    /// The watchdog found that the store no longer has the hold.
    MissingAtRenewal,
    /// Too few servers of a RedLock still have the hold.
    NoMajority,
    ClientClosed,
}

impl LossReason {
    pub(crate) const fn message(self) -> &'static str {
        match self {
            Self::FixedLeaseEnded => "its fixed lease expired before it was released",
            Self::MaxHoldReached => "the lease expired because `max_hold` was reached",
            Self::NotRenewed => {
                "the lease expired because no renewal succeeded in time (typical causes: a server \
                 outage, a paused process or, without the renewal thread, a blocked runtime)"
            }
            Self::NotInStore => Loss::Removed.message(),
            Self::MissingAtRenewal => {
                "the watchdog found it missing from the store (typical causes: a force-unlock, a \
                 deleted or evicted key, or a server restart or failover)"
            }
            Self::NoMajority => "no longer held on a majority of the servers",
            Self::ClientClosed => Loss::ClientClosed.message(),
        }
    }
}

impl Loss {
    /// Drops the cause of an expiry, and which request has detected a removal.
    pub(crate) const fn of(reason: LossReason) -> Self {
        match reason {
            LossReason::FixedLeaseEnded | LossReason::MaxHoldReached | LossReason::NotRenewed => {
                Self::Expired
            }
            LossReason::NotInStore | LossReason::MissingAtRenewal | LossReason::NoMajority => {
                Self::Removed
            }
            LossReason::ClientClosed => Self::ClientClosed,
        }
    }
}

impl From<LossReason> for Error {
    fn from(reason: LossReason) -> Self {
        Self::lost(Some(Loss::of(reason)), reason.message())
    }
}

/// How a hold ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    Lost(LossReason),
    Released,
}

impl End {
    pub(crate) fn loss(self) -> Option<LossReason> {
        match self {
            Self::Lost(reason) => Some(reason),
            Self::Released => None,
        }
    }
}

impl From<End> for Error {
    fn from(end: End) -> Self {
        end.loss()
            .map_or(Self::lost(None, "it was already released"), Self::from)
    }
}

/// What a client knows of one lease. It reads no clock: the caller passes the time.
#[derive(Clone, Debug)]
pub(crate) struct Tracker {
    term: LeaseTerm,
    acquired_at: Timestamp,
    deadline: Timestamp,
    /// When the latest request that confirmed the hold was sent. While the lease is renewed, only
    /// a request that set the full TTL counts.
    confirmed_at: Timestamp,
    /// When the lease became uncertain, unless a later request has confirmed it.
    uncertain_since: Option<Timestamp>,
    /// Set once, and never changed.
    end: Option<End>,
}

impl Tracker {
    /// Tracks a lease that the store granted to a request sent at `sent_at`.
    pub(crate) fn granted(term: LeaseTerm, sent_at: Timestamp) -> Self {
        Self {
            term,
            acquired_at: sent_at,
            deadline: sent_at.after(term.ttl().validity()),
            confirmed_at: sent_at,
            uncertain_since: None,
            end: None,
        }
    }

    /// Returns how the hold ended, if it has by `now`. Records an expiry, which is final.
    pub(crate) fn end(&mut self, now: Timestamp) -> Option<End> {
        if self.end.is_none() && now >= self.deadline {
            self.end = Some(End::Lost(self.cause_of_expiry()));
        }
        self.end
    }

    fn cause_of_expiry(&self) -> LossReason {
        let LeaseTerm::Renewed { ttl, max_hold } = self.term else {
            return LossReason::FixedLeaseEnded;
        };
        // If the next request was still meant to renew the lease, that request has failed.
        let next_request = self.confirmed_at.after(ttl.period());
        if max_hold.is_some_and(|limit| next_request >= self.acquired_at.after(limit)) {
            LossReason::MaxHoldReached
        } else {
            LossReason::NotRenewed
        }
    }

    pub(crate) fn state(&mut self, now: Timestamp) -> LeaseState {
        let overdue_at = self.confirmed_at.after(self.check_interval() * 3 / 2);
        match self.end(now) {
            Some(End::Lost(_)) => LeaseState::Lost,
            Some(End::Released) => LeaseState::Released,
            None if self.is_uncertain() || now > overdue_at => LeaseState::Uncertain,
            None => LeaseState::Held,
        }
    }

    /// Records that a request sent at `sent_at` found the hold, and set `ttl` if there is one.
    ///
    /// A reply that arrives after the deadline has no effect.
    pub(crate) fn confirm(&mut self, sent_at: Timestamp, ttl: Option<Ttl>, now: Timestamp) {
        if self.end(now).is_some() {
            return;
        }
        if let Some(ttl) = ttl {
            self.deadline = self.deadline.max(sent_at.after(ttl.validity()));
        }
        // A request that sets a shorter TTL, such as a re-entry, does not replace a renewal.
        if let Some(full_ttl) = self.renewal_ttl(now)
            && ttl.is_none_or(|ttl| ttl < full_ttl)
        {
            return;
        }
        self.confirmed_at = self.confirmed_at.max(sent_at);
        // The reply to an earlier request may come from a server that has since been replaced.
        self.uncertain_since = self.uncertain_since.filter(|&since| sent_at < since);
    }

    /// Records that the store granted a reentrant acquisition with `term`.
    pub(crate) fn reenter(&mut self, term: LeaseTerm, sent_at: Timestamp, now: Timestamp) {
        if self.end(now).is_none() {
            let merged = self.term.merge(term);
            if merged != self.term {
                self.term = merged;
                // A request that was sent since has set only the old TTL.
                self.confirmed_at = sent_at;
            }
            self.confirm(sent_at, Some(term.ttl()), now);
        }
    }

    pub(crate) fn term(&self) -> LeaseTerm {
        self.term
    }

    /// Records that a reply is missing, or that the server may have lost its data.
    pub(crate) fn mark_uncertain(&mut self, now: Timestamp) {
        self.uncertain_since = Some(now);
    }

    pub(crate) fn is_uncertain(&self) -> bool {
        self.uncertain_since.is_some()
    }

    /// Ends the hold, unless it has already ended.
    pub(crate) fn finish(&mut self, end: End, now: Timestamp) {
        self.end = self.end(now).or(Some(end));
    }

    pub(crate) fn confirmed_at(&self) -> Timestamp {
        self.confirmed_at
    }

    pub(crate) fn deadline(&self) -> Timestamp {
        self.deadline
    }

    /// Returns the TTL that a renewal at `now` must set, or `None` if the lease is not renewed.
    pub(crate) fn renewal_ttl(&self, now: Timestamp) -> Option<Ttl> {
        let LeaseTerm::Renewed { ttl, max_hold } = self.term else {
            return None;
        };
        let within_limit = max_hold.is_none_or(|limit| now < self.acquired_at.after(limit));
        within_limit.then_some(ttl)
    }

    /// Returns when the next renewal or check is due, at most `max_interval` after the last one.
    pub(crate) fn due(&self, max_interval: Duration) -> Timestamp {
        self.confirmed_at
            .after(self.check_interval().min(max_interval))
    }

    fn check_interval(&self) -> Duration {
        match self.term {
            // The check only detects a loss, so it need not scale with the lease.
            LeaseTerm::Fixed(ttl) => ttl
                .period()
                .clamp(Duration::from_millis(100), Duration::from_secs(10)),
            LeaseTerm::Renewed { ttl, .. } => ttl.period(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> Timestamp {
        Timestamp::from_origin(SECOND * seconds)
    }

    fn renewed() -> Tracker {
        let ttl = Ttl::renewed(SECOND * 30).unwrap();
        Tracker::granted(
            LeaseTerm::Renewed {
                ttl,
                max_hold: None,
            },
            at(100),
        )
    }

    #[test]
    fn a_lease_is_lost_permanently_at_its_deadline() {
        let mut lease = renewed();
        assert_eq!(lease.state(at(109)), LeaseState::Held);
        assert_eq!(lease.state(at(129)), LeaseState::Uncertain);
        assert_eq!(lease.state(at(130)), LeaseState::Lost);
        lease.confirm(at(129), Some(Ttl::DEFAULT), at(130));
        assert_eq!(lease.state(at(130)), LeaseState::Lost);
    }

    #[test]
    fn only_a_confirmed_renewal_moves_the_deadline() {
        let mut lease = renewed();
        let before = lease.deadline();
        lease.mark_uncertain(at(101));
        assert_eq!(lease.state(at(101)), LeaseState::Uncertain);
        assert_eq!(lease.deadline(), before);
        lease.confirm(at(102), None, at(103));
        assert_eq!(
            (lease.state(at(103)), lease.deadline()),
            (LeaseState::Uncertain, before)
        );
        lease.confirm(at(110), Some(Ttl::DEFAULT), at(111));
        assert_eq!(lease.deadline(), at(110).after(Ttl::DEFAULT.validity()));
    }

    #[test]
    fn a_reply_to_an_earlier_request_leaves_the_lease_uncertain() {
        let mut lease = renewed();
        lease.mark_uncertain(at(105));
        lease.confirm(at(104), Some(Ttl::DEFAULT), at(106));
        assert_eq!(lease.state(at(106)), LeaseState::Uncertain);
        assert_eq!(lease.deadline(), at(104).after(Ttl::DEFAULT.validity()));
        lease.confirm(at(106), Some(Ttl::DEFAULT), at(107));
        assert_eq!(lease.state(at(107)), LeaseState::Held);
    }

    #[test]
    fn a_missing_key_after_a_release_is_not_a_loss() {
        let mut lease = renewed();
        lease.finish(End::Released, at(101));
        lease.finish(End::Lost(LossReason::NotInStore), at(102));
        assert_eq!(lease.state(at(200)), LeaseState::Released);
    }

    #[test]
    fn reentering_never_shortens_the_lease_and_starts_renewal() {
        let fixed = |seconds| LeaseTerm::Fixed(Ttl::fixed(SECOND * seconds).unwrap());
        let mut lease = renewed();
        let before = lease.deadline();
        lease.reenter(fixed(1), at(101), at(101));
        assert_eq!(lease.deadline(), before);
        assert!(lease.renewal_ttl(at(102)).is_some());

        let mut lease = Tracker::granted(fixed(60), at(100));
        let before = lease.deadline();
        assert!(lease.renewal_ttl(at(101)).is_none());
        lease.reenter(renewed().term(), at(101), at(101));
        assert_eq!(lease.deadline(), before);
        assert!(lease.renewal_ttl(at(102)).is_some());
        assert_eq!(
            lease.due(Duration::MAX),
            at(101).after(Ttl::DEFAULT.period())
        );
        lease.reenter(fixed(90), at(102), at(102));
        assert!(lease.deadline() > before);
        assert_eq!(lease.term(), renewed().term());
    }

    #[test]
    fn a_check_during_a_reentry_does_not_postpone_the_first_renewal() {
        let mut lease = Tracker::granted(LeaseTerm::Fixed(Ttl::DEFAULT), at(100));
        lease.confirm(at(110), None, at(110));
        lease.reenter(renewed().term(), at(105), at(111));
        assert_eq!(lease.due(Duration::MAX), at(115));
    }

    #[test]
    fn an_expiry_is_due_to_max_hold_only_if_no_renewal_was_missed() {
        let term = LeaseTerm::Renewed {
            ttl: Ttl::DEFAULT,
            max_hold: Some(SECOND * 25),
        };
        let cause = |renewals: &[u32]| {
            let mut lease = Tracker::granted(term, at(100));
            for &time in renewals {
                lease.confirm(at(time), Some(Ttl::DEFAULT), at(time));
            }
            lease.end(at(200)).and_then(End::loss)
        };
        assert_eq!(cause(&[110]), Some(LossReason::NotRenewed));
        assert_eq!(cause(&[110, 120]), Some(LossReason::MaxHoldReached));
    }

    #[test]
    fn the_tracker_stops_renewal_at_max_hold() {
        let ttl = Ttl::DEFAULT;
        let term = LeaseTerm::Renewed {
            ttl,
            max_hold: Some(SECOND * 60),
        };
        let lease = Tracker::granted(term, at(100));
        assert!(lease.renewal_ttl(at(159)).is_some());
        assert!(lease.renewal_ttl(at(160)).is_none());
    }
}
