//! The events of connections to servers.

use std::fmt::Display;

use super::labels::TARGET;
use super::metrics;
use crate::error::Error;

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
        let connection = self.as_str();
        tracing::debug!(name: "connected", target: TARGET, %server, connection, "connected");
    }

    pub(crate) fn disconnected(self, server: &impl Display, reason: &str) {
        let connection = self.as_str();
        tracing::warn!(
            name: "disconnected",
            target: TARGET,
            %server,
            connection,
            reason,
            "connection lost"
        );
    }

    pub(crate) fn unreachable(self, server: &impl Display, error: &Error) {
        let connection = self.as_str();
        tracing::warn!(
            name: "unreachable",
            target: TARGET,
            %server,
            connection,
            %error,
            "cannot connect; retrying"
        );
    }

    pub(crate) fn reconnected(self, server: &impl Display) {
        let connection = self.as_str();
        tracing::info!(
            name: "reconnected",
            target: TARGET,
            %server,
            connection,
            "reconnected"
        );
        metrics::count_reconnect(connection);
    }
}

/// Reports a failed connection to one sentinel. The others may still work.
pub(crate) fn sentinel_lost(sentinel: &impl Display, error: &Error) {
    tracing::debug!(target: TARGET, %sentinel, %error, "sentinel connection failed; retrying");
}

/// Reports that a connection is closed because the server has stopped replying.
pub(crate) fn unresponsive(server: &impl Display) {
    tracing::warn!(
        name: "silent",
        target: TARGET,
        %server,
        "server is unresponsive; reconnecting"
    );
}

/// Reports a setting that is ignored or unwise. The CLI prints the events of this target.
pub(crate) fn config_warning(message: &str) {
    tracing::warn!(target: "leasehold::config", "{message}");
}
