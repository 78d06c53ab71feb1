//! The time for which the default's `WAIT` commands block a connection.
//!
//! The requests behind a `WAIT` get their replies only when it ends. They get that much more time, because a
//! replica that lags must fail no call.

use std::ops::Range;
use std::time::Duration;

use crate::model::Timestamp;
use crate::model::roster::READING_INTERVAL;
use crate::store::Clock;
use crate::sync::Mutex;

/// How late an idle server can notice the timeout of a `WAIT`, with the default `hz`.
const SERVER_TICK: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Blocking {
    /// From the latest `WAIT` until its reply or its timeout. It includes an earlier one that overlaps it.
    latest: Mutex<Option<Range<Timestamp>>>,
}

impl Blocking {
    /// Awaits a `request` that has a `WAIT` with this `timeout`.
    pub(crate) async fn during<T>(&self, timeout: Duration, request: impl Future<Output = T>) -> T {
        let end = {
            let (latest, now) = (&mut *self.latest.lock(), Clock::Boot.now());
            latest.take_if(|it| it.end <= now);
            let time = latest.get_or_insert(now..now);
            time.end = time.end.after(timeout + SERVER_TICK);
            time.end
        };
        let reply = request.await;
        // Another `WAIT` may have followed this one.
        if let Some(time) = self.latest.lock().as_mut().filter(|it| it.end == end) {
            time.end = end.min(Clock::Boot.now());
        }
        reply
    }

    /// Returns for how long the latest `WAIT` may have blocked the connection since this time.
    pub(crate) fn delay_since(&self, since: Timestamp) -> Duration {
        let latest = self.latest.lock().clone();
        latest.map_or(Duration::ZERO, |it| it.end.since(it.start.max(since)))
    }

    /// Returns the `deadline` of a request from `queued_at`, plus the time that a `WAIT` may have taken from it.
    pub(crate) fn extend(&self, queued_at: Timestamp, deadline: Timestamp) -> Timestamp {
        // A request with little time left may share its deadline with an earlier one.
        let since = queued_at.min(deadline.before(READING_INTERVAL));
        deadline.after(self.delay_since(since))
    }

    /// Completes at the [extended](Self::extend) deadline.
    pub(crate) async fn expiry(&self, queued_at: Timestamp, deadline: Timestamp) {
        Clock::Boot.sleep_until(deadline).await;
        let extended = self.extend(queued_at, deadline);
        Clock::Boot.sleep_until(extended).await;
    }
}
