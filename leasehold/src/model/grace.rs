//! The rules of the failover grace: which leases are allowed, and which replies count.
//!
//! *L* is the client's longest lease, and *S* is [`SLACK`]. An *era* is the time in which one server
//! is the master without losing data. Its *age* counts from when a client first saw it. The
//! *witnesses* are the listed sentinels, whose configuration epoch is then part of the era. They identify
//! the master by its run ID. A report without one counts for the name that it gives, unless a witness
//! of that epoch gives another ID. If the master has no run ID, every report counts by its name.
//!
//! 1. No lease exceeds L.
//! 2. A client starts an era only after more than half of the witnesses have reported it. If it has no
//!    witnesses and waits for K replicas, it starts one only while K replicas are online.
//! 3. A reply counts only if at least half of the witnesses have reported its era within S before it was
//!    read. The era's age is part of the reply, even if a later request reads it.
//! 4. A renewal counts only at an age of S, and a new hold only at an age of L + S. In a cluster, a
//!    renewal also counts once the client has known the replication ID for S. A flush keeps that
//!    ID, which is safe for a renewal because no old master exists then.
//!
//! For an era that starts at T, they give these invariants:
//!
//! - No reply of an older era counts if it was read after T + S. The quorums of rules 2 and 3
//!   intersect. This assumes that no witness returns to an earlier epoch or process, and that a name
//!   passes to another process only while they give run IDs.
//! - With replicas instead, no later request to an older master counts. A replica follows one master,
//!   so too few remain to acknowledge it. This assumes at most 2K + 1 nodes, and that no replica
//!   returns to a replaced master. With neither, the older master is assumed to have stopped by T + S.
//! - Every lease from an older era has ended by T + S + L, before any new hold counts.
//! - A hold whose key has survived is renewed only if its old lease lasts until T + S. Until then its
//!   key on the old master excludes other clients, and afterwards its key on the new one does.

use std::time::Duration;

use crate::error::{Error, Result};

/// How long an old master may still count after its successor's era has started. It is part of the
/// protocol, so all clients must use the same value.
pub(crate) const SLACK: Duration = Duration::from_secs(2);

/// A value of the setting `failover_grace`. Without one, a client has only the [roster](super::roster).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GraceSetting {
    /// The client has neither a grace nor the roster.
    Off,
    /// The client has both, and this is its longest lease.
    Explicit(Duration),
}

impl GraceSetting {
    pub(crate) fn longest_lease(self) -> Option<Duration> {
        match self {
            Self::Off => None,
            Self::Explicit(lease) => Some(lease),
        }
    }
}

/// What the caller concludes from a successful reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    /// It holds a lock that it did not hold before.
    NewHold,
    /// It continues to hold a lock. The caller must check afterwards that its lease is still valid.
    Renewal,
}

/// For how long a master grants no lock.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct PauseReading {
    /// Zero once the grace has ended.
    pub remaining: Duration,
    /// `false` if no client with the setting has reached the master. The whole grace then remains.
    pub has_started: bool,
    /// The master waits for holders to restore their locks, which can end early.
    pub is_restore: bool,
    /// Identifies the roster's era, or else the server's process. The flag is set for an open era.
    pub(crate) era: Option<(u64, bool)>,
}

impl PauseReading {
    pub(crate) const NONE: Self = Self {
        remaining: Duration::ZERO,
        has_started: true,
        is_restore: false,
        era: None,
    };
}

/// Rejects a `lease` above the `limit` of the named `setting`.
pub(crate) fn check_lease(lease: Duration, limit: Duration, setting: &'static str) -> Result<()> {
    if lease > limit {
        return Err(Error::invalid(
            &[setting],
            format!(
                "lease of {lease:?} exceeds `{setting}` ({limit:?}); use a shorter `ttl` or lease, \
                 or raise the limit in every process that uses this lock"
            ),
        ));
    }
    Ok(())
}

/// Returns how many replicas a master may have if its clients have no witnesses. With more, an old master
/// and a new one could both have the `required` number.
pub(crate) fn most_replicas(required: usize) -> usize {
    required * 2
}

/// Returns the marker of a server that is not a cluster node.
pub(crate) fn marker_key(prefix: &str) -> String {
    format!("{prefix}leasehold:era")
}

/// Returns the marker's field for the clients that have no witnesses, and wait for this many `replicas`.
pub(crate) fn direct_scope(replicas: u32) -> String {
    match replicas {
        0 => "direct".to_owned(),
        _ => format!("direct/{replicas}"),
    }
}

/// Returns how much longer an era of this `age` must last before a reply with `claim` counts.
pub(crate) fn time_until_counted(claim: Claim, age: Duration, longest_lease: Duration) -> Duration {
    let required_age = match claim {
        Claim::NewHold => longest_lease + SLACK,
        Claim::Renewal => SLACK,
    };
    required_age.saturating_sub(age)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_may_equal_the_limit() {
        let limit = Duration::from_secs(10);
        assert!(check_lease(limit, limit, "limit").is_ok());
        assert!(check_lease(limit + Duration::from_millis(1), limit, "limit").is_err());
    }

    #[test]
    fn a_renewal_waits_for_the_slack_and_a_new_hold_also_for_the_longest_lease() {
        let seconds = Duration::from_secs;
        let left = |claim, age| time_until_counted(claim, seconds(age), seconds(10)).as_secs();
        assert_eq!([0, 11, 12].map(|age| left(Claim::NewHold, age)), [12, 1, 0]);
        assert_eq!([0, 1, 2].map(|age| left(Claim::Renewal, age)), [2, 1, 0]);
    }
}
