//! The rules by which holders write their locks back before a master grants new ones.
//!
//! Each master has a *roster* of its active clients. An *era* begins when the master may have lost
//! locks, and *opens* once its floor has passed and no client blocks it. A client takes a *reading*
//! of the roster every second, and *checks* its holds when a reading shows a reason.
//!
//! [`Member`] is one client's side of that, without I/O, and [`Standing`] adds the rules for replicas.
//! The server's side is `roster.lua`.
//! `docs/design/roster.md` has the reasons for each rule.

mod member;
mod reading;
mod standing;

use std::time::Duration;

pub(crate) use member::{Grant, LossVerdict, Member, Verdict};
pub(crate) use reading::{
    Cause, Checked, Era, EraId, Evictions, Lease, Moment, Question, Reading, Restore, Trailer,
};
pub(crate) use standing::{Evidence, Replicas, Standing};

/// The time between two readings of an active client.
pub(crate) const READING_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time between two readings while an era is closed, or after one has failed.
pub(crate) const PAUSE_INTERVAL: Duration = Duration::from_millis(250);

/// The time in which a connected holder notices a loss and objects. An era stays closed for this long,
/// and a grant stays tentative for this long after an eviction.
pub(crate) const FLOOR: Duration = Duration::from_secs(2);

/// For how long after a reading an entry covers the leases that its client starts.
pub(crate) const LAPSE: Duration = Duration::from_secs(5);

/// The longest time for which an absent client's lease delays the others.
const MAX_LEASE: Duration = Duration::from_secs(120);

/// The usual limit of a pause. A call that does not wait for a busy lock still waits this long.
pub(crate) const USUAL_PAUSE: Duration = FLOOR.saturating_add(READING_INTERVAL);

/// Stands for the era of holds from another master. `roster.lua` ends any era for it.
pub(crate) const UNKNOWN_ERA: &str = "?";

/// Returns the roster of a server that is not a cluster node.
pub(crate) fn roster_key(prefix: &str) -> String {
    format!("{prefix}leasehold:roster")
}
