//! Renders the results of inspections.

use super::call::{Reply, debug_reply};
use crate::model::LockKind;
use crate::op::{HolderEntry, Inspected};

/// Renders a mutex or a read-write lock.
pub(super) fn lock(state: &Inspected) -> Reply {
    let (mut holds, mut time) = (state.holds.iter(), state.remaining);
    let reply = match state.kind {
        LockKind::Plain => debug_reply(&holds.next().map(|hold| &hold.id)),
        LockKind::ReadWrite => {
            let leases = holds.clone().filter_map(|hold| hold.remaining.or(time));
            time = time.map(|left| left + leases.sum());
            let named = holds.map(|hold| (&hold.id, hold.exclusive, hold.count));
            debug_reply(&Vec::from_iter(named))
        }
        _ => {
            let field = |hold: &HolderEntry| (hold.id.to_string(), hold.count.to_string());
            debug_reply(&Vec::from_iter(holds.map(field)))
        }
    };
    Reply { time, ..reply }
}

pub(super) fn any(state: &Option<Inspected>) -> Reply {
    let Some(state) = state else {
        return debug_reply(state);
    };
    let holds = state.holds.iter();
    let named = holds.map(|hold| (&hold.id, hold.count, hold.exclusive));
    let leases = state.holds.iter().filter_map(|hold| hold.remaining);
    Reply {
        time: leases.chain(state.remaining).reduce(|sum, ttl| sum + ttl),
        ..debug_reply(&(state.kind, named.collect::<Vec<_>>(), &state.number))
    }
}
