//! A hold that this client has: its lease as far as it is known, and the signal of its end.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::Claim;
use super::observe::Observer;
use crate::error::Error;
use crate::model::lease::{End, LeaseState, Tracker};
use crate::model::{LeaseTerm, Timestamp, Token, Ttl};
use crate::planted::{Fault, planted};
use crate::store::Clock;
use crate::sync::Mutex;

/// One hold. It knows when it may be lost; it does not release itself.
#[derive(Debug)]
pub(crate) struct Hold {
    pub(crate) claim: Claim,
    /// Its fencing token, if it was asked for.
    pub(crate) token: Option<Token>,
    clock: Clock,
    inner: Mutex<Inner>,
    ended: Notify,
    observer: Arc<Observer>,
}

#[derive(Debug)]
struct Inner {
    tracker: Tracker,
    /// It was let go: nobody here gives it back.
    detached: bool,
    /// Its end was told to those who wait for it.
    told: bool,
    /// Not before then is the store asked again after a failure.
    retry: Option<Timestamp>,
    /// Why renewals have failed since the last success.
    renewal_error: Option<Box<Error>>,
    /// The longest TTL that the store was asked for.
    longest: Ttl,
    /// Whether it counts as one of the client's.
    holding: bool,
}

impl Hold {
    pub(crate) fn granted(
        claim: Claim,
        clock: Clock,
        tracker: Tracker,
        token: Option<Token>,
        observer: &Arc<Observer>,
    ) -> Self {
        observer.holds(1.0);
        let inner = Mutex::new(Inner {
            tracker,
            detached: false,
            told: false,
            retry: None,
            renewal_error: None,
            longest: claim.term.ttl(),
            holding: true,
        });
        Self {
            claim,
            token,
            clock,
            inner,
            ended: Notify::new(),
            observer: Arc::clone(observer),
        }
    }

    fn with<T>(&self, change: impl FnOnce(&mut Inner, Timestamp) -> T) -> T {
        let now = self.clock.now();
        let mut inner = self.inner.lock();
        let result = change(&mut inner, now);
        let ended = inner.tracker.ended(now);
        let over = ended.is_some() && std::mem::take(&mut inner.holding);
        let news = ended.is_some() && !std::mem::replace(&mut inner.told, true);
        drop(inner);
        if over {
            self.observer.holds(-1.0);
            if let Some(End::Lost(reason)) = ended {
                self.observer.lost(&self.claim, reason);
            }
        }
        if news {
            // Outside the mutex, so that no listener can stall a renewal.
            self.ended.notify_waiters();
        }
        result
    }

    /// What the passing of time does not change, so that no clock is read.
    fn peek<T>(&self, read: impl FnOnce(&Inner) -> T) -> T {
        read(&self.inner.lock())
    }

    pub(crate) fn state(&self) -> LeaseState {
        self.with(|inner, now| inner.tracker.state(now))
    }

