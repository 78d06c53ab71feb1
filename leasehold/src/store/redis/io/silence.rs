//! Decides whether a connection is dead: it has requests in flight, and has received nothing for
//! two response timeouts.
//!
//! That depends neither on how long callers wait nor on how long a single reply takes. Written
//! bytes are no evidence, because the kernel accepts megabytes for a peer that is gone.

use std::io;
use std::sync::{Arc, OnceLock};
use std::task::Context;
use std::time::Duration;

use tokio::sync::Notify;

use super::timer::Timer;
use crate::model::Timestamp;
use crate::store::Clock;
use crate::sync::Mutex;

/// The longest time between two measurements, and the shortest silence that is reported.
const INTERVAL: Duration = Duration::from_millis(250);

/// The reason for which a silent connection has ended.
#[derive(Debug, thiserror::Error)]
#[error("the server has not replied for {0:?}")]
pub(crate) struct Unresponsive(pub(crate) Duration);

impl Unresponsive {
    pub(crate) fn find(cause: &io::Error) -> Option<&Self> {
        cause.get_ref()?.downcast_ref()
    }
}

/// What a connection's users share with its [`Monitor`].
#[derive(Default)]
pub(crate) struct Silence {
    /// Unset during the handshake, which has the connect timeout instead.
    response_timeout: OnceLock<Duration>,
    /// Notified whenever the monitor finds the server silent.
    pub(crate) noticed: Notify,
    /// When the latest silence began. Callers can read it even while the monitor cannot run.
    began: Mutex<Option<Timestamp>>,
}

impl Silence {
    /// Makes the connection measure its silences, and end if one is too long.
    pub(crate) fn limit(&self, response_timeout: Duration) {
        let _ = self.response_timeout.set(response_timeout);
    }

    /// Waits until the connection has made no progress for `length`, whatever the reason.
    pub(crate) async fn lasts(&self, length: Duration) {
        let mut due = Clock::Boot.now().after(length);
        let mut is_extended = false;
        loop {
            Clock::Boot.sleep_until(due).await;
            let now = Clock::Boot.now();
            if let Some(began) = *self.began.lock()
                && began.after(length) > now
            {
                due = began.after(length);
                is_extended = false;
            } else if is_extended {
                return;
            } else {
                // After a pause of the process, the connection needs time to read what has arrived.
                due = now.after(now.since(due).min(INTERVAL));
                is_extended = true;
            }
        }
    }
}

/// Measures the silence. It is part of the connection's task, so it runs only while that reads.
pub(super) struct Monitor {
    shared: Arc<Silence>,
    /// Since when the server owes a reply and has sent nothing. `None` if it owes none.
    since: Option<Timestamp>,
    /// It outlasts the request that started it, so that a busy connection needs few timers.
    timer: Option<Timer>,
}

impl Monitor {
    pub(super) fn new(shared: Arc<Silence>) -> Self {
        Self {
            shared,
            since: None,
            timer: None,
        }
    }

    /// Ends the current silence. The next one begins at `start`, and counts if a reply `is_owed`.
    pub(super) fn restart(&mut self, start: Timestamp, is_owed: bool) {
        self.since = is_owed.then_some(start);
        *self.shared.began.lock() = Some(start);
    }

    /// Fails if the connection is dead, and otherwise wakes the task for the next measurement.
    /// The task must have read all that has arrived.
    pub(super) fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let (Some(since), Some(&timeout)) = (&mut self.since, self.shared.response_timeout.get())
        else {
            return Ok(());
        };
        let limit = timeout.saturating_mul(2);
        while self
            .timer
            .as_mut()
            .is_none_or(|timer| timer.has_fired(context))
        {
            let now = Clock::Boot.now();
            if let Some(timer) = &self.timer {
                // A late timer means that this task could not run. After a pause of the process,
                // the runtime may not know yet that a reply has arrived.
                *since = since.after(now.since(timer.due.max(*since)));
            }
            let length = now.since(*since);
            if length >= limit {
                return Err(io::Error::new(io::ErrorKind::TimedOut, Unresponsive(limit)));
            }
            if length >= INTERVAL {
                self.shared.noticed.notify_one();
            }
            let delay = limit.saturating_sub(length).min(INTERVAL);
            self.timer = Some(Timer::new(now.after(delay)));
        }
        Ok(())
    }
}
