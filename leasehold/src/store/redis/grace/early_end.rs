//! Tells the callers that sleep through a grace when it ends earlier than they were told.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;

use super::marker::Era;
use crate::error::Error;
use crate::model::Timestamp;
use crate::store::Clock;

#[derive(Clone, Copy)]
struct Grace {
    /// Identifies the era. Each reading of one era gives a slightly different `end`.
    era_start: i64,
    end: Timestamp,
}

impl Grace {
    /// Returns `true` if a caller that waits for this grace must retry because of the `latest` one.
    fn is_shortened_by(self, latest: Option<Self>) -> bool {
        match latest {
            Some(latest) => latest.era_start != self.era_start && latest.end < self.end,
            None => Clock::Boot.is_before(self.end),
        }
    }
}

/// The grace of the latest era that the client has read, or `None` if that grace is over.
///
/// Each caller compares it with the grace in its own error. A caller therefore also notices a
/// reading that has preceded its sleep, or that has overtaken its reply.
#[derive(Default)]
pub(super) struct LatestGrace(watch::Sender<Option<Grace>>);

impl LatestGrace {
    pub(super) fn set(&self, grace: Option<(Era, Timestamp)>) {
        let grace = grace.map(|(era, end)| Grace {
            era_start: era.start,
            end,
        });
        self.0.send_if_modified(|latest| {
            let previous = std::mem::replace(latest, grace);
            previous.map(|it| it.era_start) != grace.map(|it| it.era_start)
        });
    }

    /// Creates the error for a new hold that the grace of `era` prevents for the `remaining` time.
    pub(super) fn error(&self, server: &str, era: Era, remaining: Duration) -> Error {
        let own = Grace {
            era_start: era.start,
            end: Clock::Boot.now().after(remaining),
        };
        let latest = self.0.subscribe();
        Error::in_grace(server, era.cause, remaining, move || {
            let mut latest = latest.clone();
            Box::pin(async move {
                let is_shortened = |latest: &Option<Grace>| own.is_shortened_by(*latest);
                if latest.wait_for(is_shortened).await.is_err() {
                    pending::<()>().await;
                }
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn era(start: i64) -> Era {
        Era {
            start,
            age: Duration::ZERO,
            cause: "replid",
        }
    }

    /// Returns whether a caller with a minute left in era 1 wakes after these readings.
    fn wakes_after(readings: &[Option<(i64, Duration)>]) -> bool {
        let latest = LatestGrace::default();
        for reading in readings {
            latest.set(reading.map(|(start, left)| (era(start), Clock::Boot.now().after(left))));
        }
        let error = latest.error("server", era(1), MINUTE);
        drop(latest);
        error.grace_ends_early().now_or_never().is_some()
    }

    #[test]
    fn a_reading_that_has_overtaken_the_callers_reply_wakes_it() {
        assert!(wakes_after(&[Some((1, MINUTE)), None]));
        assert!(wakes_after(&[Some((1, MINUTE)), Some((0, MINUTE / 2))]));
    }

    #[test]
    fn jitter_a_later_end_and_a_dropped_client_wake_no_caller() {
        assert!(!wakes_after(&[Some((1, MINUTE / 2))]));
        assert!(!wakes_after(&[Some((1, MINUTE)), Some((2, MINUTE * 2))]));
    }

    #[test]
    fn a_grace_that_has_run_out_has_not_ended_early() {
        let error = LatestGrace::default().error("server", era(1), Duration::ZERO);
        assert!(error.grace_ends_early().now_or_never().is_none());
    }

    #[test]
    fn a_round_without_a_quorum_wakes_when_any_grace_ends_early() {
        let servers = [(); 3].map(|()| LatestGrace::default());
        let answers = servers.each_ref().map(|latest| {
            latest.set(Some((era(1), Clock::Boot.now().after(MINUTE))));
            crate::error::Answer::Failed(latest.error("server", era(1), MINUTE))
        });
        let mut early_end =
            Error::no_quorum(answers.map(|answer| (String::new(), answer))).grace_ends_early();
        assert!((&mut early_end).now_or_never().is_none());
        servers[2].set(None);
        assert!(early_end.now_or_never().is_some());
    }
}
