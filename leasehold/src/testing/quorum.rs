//! The quorum rules of [`RedLock`](crate::RedLock), exposed for model checking.

use std::time::Duration;

use crate::error::Result;
use crate::model::lease::Tracker;
use crate::model::{LeaseTerm, ServerEpoch, Timestamp, Ttl, quorum};

/// Returns the quorum size for `size` servers.
#[must_use]
pub fn majority(size: usize) -> usize {
    quorum::majority(size)
}

/// Returns the largest value that at least `need` of the leases reach, or `None` if there are fewer
/// than `need` leases.
pub fn reached<T: Ord>(need: usize, leases: impl Iterator<Item = T>) -> Option<T> {
    quorum::nth_largest(need, leases)
}

/// Returns `true` if a late grant may count toward a quorum of size `need` while `lasting` other
/// leases are still valid.
#[must_use]
pub fn may_join(need: usize, lasting: usize) -> bool {
    quorum::may_join(need, lasting)
}

/// Returns how much longer a server is excluded from the quorum, given that it may have lost its
/// data at `since` and the maximum TTL is `longest`.
#[must_use]
pub fn doubtful(since: Duration, now: Duration, longest: Duration) -> Duration {
    let since = Some(Timestamp::from_origin(since));
    let epoch = ServerEpoch {
        intact_since: since,
        ..ServerEpoch::default()
    };
    epoch.quarantine_remaining(Timestamp::from_origin(now), longest)
}

/// Returns the validity deadline of a lease that was requested at time `asked`.
///
/// # Errors
///
/// Returns [`Error::Config`](crate::Error::Config) if `lease` is not between 10 ms and 100 years.
pub fn deadline(asked: Duration, lease: Duration) -> Result<Duration> {
    let term = LeaseTerm::Fixed(Ttl::fixed(lease)?);
    let tracker = Tracker::granted(term, Timestamp::from_origin(asked));
    Ok(tracker.deadline().since_origin())
}

/// Returns `true` if a grant counts toward a fenced hold with `token`, given the token that its
/// server has `issued` with it and the highest that it has `stored` since.
#[must_use]
pub fn supports_token(issued: u8, stored: u8, token: u8) -> bool {
    quorum::supports_token(issued, stored, &token)
}
