//! Giving a hold back, and whatever else is repeated until it is answered.

pub(crate) mod returning;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tracing::{Instrument, Span};

use super::chance::jitter;
use super::{Core, Hold, Shared};
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::model::lease::NOT_IN_STORE;
use crate::op::Operation;
use crate::op::mutex::Released;
use crate::planted::{Fault, planted};
use crate::store::{Boxed, Clock, InFlight, Outcome};

/// The first pause after a failure; doubled up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between two tries.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The pauses between the tries of one call.
#[derive(Debug)]
pub(crate) struct Retry {
    pause: Duration,
    /// Whether one of the tries may have run.
    silence: bool,
}

impl Default for Retry {
    fn default() -> Self {
        Self::after(false)
    }
}

impl Retry {
    /// For who has sent the same before, and has no answer.
    pub(crate) fn after(silence: bool) -> Self {
        let pause = FIRST_PAUSE;
        Self { pause, silence }
    }

    /// Pauses, or gives up with the error if there is no time for another try.
    pub(crate) async fn pause(
        &mut self,
        clock: Clock,
        until: Timestamp,
        error: Error,
    ) -> Result<()> {
        self.silence |= error.outcome_is_unknown();
        // Whoever lost the same connection must not come back all at once.
        let again = clock.now().after(self.pause / 2 + jitter(self.pause / 2));
        if again >= until {
            return Err(if self.silence {
                error.after_silence()
            } else {
                error
            });
        }
        clock.sleep_until(again).await;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        Ok(())
    }
}

impl Shared {
    /// Repeats an operation until it is answered, or `until`. One that must not run twice is
    /// repeated only while it certainly did not run.
    pub(crate) async fn repeat<O: Operation>(&self, op: &O, until: Timestamp) -> Result<O::Reply> {
        let in_flight = InFlight::default();
        let mut retry = Retry::default();
        loop {
            let error = match self.store.run(op, &in_flight, until).await {
                Outcome::Done(reply) => return Ok(reply),
                Outcome::NotExecuted(error) if !error.is_retryable() => return Err(error),
                Outcome::Unknown(error) if !O::IDEMPOTENT => return Err(error),
                Outcome::NotExecuted(error) | Outcome::Unknown(error) => error,
            };
            retry.pause(self.clock, until, error).await?;
        }
    }
}

/// One release, as far as it has got.
pub(crate) struct Release {
    /// How long to go on trying.
    until: Timestamp,
    /// None before the first try.
    span: Span,
    /// It was sent before, and has no answer.
    silence: bool,
    /// It was sent while the lease was valid, and may have been run: then it is no loss that
    /// nothing is found.
    may_be_free: bool,
}

impl Release {
    fn new(core: &Core) -> Self {
        Self {
            until: core.call_limit(),
            span: Span::none(),
            silence: false,
            may_be_free: false,
        }
    }

    /// Stops watching the hold, which is now about to be given back. Why it was lost before, if it
    /// was.
    fn begin(&mut self, core: &Core, hold: &Hold) -> Option<&'static str> {
        let loss = core.end(hold);
        if loss.is_none() && self.span.is_none() {
            self.span = core.shared.observer.releasing(&hold.claim);
        }
        loss
    }
}

impl Core {
    /// Gives the hold back and says whether it had been held all the while.
    ///
    /// Whatever is not settled here is owed by the reaper, also when the future is dropped.
    ///
    /// Boxed for the same reason as [`Core::acquire`].
    pub(crate) fn release(self: &Arc<Self>, hold: Arc<Hold>) -> Boxed<'_, Result<()>> {
        let release = Release::new(self);
        Box::pin(self.free(hold, release))
    }

    async fn free(self: &Arc<Self>, hold: Arc<Hold>, mut release: Release) -> Result<()> {
        if hold.is_detached() {
            return hold.loss().map_or(Ok(()), |why| Err(Error::Lost(why)));
        }
        let owed = self.debts.owe(&hold);
        // Whatever the store still has of a lost hold is the reaper's.
        if let Some(reason) = release.begin(self, &hold) {
            return Err(Error::Lost(reason));
        }
        let span = release.span.clone();
        let giving = pin!(self.shared.give_back(&hold, &mut release));
        let giving = giving.instrument(span.clone());
        let result = self.shared.life.while_open(giving).await;
        span.in_scope(|| self.shared.gave_back(&hold, &result, &span));
        if matches!(result, Ok(()) | Err(Error::Lost(_)))
            && hold.claim.in_flight.unanswered().is_none()
        {
            hold.claim.settle();
            owed.settled();
        }
        result
    }

    /// Lets a hold go on without this client, for as long as its TTL lasts.
    pub(crate) fn forget(&self, hold: &Hold) {
        hold.detach();
        self.shared.presence.leaves(hold.end());
        self.end(hold);
        hold.claim.settle();
    }

    /// Stops watching: from now on a missing hold is no loss. Why it was lost before, if it was.
    pub(crate) fn end(&self, hold: &Hold) -> Option<&'static str> {
        let loss = hold.give_back();
        if !planted(Fault::RenewalOutlivesRelease) {
            self.shared.watchdog.forget(hold);
        }
        loss
    }
}

impl Shared {
    /// Tells how a release went. A hold that turned out to be gone is a loss that nobody saw.
    fn gave_back(&self, hold: &Hold, result: &Result<()>, span: &Span) {
        let outcome = match result {
            Ok(()) => "freed",
            Err(Error::Lost(reason)) => {
                self.observer.lost(&hold.claim, reason);
                "lost"
            }
            Err(_) => "unanswered",
        };
        self.observer.released(&hold.claim, span, "caller", outcome);
    }

    async fn give_back(&self, hold: &Hold, release: &mut Release) -> Result<()> {
        let until = release.until;
        let mut retry = Retry::after(release.silence);
        loop {
            // Only what is certainly sent before the deadline excuses that nothing is found later.
            let deadline = hold.deadline();
            let in_time = self.clock.now() < deadline;
            let end = if in_time { until.min(deadline) } else { until };
            let error = match hold.claim.release(&self.store, end).await {
                Outcome::Done(Released::Freed { published }) => {
                    hold.claim.freed(published);
                    return Ok(());
                }
                // The first try may have freed it, and it was sent while the lease was valid.
                Outcome::Done(Released::Gone) if release.may_be_free => return Ok(()),
                Outcome::Done(Released::Gone | Released::StillHeld) => {
                    return Err(Error::Lost(NOT_IN_STORE));
                }
                Outcome::NotExecuted(error) if !error.is_retryable() => return Err(error),
                Outcome::NotExecuted(error) => error,
                Outcome::Unknown(error) => {
                    release.may_be_free |= in_time;
                    error
                }
            };
            retry.pause(self.clock, until, error).await?;
        }
    }
}
