//! The events of connections to servers.

use std::fmt::Display;
use std::time::Duration;

use super::labels::{CONFIG_TARGET, event};
use super::metrics;
use super::relay::{emit, log};
use crate::error::Error;
use crate::model::millis;

/// What a connection is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ConnectionKind {
    Commands,
    PubSub,
}

impl ConnectionKind {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Commands => "commands",
            Self::PubSub => "announcements",
        }
    }

    pub(crate) fn connected(self, server: &impl Display) {
        let (server, connection) = (server.to_string(), self.as_str());
        emit(move || event!(debug, connected, %server, connection, "connected"));
    }

    pub(crate) fn disconnected(self, server: &impl Display, reason: &str) {
        let (server, connection, reason) = (server.to_string(), self.as_str(), reason.to_owned());
        emit(move || event!(warn, disconnected, %server, connection, reason, "connection lost"));
    }

    pub(crate) fn unreachable(self, server: &impl Display, error: &Error) {
        let (server, connection, error) = (server.to_string(), self.as_str(), error.to_string());
        emit(move || {
            event!(warn, unreachable, %server, connection, %error, "cannot connect; retrying");
        });
    }

    pub(crate) fn reconnected(self, server: &impl Display) {
        let (server, connection) = (server.to_string(), self.as_str());
        emit(move || {
            event!(info, reconnected, %server, connection, "reconnected");
            metrics::count_reconnect(connection);
        });
    }
}

/// Reports a failed connection to one sentinel. The others may still work.
pub(crate) fn sentinel_lost(sentinel: &impl Display, error: &Error) {
    log!(
        debug,
        sentinel_failed,
        "sentinel connection failed; retrying",
        sentinel,
        error
    );
}

/// Reports that a connection is closed because the server has stopped replying.
pub(crate) fn unresponsive(server: &impl Display) {
    let server = server.to_string();
    emit(move || event!(warn, silent, %server, "server is unresponsive; reconnecting"));
}

/// Reports a setting that is ignored or unwise. The CLI prints the events of this target.
pub(crate) fn config_warning(message: &str) {
    let message = message.to_owned();
    emit(move || tracing::warn!(target: CONFIG_TARGET, event = "config", "{message}"));
}

/// Warns that the default `ttl` exceeds the failover `grace`. The CLI omits this event by its name.
pub(crate) fn long_default_ttl(ttl: Duration, grace: Duration) {
    emit(move || {
        tracing::warn!(
            name: "long_default_ttl", target: CONFIG_TARGET, event = "config",
            "the default TTL ({ttl:?}) exceeds `failover_grace` ({grace:?}), so every lock without a \
             shorter TTL of its own fails; lower `ttl` or the URL's lock_ttl, or raise \
             `failover_grace` in every client"
        );
    });
}

/// Has the same target, so that the CLI prints it.
pub(crate) fn job_abandoned(lock: &str, host: &str) {
    let (lock, host) = (lock.to_owned(), host.to_owned());
    emit(move || {
        let message = "a run of the job ended without an outcome; check its host";
        tracing::warn!(target: CONFIG_TARGET, event = "job_abandoned", lock, host, "{message}");
    });
}

/// Reports that a master grants no lock for the `remaining` time. The CLI prints this too.
pub(crate) fn failover_grace(server: &str, cause: &'static str, remaining: Duration) {
    let server = server.to_owned();
    let remaining_ms = millis(remaining);
    emit(move || {
        tracing::warn!(
            target: CONFIG_TARGET, event = "failover_grace", server, cause, remaining_ms,
            "the master is in its failover grace, so new locks pause for {remaining:.1?}"
        );
    });
}
