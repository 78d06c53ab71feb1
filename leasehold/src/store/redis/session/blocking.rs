//! The time for which the default's `WAIT` commands block a connection.
//!
//! The requests behind a `WAIT` get their replies only when it ends. That time counts toward no deadline, because a
//! replica that lags must fail no call.

use std::ops::Range;
use std::time::Duration;

use crate::model::Timestamp;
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

    /// Returns for how long a `WAIT` may have delayed what has begun at `start`.
    pub(crate) fn delay_since(&self, start: Timestamp) -> Duration {
        let latest = self.latest.lock().clone();
        latest.map_or(Duration::ZERO, |it| it.end.since(it.start.max(start)))
    }

    /// Completes at the `deadline` of what has begun at `start`, or as much later as a `WAIT` has delayed it.
    pub(crate) async fn expiry(&self, start: Timestamp, deadline: Timestamp) {
        Clock::Boot.sleep_until(deadline).await;
        let delay = self.delay_since(start);
        // A caller that has allowed no time must not wait at all.
        if start < deadline && !delay.is_zero() {
            Clock::Boot.sleep_until(deadline.after(delay)).await;
        }
    }
}
