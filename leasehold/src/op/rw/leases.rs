//! How long the readers of a lock may hold it: the in-memory specification of `rw_leases.lua`.
//!
//! The scripts skip most scans of a crowded lock. Here a scan is cheap, so none is skipped.

use std::collections::BTreeSet;
use std::iter::successors;

use crate::error::Result;
use crate::model::{HoldId, Name, Now};
use crate::op::check::hold_count;
use crate::op::keyspace::{Fields, Keyspace};

pub(super) const MODE: &str = "mode";
pub(super) const READING: &str = "read";

pub(super) const NO_TTL: i64 = -1;
pub(super) const EXPIRED: i64 = -2;
/// The hold may last as long as the lock.
pub(super) const UNKNOWN: i64 = -3;
/// How much longer than its longest lease a lock may live, in ms.
pub(super) const TOLERANCE: i64 = 100;
/// How many lease keys of one hold an operation renews or deletes. The others expire.
pub(super) const MAX_LEASES: u64 = 1024;

/// Returns the lease key for one count of a read hold.
pub(super) fn lease_key(name: &Name, field: &str, count: u64) -> String {
    format!("{}{field}:rwlock_timeout:{count}", name.lease_key_prefix())
}

/// Returns the client id of a hold, or `None` for Leasehold's own ids, which end in ten zeros.
fn foreign_client(field: &str) -> Option<&str> {
    let (client, _) = field.split_once(':')?;
    (!client.ends_with("0000000000")).then_some(client)
}

/// Whether a lock has a hold of a foreign client. Checks only one field of each client.
fn has_foreign_client(fields: &Fields) -> bool {
    let next_client = |field: &&String| {
        let client = field.split(':').next()?;
        // The semicolon follows the colon in ASCII.
        let (next, _) = fields.range(format!("{client};")..).next()?;
        Some(next)
    };
    successors(fields.keys().next(), next_client).any(|field| foreign_client(field).is_some())
}

/// Returns the longest TTL among the lease keys of a hold, or [`EXPIRED`] if it has none.
pub(super) fn stored(state: &Keyspace, name: &Name, (field, count): (&str, &str), now: Now) -> i64 {
    let count = match hold_count(count).filter(|_| HoldId::is_lock_hold(field)) {
        Some(_) if foreign_client(field).is_none() => 1,
        Some(count @ 1..=MAX_LEASES) => count,
        _ => return UNKNOWN,
    };
    let ttls = (1..=count).map(|index| state.pttl(&lease_key(name, field, index), now.mono_ms));
    ttls.max().unwrap_or(EXPIRED)
}

/// Whether the lease keys of a hold are known to say when it ends.
pub(super) fn are_maintained(state: &Keyspace, name: &Name, field: &str) -> bool {
    foreign_client(field).is_none_or(|client| {
        let clients = state.hash(&name.clients_key());
        clients.is_ok_and(|clients| clients.get(client).is_some_and(|flag| flag == "1"))
    })
}

/// Like [`stored`], but [`UNKNOWN`] where a missing key is no proof that the hold has expired.
pub(super) fn observed(state: &Keyspace, name: &Name, hold: (&str, &str), now: Now) -> i64 {
    match stored(state, name, hold, now) {
        EXPIRED if !are_maintained(state, name, hold.0) => UNKNOWN,
        lease => lease,
    }
}

/// Records which foreign readers maintain lease keys, before the lock is extended to `ttl_ms`.
pub(super) fn record_clients(
    state: &mut Keyspace,
    name: &Name,
    ttl_ms: u64,
    now: Now,
) -> Result<()> {
    if name.as_str().contains('{') {
        return Ok(());
    }
    let fields = match state.hash(name.as_str()) {
        Ok(fields) if has_foreign_client(fields) => fields.clone(),
        _ => return Ok(()),
    };
    let key = name.clients_key();
    let Ok(recorded) = state.record(&key).cloned() else {
        return Ok(());
    };
    let lock_ttl = state.pttl(name.as_str(), now.mono_ms);
    let mut explained = fields.get(MODE).is_none_or(|mode| mode != READING);
    let mut clients = BTreeSet::new();
    for (field, count) in fields.iter().filter(|(field, _)| *field != MODE) {
        let lease = stored(state, name, (field, count), now);
        explained |= lease == UNKNOWN || lock_ttl.saturating_sub(lease) <= 2 * TOLERANCE;
        clients.extend(foreign_client(field).filter(|_| lease > EXPIRED));
    }
    for client in clients {
        if recorded.get(client).is_none_or(|flag| flag != "0") {
            state.set_field(&key, client, u8::from(explained))?;
        }
    }
    let ttl_ms = u64::try_from(lock_ttl).unwrap_or(0).max(ttl_ms);
    expire_clients(state, name, ttl_ms, now);
    Ok(())
}

/// Sets the TTL of the record of clients, if it exists. A TTL of 0 deletes it.
pub(super) fn expire_clients(state: &mut Keyspace, name: &Name, ttl_ms: u64, now: Now) {
    let key = name.clients_key();
    match (state.record(&key), ttl_ms) {
        (Err(_), _) => {}
        (Ok(_), 0) => _ = state.remove(&key),
        (Ok(_), _) => state.set_ttl(&key, ttl_ms, now.mono_ms),
    }
}
