//! Strategies for waiting for a busy lock.

use std::time::Duration;

use crate::error::{Error, Result};

/// The strategy for waiting until a lock is free.
///
/// # Turns between clients
///
/// Clients that compete for a `Mutex`, a write lock, a semaphore or a `RedLock` take turns. During
/// its turn, a client passes the lock among its own tasks. It then lets each other waiting client
/// have the lock.
///
/// A turn lasts about 50 ms, or one hold if that is longer. Turns grow to half a second while some
/// waiting clients miss their turn, or while several use only a part of it.
///
/// A client notices only the waiters that subscribe to notifications, as those of Leasehold and
/// Redisson do. It leaves no turn to a waiter that polls. Several clients that poll rapidly can
/// also starve a subscriber, so use notifications for all clients of a busy lock.
///
/// `try_lock` ignores turns. `try_lock_for` can acquire out of turn when its timeout expires.
///
/// Turns do not bound a wait. While other clients keep the lock busy, a client can starve if its
/// round trip is over 130 ms longer than theirs. Tens of milliseconds can be enough if they wait
/// between their holds, or if many share a semaphore. A `FairMutex` has no such limit.
///
/// A `RedLock`'s turn is always one hold. `try_lock` and new clients can overtake its waiters.
///
/// # Order within a client
///
/// A client serves the waiters that have the same strategy in FIFO order, with two exceptions:
///
/// - If a waiter is canceled while its request is in flight, the newest waiter goes next. Callers
///   with timeouts therefore still make progress under overload.
/// - After a semaphore has granted two requests in a row, the next waiters send theirs
///   concurrently, and can overtake each other. A waiter that gets no permit keeps its place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Wait {
    /// Waits for a release notification, or for the holder's lease to expire. This is the default.
    ///
    /// In case a notification is missed, the client also polls the lock every 1.5 to 2 seconds.
    /// It sends one request for all waiters of the same kind on that lock.
    ///
    /// A waiter tries again after it has subscribed, in case the lock was released in between.
    #[doc(alias = "pubsub")]
    #[default]
    Notify,
    /// Polls with the given backoff. Use this if holders do not publish release notifications.
    #[doc(alias = "spin", alias = "getSpinLock", alias = "RedissonSpinLock")]
    Poll(Backoff),
}

impl Wait {
    /// Returns the backoff, if this strategy polls.
    pub(crate) fn backoff(&self) -> Option<Backoff> {
        match self {
            Self::Notify => None,
            Self::Poll(backoff) => Some(backoff.clone()),
        }
    }
}

/// The delay between attempts to acquire a lock with [`Wait::Poll`].
///
/// Delays must be greater than zero and at most one hour. Acquiring a lock with an invalid backoff
/// returns [`Error::Config`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Backoff {
    first: Duration,
    most: Duration,
    factor: u32,
}

impl Backoff {
    /// Creates a backoff that starts at `first` and is multiplied by `factor` up to `most`.
    ///
    /// Random jitter shortens each delay by up to half, unless `first` equals `most`. `first` must
    /// not exceed `most`, and `factor` must be at least 1.
    #[doc(alias = "ExponentialBackOff")]
    #[must_use]
    pub const fn exponential(first: Duration, most: Duration, factor: u32) -> Self {
        Self {
            first,
            most,
            factor,
        }
    }

    /// Creates a backoff with a constant delay and no jitter.
    #[doc(alias = "ConstantBackOff")]
    #[must_use]
    pub const fn constant(pause: Duration) -> Self {
        Self {
            first: pause,
            most: pause,
            factor: 1,
        }
    }

    pub(crate) fn check(&self) -> Result<()> {
        let Self {
            first,
            most,
            factor,
        } = *self;
        let problem = if first.is_zero() {
            "delay must be greater than zero".to_owned()
        } else if first > most {
            format!("initial delay ({first:?}) must not exceed its maximum delay ({most:?})")
        } else if most > Duration::from_secs(3600) {
            format!("delay must be at most 1 hour, got {most:?}")
        } else if factor == 0 {
            "factor must be at least 1, got 0".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::invalid(
            &["wait"],
            format!("the polling backoff's {problem}"),
        ))
    }

    /// Returns the maximum delay.
    pub(crate) const fn max_delay(&self) -> Duration {
        self.most
    }

    /// The delays between retries of a failed request or connection.
    pub(crate) const RETRY: Self =
        Self::exponential(Duration::from_millis(20), Self::MAX_RETRY_DELAY, 2);
    pub(crate) const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

    /// Returns the delay before the zero-based `attempt`, with random jitter.
    pub(crate) fn delay(&self, attempt: u32) -> Duration {
        self.jittered_delay(attempt, fastrand::u64(..))
    }

    fn jittered_delay(&self, attempt: u32, random: u64) -> Duration {
        let grown = self
            .first
            .saturating_mul(self.factor.saturating_pow(attempt));
        let base = grown.min(self.most);
        if self.first == self.most {
            return base;
        }
        let half = base / 2;
        let nanos = u64::try_from(half.as_nanos()).unwrap_or(u64::MAX).max(1);
        half + Duration::from_nanos(random % nanos)
    }
}

impl Default for Backoff {
    /// Returns a backoff that doubles from 1 ms to 128 ms, like Redisson's spin lock.
    fn default() -> Self {
        Self::exponential(Duration::from_millis(1), Duration::from_millis(128), 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_up_to_the_maximum() {
        let backoff = Backoff::default();
        for attempt in (0..200).chain([u32::MAX]) {
            for random in [0, 1, u64::MAX / 2, u64::MAX] {
                let pause = backoff.jittered_delay(attempt, random);
                let full = Duration::from_millis(1 << attempt.min(7));
                assert!(
                    pause >= full / 2 && pause <= full,
                    "{attempt} {random} {pause:?}"
                );
            }
        }
        assert_eq!(
            Backoff::constant(Duration::from_millis(64))
                .jittered_delay(9, 5)
                .as_millis(),
            64
        );
    }
}
