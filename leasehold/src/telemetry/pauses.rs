//! The events of a master that may have lost locks. The CLI prints the warnings among them.

use std::time::Duration;

use super::labels::{CONFIG_TARGET, event};
use super::relay::emit;
use crate::model::millis;

/// Reports that a master grants no lock while it waits for the `awaited` clients. First use is no incident.
pub(crate) fn pause_started(
    server: &str,
    cause: &'static str,
    remaining: Duration,
    awaited: &str,
    is_incident: bool,
) {
    let (server, awaited, longest_ms) = (server.to_owned(), awaited.to_owned(), millis(remaining));
    emit(move || {
        let message =
            format!("new locks pause for up to {remaining:.1?}, so that held ones stay exclusive");
        if is_incident {
            tracing::warn!(
                target: CONFIG_TARGET, event = "pause_started", server, cause, longest_ms, awaited, "{message}"
            );
        } else {
            event!(
                info,
                pause_started,
                server,
                cause,
                longest_ms,
                awaited,
                "{message}"
            );
        }
    });
}

/// Reports that a master grants locks again, `paused` after the start of its era.
pub(crate) fn pause_ended(server: &str, cause: &'static str, paused: Duration) {
    let (server, paused_ms) = (server.to_owned(), millis(paused));
    emit(move || {
        event!(
            info,
            pause_ended,
            server,
            cause,
            paused_ms,
            "the pause of new locks has ended"
        );
    });
}

/// Warns of a server whose evictions have removed a lock, or delayed one.
pub(crate) fn evicting(server: &str, policy: &str) {
    let (server, policy) = (server.to_owned(), policy.to_owned());
    emit(move || {
        tracing::warn!(
            target: CONFIG_TARGET, event = "evicting", server, policy,
            "the server evicts keys that may be locks (maxmemory-policy {policy}), which delays each new \
             lock by up to 2 s; give it more memory, or keep locks on a server with the policy noeviction"
        );
    });
}

/// Reports that the client cannot protect its locks against some `events` on this server.
pub(crate) fn limited_protection(server: &str, events: &'static str, cause: &str) {
    let (server, cause) = (server.to_owned(), cause.to_owned());
    emit(move || {
        event!(
            warn,
            limited_protection,
            server,
            cause,
            "{events} can give a lock two holders on this server; run `leasehold doctor`"
        );
    });
}