    /// Why the hold was lost, if it was.
    pub(crate) fn loss(&self) -> Option<&'static str> {
        self.with(|inner, now| inner.tracker.ended(now))
            .and_then(End::loss)
    }

    /// Why nothing is held any more, if that is so.
    pub(crate) fn over(&self) -> Option<&'static str> {
        self.with(|inner, now| inner.tracker.ended(now))
            .map(|end| match end {
                End::Lost(reason) => reason,
                End::Released => "it was already released",
            })
    }

    /// How long the lease may still be relied upon.
    pub(crate) fn remaining(&self) -> Duration {
        self.with(|inner, now| match inner.tracker.ended(now) {
            Some(_) => Duration::ZERO,
            None => inner.tracker.deadline().since(now),
        })
    }

    pub(crate) fn deadline(&self) -> Timestamp {
        self.peek(|inner| inner.tracker.deadline())
    }

    /// Returns when the hold is lost. Giving it back is no loss.
    pub(crate) async fn lost(&self) {
        self.wait(|| self.loss().is_some(), Duration::ZERO).await;
    }

    /// Returns when nothing is held any more.
    pub(crate) async fn ended(&self) {
        self.wait(|| self.over().is_some(), Duration::ZERO).await;
    }

    /// Returns when the hold has ended, or this client is no longer responsible for releasing it.
    pub(crate) async fn ended_or_detached(&self) {
        self.wait(|| !self.is_usable(), Duration::ZERO).await;
    }

    /// Returns when at most `margin` is left of the lease, or nothing is held any more.
    pub(crate) async fn ends_within(&self, margin: Duration) {
        self.wait(|| self.remaining() <= margin, margin).await;
    }

    /// Returns when `done` says so; it is asked at the end, and `margin` before the deadline.
    async fn wait(&self, done: impl Fn() -> bool, margin: Duration) {
        loop {
            // Made before the look, so that no end comes between.
            let ended = self.ended.notified();
            if done() {
                return;
            }
            // The watchdog tells of the end; the timer is for when it cannot.
            let look = match self.over() {
                Some(_) => Timestamp::NEVER,
                None => self
                    .clock
                    .now()
                    .after(self.remaining().saturating_sub(margin)),
            };
            // Boxed: who waits for a lock has room from the start for what it does once it holds.
            let _ = Box::pin(self.clock.timeout_at(look, ended)).await;
        }
    }

    /// The store said held; with a TTL, it also set that TTL.
    pub(crate) fn confirmed(&self, asked: Timestamp, ttl: Option<Ttl>) {
        self.with(|inner, now| {
            if planted(Fault::LossIsNotLatched) {
                inner.tracker = Tracker::granted(inner.tracker.term(), asked);
            }
            match ttl {
                Some(ttl) => inner.tracker.renewed(asked, ttl, now),
                None => inner.tracker.held(asked, now),
            }
            if !inner.tracker.is_doubted() {
                inner.retry = None;
                inner.renewal_error = None;
            }
        });
    }

    /// No definite answer; the store is to be asked again after `pause`.
    pub(crate) fn doubt(&self, pause: Duration) {
        self.with(|inner, now| {
            inner.tracker.doubt(now);
            inner.retry = Some(now.after(pause));
        });
    }

    /// Records why a renewal failed. A timeout does not replace an earlier reason, because the
    /// last attempt before the deadline may have too little time for a reply.
    pub(crate) fn renewal_failed(&self, error: &Error) {
        self.with(|inner, _| {
            if inner.renewal_error.is_none() || !matches!(error, Error::Timeout(_)) {
                inner.renewal_error = Some(Box::new(error.clone()));
            }
        });
    }

    pub(crate) fn renewal_error(&self) -> Option<Error> {
        self.peek(|inner| inner.renewal_error.as_deref().cloned())
    }

    /// The store may have forgotten; it is to be asked at once.
    pub(crate) fn distrust(&self) {
        self.doubt(Duration::ZERO);
    }

    /// The hold is gone. That is no news once it was given back.
    pub(crate) fn lose(&self, reason: &'static str) {
        self.with(|inner, now| inner.tracker.end(End::Lost(reason), now));
    }

    /// The hold is being given back: that it is gone is no loss from now on. Why it was lost
    /// before, if it was.
    pub(crate) fn give_back(&self) -> Option<&'static str> {
        self.with(|inner, now| {
            if !inner.detached {
                inner.tracker.end(End::Released, now);
            }
            inner.tracker.ended(now).and_then(End::loss)
        })
    }

    /// From now on nobody here gives the hold back.
    pub(crate) fn detach(&self) {
        let held = self.with(|inner, _| {
            inner.detached = true;
            std::mem::take(&mut inner.holding)
        });
        if held {
            self.observer.holds(-1.0);
            self.ended.notify_waiters();
        }
    }

    /// Whether it is held by this client as far as is known, so that it can be entered.
    pub(crate) fn is_usable(&self) -> bool {
        self.with(|inner, now| inner.tracker.ended(now).is_none() && !inner.detached)
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.peek(|inner| inner.detached)
    }

    /// The store is about to be asked for `ttl`, and may keep the hold so long.
    pub(crate) fn may_last(&self, ttl: Ttl) {
        self.with(|inner, _| inner.longest = inner.longest.max(ttl));
    }

    /// The longest that the store may keep the hold.
    pub(crate) fn longest(&self) -> Ttl {
        self.peek(|inner| inner.longest)
    }

    /// When the store forgets the hold if nobody renews it or gives it back, as far as is known.
    pub(crate) fn end(&self) -> Timestamp {
        self.deadline().after(self.longest().margin())
    }

    /// The TTL that a renewal at this moment sets; none if the hold is only to be looked at.
    pub(crate) fn renewal(&self) -> Option<Ttl> {
        self.with(|inner, now| match inner.tracker.term() {
            LeaseTerm::Fixed(_) => None,
            LeaseTerm::Renewed { ttl, .. } => inner.tracker.renews(now).then_some(ttl),
        })
    }

    /// The term of the lease: that of the claim, joined with those of who entered again.
    pub(crate) fn term(&self) -> LeaseTerm {
        self.peek(|inner| inner.tracker.term())
    }

    /// The store said held to somebody who entered again under `term`.
    pub(crate) fn entered(&self, asked: Timestamp, term: LeaseTerm) {
        self.with(|inner, now| {
            inner.tracker.entered(term, asked, now);
            if !inner.tracker.is_doubted() {
                inner.retry = None;
                inner.renewal_error = None;
            }
        });
    }

    /// The TTL that leaves the lease as it is when one of several leaves.
    pub(crate) fn kept(&self) -> Ttl {
        Ttl::left(self.remaining())
    }

    /// When the store is to be asked about the hold, or its loss is to be told.
    pub(crate) fn due(&self) -> Timestamp {
        self.peek(|inner| {
            let rest = self.claim.kind.longest_rest();
            let ask = inner.retry.unwrap_or_else(|| inner.tracker.due(rest));
            ask.min(inner.tracker.deadline())
        })
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if self.peek(|inner| inner.holding) {
            self.observer.holds(-1.0);
        }
    }
}
