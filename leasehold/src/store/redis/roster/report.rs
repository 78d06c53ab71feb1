//! Tells the logs and the callers what the readings show.

use std::time::Duration;

use super::script::Reply;
use crate::error::{Error, PauseKind, never};
use crate::model::Timestamp;
use crate::model::roster::{Cause, EraId, Question, UNKNOWN_ERA, USUAL_PAUSE};
use crate::telemetry;

#[derive(Default)]
pub(super) struct Reports {
    /// Begins the message of a call that a closed era has failed.
    pause: String,
    /// The latest closed era, until a reading finds an open one, and whether the client has warned of it.
    reported: Option<(EraId, bool)>,
    /// Since when the replicas keep the client from acquiring locks.
    awaits_replicas_since: Option<Timestamp>,
    policy: String,
    has_reported_eviction: bool,
    has_reported_limit: bool,
}

impl Reports {
    pub(super) fn on_reading(&mut self, server: &str, question: &Question, reply: &Reply) {
        let reading = &reply.reading;
        self.policy.clone_from(&reply.policy);
        if question.has_evicted_lock {
            self.report_eviction(server);
        }
        if !reading.sees_restarts {
            let cause = "scripts cannot read its run ID with INFO";
            self.report_limit(server, "an eviction, or a restart from a snapshot", cause);
        }
        let cause = reading.cause.describe();
        let Some(remaining) = reading.pause else {
            if self.reported.take().is_some() {
                telemetry::pause_ended(server, cause, reply.reading.age);
            }
            return;
        };
        let awaited = reply.describe_wait();
        // A new client cannot tell a flush from first use, unless other clients hold up the era.
        let is_incident = reading.cause != Cause::MissingRoster
            || question
                .checked
                .as_ref()
                .is_some_and(|era| *era != reading.era && **era != *UNKNOWN_ERA)
            || !(reply.awaits_floor || remaining.is_zero());
        let is_known = |(era, has_warned): &(EraId, bool)| {
            *era == reading.era && (*has_warned || !is_incident)
        };
        if !self.reported.as_ref().is_some_and(is_known) {
            self.reported = Some((reading.era.clone(), is_incident));
            telemetry::pause_started(server, cause, remaining, &awaited, is_incident);
        }
        self.pause = format!(
            "{server} lets its clients restore their locks ({cause}), and waits for {awaited}"
        );
    }

    /// Records until when the replicas of `server` keep the client from acquiring locks.
    pub(super) fn on_admission(&mut self, server: &str, end: Option<Timestamp>, now: Timestamp) {
        const CAUSE: &str = "a replica does not answer, and may have replaced the master";
        match (self.awaits_replicas_since, end) {
            (None, Some(end)) => {
                self.awaits_replicas_since = Some(now);
                let remaining = end.since(now);
                telemetry::pause_started(
                    server,
                    CAUSE,
                    remaining,
                    "that replica",
                    remaining > USUAL_PAUSE,
                );
            }
            (Some(since), None) => {
                self.awaits_replicas_since = None;
                telemetry::pause_ended(server, CAUSE, now.since(since));
            }
            _ => {}
        }
    }

    pub(super) fn on_refused_wait(&mut self, server: &str, error: &Error) {
        self.report_limit(server, "a failover", &error.to_string());
    }

    pub(super) fn on_refusal(&mut self, server: &str, error: &Error) {
        self.report_limit(
            server,
            "a restart, a flush or an eviction",
            &error.to_string(),
        );
    }

    fn report_limit(&mut self, server: &str, events: &'static str, cause: &str) {
        if !std::mem::replace(&mut self.has_reported_limit, true) {
            telemetry::limited_protection(server, events, cause);
        }
    }

    fn report_eviction(&mut self, server: &str) {
        if !std::mem::replace(&mut self.has_reported_eviction, true) {
            telemetry::evicting(server, &self.policy);
        }
    }

    pub(super) fn describe_pause(&self, remaining: Duration) -> String {
        format!(
            "{}; it grants no lock for up to {remaining:.1?}",
            self.pause
        )
    }

    /// Returns the error for a grant that counts only after the `remaining` time.
    pub(super) fn tentative(&mut self, server: &str, remaining: Duration) -> Error {
        self.report_eviction(server);
        let message = format!(
            "{server} has just evicted keys (maxmemory-policy {}), so a new lock counts only after \
             {remaining:.1?}",
            self.policy
        );
        Error::paused(message, PauseKind::Tentative, remaining, never)
    }
}
