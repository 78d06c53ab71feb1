//! Finds out whether an unknown error means that the server refuses all writes.
//!
//! Servers word the failure of a command inside a script in many ways. The same refusal of a plain
//! command has a documented code, so the client sends a write that changes nothing.

use std::time::Duration;

use super::connection::Connection;
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::temporary_key::TemporaryKey;
use crate::store::redis::error::{self, Subject};
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::resp::Value;
use crate::store::redis::slots::hash_tag;
use crate::sync::Mutex;

/// How long one refused probe explains the errors of all callers.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// A request that has got an unknown error.
pub(crate) struct Failure<'a> {
    pub(crate) message: &'a str,
    pub(crate) key: &'a str,
    pub(crate) queued_at: Timestamp,
}

/// The latest outage that the probes on one connection have shown.
#[derive(Clone, Copy, Default)]
enum Outage {
    #[default]
    None,
    /// A probe was refused, or the next one sent, at this time.
    Ongoing(Timestamp),
    /// The first probe after the outage succeeded at this time.
    Ended(Timestamp),
}

#[derive(Default)]
pub(crate) struct OutageDetector(Mutex<Outage>);

impl OutageDetector {
    /// Returns `true` if the server may have been refusing all writes when the request failed.
    pub(crate) async fn explains(
        &self,
        failure: Failure<'_>,
        connection: &Connection,
        deadline: Timestamp,
    ) -> bool {
        if let Outage::Ongoing(probed_at) = &mut *self.0.lock() {
            if Clock::Boot.is_before(probed_at.after(PROBE_INTERVAL)) {
                return true;
            }
            *probed_at = Clock::Boot.now();
        }
        let delete = TemporaryKey::new(Some(hash_tag(failure.key))).delete();
        let Ok(reply) = connection.send(&delete, Priority::High, deadline).await else {
            return true;
        };
        let now = Clock::Boot.now();
        let mut outage = self.0.lock();
        *outage = match *outage {
            _ if shows_outage(&reply, failure.message) => Outage::Ongoing(now),
            Outage::Ongoing(_) => Outage::Ended(now),
            unchanged => unchanged,
        };
        match *outage {
            Outage::None => false,
            Outage::Ongoing(_) => true,
            // The outage can end between a request and its probe.
            Outage::Ended(ended_at) => failure.queued_at <= ended_at,
        }
    }
}

fn shows_outage(probe_reply: &Value, request_error: &str) -> bool {
    let Value::ServerError(rejection) = probe_reply else {
        return false;
    };
    let class = error::classify(rejection, "");
    match class.subject {
        // Another command on another key has failed in the same way.
        Subject::Unknown => error::server_message(rejection) == request_error,
        Subject::Request | Subject::Connection | Subject::Server => class.error.is_retryable(),
    }
}
