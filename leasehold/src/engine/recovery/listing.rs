//! Converts a hold to its entry in a recovery file, and back.

use std::time::Duration;

use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::model::{HoldId, LeaseTerm, ListedHold, Name, Ttl};

/// Returns `None` for a hold that is meant to outlast its process.
pub(super) fn describe(spec: &HoldSpec) -> Option<ListedHold<'_>> {
    let (LeaseTerm::Renewed { ttl, .. }, None) = (spec.term, spec.settings.min_hold) else {
        return None;
    };
    let kind = match spec.kind {
        Kind::Mutex => "mutex",
        Kind::Plain => "plain",
        Kind::Fair => "fair",
        Kind::Read => "read",
        Kind::Write => "write",
        Kind::Permits(_) => "permits",
        Kind::Semaphore(_) | Kind::Latch => return None,
    };
    Some(ListedHold {
        kind: kind.into(),
        name: spec.name.as_str().into(),
        hold: spec.id.as_str().into(),
        ttl_ms: ttl.as_millis(),
        intent: spec.records_intent,
    })
}

/// Lists a longer TTL, before the request that may set it.
pub(in crate::engine) fn raise_ttl(spec: &HoldSpec, ttl: Ttl) {
    if let (Some(entry), Some(listed)) = (&spec.entry, describe(spec)) {
        let ttl_ms = ttl.as_millis();
        entry.update(&ListedHold { ttl_ms, ..listed });
    }
}

/// Erases the entry if its owner has acquired the hold again with a fixed lease.
pub(in crate::engine) fn on_reentry(spec: &HoldSpec, term: LeaseTerm) {
    if let (Some(entry), LeaseTerm::Fixed(_)) = (&spec.entry, term) {
        entry.erase();
    }
}

/// Returns `None` for an entry with an unknown kind, or an invalid name or ID.
///
/// A mutex with a value becomes an ordinary one, whose release lets it count as abandoned.
pub(super) fn parse(listed: &ListedHold<'_>) -> Option<HoldSpec> {
    let id: HoldId = listed.hold.parse().ok()?;
    let kind = match &*listed.kind {
        "mutex" => Kind::Mutex,
        "plain" => Kind::Plain,
        "fair" => Kind::Fair,
        "read" => Kind::Read,
        "write" => Kind::Write,
        "permits" => Kind::Permits(id.permits()?.count().try_into().ok()?),
        _ => return None,
    };
    let term = LeaseTerm::Fixed(Ttl::from_remaining(Duration::from_millis(listed.ttl_ms)));
    let mut spec = HoldSpec::new(kind, &Name::new(&listed.name).ok()?, id, term);
    spec.records_intent = listed.intent;
    Some(spec)
}
