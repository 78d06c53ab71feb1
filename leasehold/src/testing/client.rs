//! Inspects and configures a client's internals.

use std::time::Duration;

use crate::client::Client;
use crate::engine::introspect::Stats;
use crate::engine::{Kind, introspect};
use crate::lock::Lease;
use crate::model::Wire;

/// Returns a snapshot of the client's internal counters.
#[must_use]
pub fn stats(client: &Client) -> Stats {
    introspect::stats(client.engine())
}

/// Returns the last known validity deadline of `lease`, even if the lease has ended.
///
/// The deadline is on the clock that the client uses for its store. For Redis and the local store,
/// that is the time since this host booted.
#[must_use]
pub fn deadline(lease: &Lease) -> Duration {
    lease.deadline().since_origin()
}

/// Sets whether the waiters of this client and its clones poll every 1.5 to 2 seconds although
/// they are subscribed. Call this before they wait.
///
/// Turn the poll off to show that a notification is what wakes a waiter. It is on by default,
/// unless the environment variable `LEASEHOLD_TEST_SLOW_POLL` is `off`.
pub fn set_slow_poll(client: &Client, enabled: bool) {
    introspect::set_slow_poll(client.engine(), enabled);
}

/// Sets the default key format and fencing mode for the mutexes of this client and its clones.
///
/// Settings on a handle take precedence. Only the first call to this function, [`make_fair`] or
/// [`make_side`] has an effect.
pub fn flavour(client: &Client, wire: Wire, fenced: bool) {
    introspect::set_mutex_defaults(client.engine(), Kind::of_mutex(wire), fenced);
}

/// Makes this client's mutexes fair by default. See [`flavour`].
pub fn make_fair(client: &Client) {
    introspect::set_mutex_defaults(client.engine(), Kind::Fair, false);
}

/// Makes this client's mutexes act as write locks if `writes` is `true`, or as read locks
/// otherwise. See [`flavour`].
pub fn make_side(client: &Client, writes: bool) {
    let kind = if writes { Kind::Write } else { Kind::Read };
    introspect::set_mutex_defaults(client.engine(), kind, false);
}
