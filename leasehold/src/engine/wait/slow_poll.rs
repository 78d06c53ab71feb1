//! The slow poll, which bounds how long a waiter sleeps after it has missed a notification.
//!
//! Waiters whose requests would get the same reply form a group with one timer. The first member
//! that wakes when it is due sends the request, and shares a result that concerns the others. No
//! member is appointed, so a future that is no longer polled delays nobody.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::engine::base::shared::Shared;
use crate::model::Timestamp;
use crate::model::leader::Leader;
use crate::sync::Mutex;

const MIN_INTERVAL_MS: u64 = 1_500;
const MAX_INTERVAL_MS: u64 = 2_000;
/// The interval while no notification can arrive.
const UNSUBSCRIBED_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the time until the next poll, with jitter so that clients do not poll together.
pub(crate) fn interval(shared: &Shared) -> Duration {
    if shared.has_slow_poll() {
        Duration::from_millis(fastrand::u64(MIN_INTERVAL_MS..=MAX_INTERVAL_MS))
    } else {
        Duration::MAX
    }
}

/// What a poll has found.
#[derive(Clone, Debug, Default)]
pub(crate) enum PollResult {
    /// The waiters can acquire the lock.
    #[default]
    Available,
    Leader(Option<Leader>),
}

/// When a waiter polls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PollMode {
    Subscribed,
    Unsubscribed,
    /// Never, because the heartbeat of a fair lock polls for it.
    Heartbeat,
}

/// Why [`SlowPoll::wait`] has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PollEvent {
    /// The caller must send the group's poll.
    Due,
    /// Another member's poll has found something.
    Shared,
}

/// The timer and the latest result of a group.
#[derive(Debug, Default)]
pub(super) struct PollGroup {
    /// `None` until a member waits.
    timer: Mutex<Option<Timer>>,
    results: watch::Sender<PollResult>,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    started: Timestamp,
    interval: Duration,
}

impl Timer {
    fn start(shared: &Shared) -> Self {
        Self {
            started: shared.clock.now(),
            interval: interval(shared),
        }
    }

    fn due(self, mode: PollMode) -> Timestamp {
        match mode {
            PollMode::Subscribed => self.started.after(self.interval),
            PollMode::Unsubscribed => self.started.after(UNSUBSCRIBED_INTERVAL),
            PollMode::Heartbeat => Timestamp::NEVER,
        }
    }
}

impl PollGroup {
    pub(super) fn join(self: &Arc<Self>) -> SlowPoll {
        SlowPoll {
            results: self.results.subscribe(),
            group: Arc::clone(self),
        }
    }

    /// Wakes the members that `result` concerns.
    pub(super) fn share(&self, result: PollResult) {
        self.results.send_replace(result);
    }

    /// Restarts the timer and returns `None` if a poll is due. Otherwise returns when it will be.
    fn claim(&self, shared: &Shared, mode: PollMode) -> Option<Timestamp> {
        let mut timer = self.timer.lock();
        let due = timer.get_or_insert_with(|| Timer::start(shared)).due(mode);
        if shared.clock.is_before(due) {
            return Some(due);
        }
        *timer = Some(Timer::start(shared));
        None
    }
}

/// Membership in a group.
#[derive(Clone, Debug)]
pub(crate) struct SlowPoll {
    group: Arc<PollGroup>,
    results: watch::Receiver<PollResult>,
}

impl SlowPoll {
    /// Discards the results so far. The caller must check the lock afterwards.
    pub(crate) fn mark_seen(&mut self) {
        self.results.mark_unchanged();
    }

    /// Restarts the timer, after a reply that tells the whole group that the lock is busy.
    pub(crate) fn postpone(&self, shared: &Shared) {
        *self.group.timer.lock() = Some(Timer::start(shared));
    }

    pub(crate) fn share(&mut self, result: PollResult) {
        self.group.share(result);
        self.mark_seen();
    }

    /// Waits until this member must poll, or a result since the last mark `is_relevant`.
    pub(crate) async fn wait(
        mut self,
        shared: &Shared,
        mode: PollMode,
        is_relevant: impl Fn(&PollResult) -> bool,
    ) -> PollEvent {
        while let Some(due) = self.group.claim(shared, mode) {
            let result = shared.clock.timeout_at(due, self.results.changed()).await;
            if result.is_some() && is_relevant(&self.results.borrow_and_update()) {
                return PollEvent::Shared;
            }
        }
        PollEvent::Due
    }
}
