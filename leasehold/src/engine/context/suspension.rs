//! The time in which the whole process was stopped, as on a laptop or a paused VM.
//!
//! That time does not count toward an outage limit: the client could neither retry a request nor
//! replace a dead connection. It still counts toward leases and timeouts.
//!
//! No code of the application can block the renewal thread, so a long gap between two of its ticks is
//! a *stop*. A client without that thread cannot tell a stop from a blocked runtime, and records none.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::clock::SUSPEND_POLL_INTERVAL as TICK;
use crate::sync::Mutex;

/// A shorter gap between two ticks may come from a busy machine.
const MIN_STOP: Duration = Duration::from_secs(5);
/// A process is throttled if it has more gaps than this without running for a whole tick in between.
/// Those count as running time, because an outage would otherwise never reach its limit.
const MAX_GAPS_IN_A_ROW: u32 = 2;
/// The process runs for a tick between two stops, so these cover at least its last minute of running time.
const MAX_STOPS: usize = 64;

/// The latest stops of the process. The default value records none.
#[derive(Default)]
pub(crate) struct StoppedTime(Option<Mutex<History>>);

struct History {
    ticked_at: Timestamp,
    /// Oldest first.
    stops: VecDeque<Stop>,
}

struct Stop {
    start: Timestamp,
    end: Timestamp,
    gaps: u32,
}

impl StoppedTime {
    /// Starts to record stops. The renewal thread must poll [`run`](Self::run) from now on.
    pub(crate) fn recording() -> Self {
        Self(Some(Mutex::new(History::new(Clock::Boot.now()))))
    }

    pub(crate) async fn run(&self) -> Infallible {
        let Some(history) = &self.0 else {
            return pending().await;
        };
        loop {
            Clock::Boot.sleep(TICK).await;
            history.lock().tick(Clock::Boot.now());
        }
    }

    /// Returns when the process has run for `limit` after `since`, unless it is stopped again.
    pub(crate) fn deadline(&self, since: Timestamp, limit: Duration) -> Timestamp {
        match &self.0 {
            Some(history) => history.lock().deadline(since, limit, Clock::Boot.now()),
            None => since.after(limit),
        }
    }
}

impl History {
    fn new(now: Timestamp) -> Self {
        Self {
            ticked_at: now,
            stops: VecDeque::new(),
        }
    }

    fn deadline(&mut self, since: Timestamp, limit: Duration, now: Timestamp) -> Timestamp {
        // After a stop, the caller may run before the renewal thread does.
        if self.has_gap_before(now) {
            self.tick(now);
        }
        let mut deadline = since.after(limit);
        for stop in &self.stops {
            if stop.gaps <= MAX_GAPS_IN_A_ROW && stop.start < deadline {
                deadline = deadline.after(stop.end.since(stop.start.max(since)));
            }
        }
        deadline
    }

    fn has_gap_before(&self, now: Timestamp) -> bool {
        now.since(self.ticked_at) > MIN_STOP
    }

    fn tick(&mut self, now: Timestamp) {
        if self.has_gap_before(now) {
            self.record_gap(self.ticked_at, now);
        }
        self.ticked_at = now;
    }

    fn record_gap(&mut self, start: Timestamp, end: Timestamp) {
        if let Some(last) = self.stops.back_mut()
            && start.since(last.end) < TICK
        {
            last.end = end;
            last.gaps = last.gaps.saturating_add(1);
            return;
        }
        if self.stops.len() == MAX_STOPS {
            self.stops.pop_front();
        }
        self.stops.push_back(Stop {
            start,
            end,
            gaps: 1,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_origin(Duration::from_secs(seconds))
    }

    fn with_ticks(ticks: impl IntoIterator<Item = u64>) -> History {
        let mut history = History::new(at(0));
        for tick in ticks {
            history.tick(at(tick));
        }
        history
    }

    #[test]
    fn only_the_stops_within_a_limit_postpone_its_deadline() {
        let mut history = with_ticks([1, 2, 42, 43, 48, 49, 69, 70]);
        let mut deadline = |since, limit| history.deadline(at(since), limit, at(70));
        assert_eq!(deadline(1, LIMIT), at(91));
        assert_eq!(deadline(40, LIMIT), at(92));
        assert_eq!(deadline(69, LIMIT), at(99));
        assert_eq!(deadline(1, Duration::from_secs(3)), at(44));
        assert_eq!(deadline(1, Duration::MAX), Timestamp::NEVER);
    }

    #[test]
    fn a_caller_notices_a_stop_before_the_next_tick() {
        let mut history = with_ticks([1, 2]);
        assert_eq!(history.deadline(at(0), LIMIT, at(7)), at(30));
        assert_eq!(history.deadline(at(0), LIMIT, at(42)), at(70));
        assert_eq!(history.deadline(at(0), LIMIT, at(43)), at(70));
    }

    #[test]
    fn a_limit_ends_although_the_thread_never_ticks() {
        let mut history = with_ticks([]);
        let deadlines = [10, 20, 30].map(|now| history.deadline(at(0), LIMIT, at(now)));
        assert_eq!(deadlines, [40, 50, 30].map(at));
    }

    #[test]
    fn only_the_latest_stops_are_kept() {
        let mut history = with_ticks((1..=100).flat_map(|stop| [stop * 11 - 1, stop * 11]));
        let limit = Duration::from_secs(5000);
        assert_eq!(history.deadline(at(0), limit, at(1100)), at(5640));
    }
}
