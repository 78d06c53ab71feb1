//! Limits the requests in flight on a connection, so that a backlog waits in the client.
//!
//! A renewal can pass queued requests, but not those that are already written. While requests wait,
//! the limit doubles with each round trip whose replies are on time, and halves otherwise.

use std::time::Duration;

use crate::model::Timestamp;

/// With so few requests in flight, a delay is caused by the distance or the runtime, not by them.
const MIN_LIMIT: usize = 16;
/// The limit without a backlog. That many acquires are about the size of TCP's initial window.
const INITIAL_LIMIT: usize = 80;
const MAX_LIMIT: usize = 1024;
/// A reply is late if it takes this much longer than the baseline.
const MAX_DELAY: Duration = Duration::from_millis(100);
/// Replaces [`MAX_DELAY`] during an overload, so that new calls finish before their timeouts.
const MAX_OVERLOAD_DELAY: Duration = Duration::from_millis(20);
/// How long a backlog's limit stays in use after it has ended.
const LIFETIME: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Window {
    in_flight: usize,
    limit: usize,
    /// The latency of the last write that left few requests in flight, or else of the first one.
    baseline: Option<Duration>,
    /// When the requests in flight were last seen above the initial limit or at the current one.
    needed_at: Option<Timestamp>,
}

/// Describes the requests that were written together. A TLS record delays all of them equally.
#[derive(Clone, Copy)]
pub(crate) struct Write {
    at: Timestamp,
    leaves_few_in_flight: bool,
    max_delay: Duration,
}

impl Window {
    pub(crate) fn new() -> Self {
        Self {
            in_flight: 0,
            limit: INITIAL_LIMIT,
            baseline: None,
            needed_at: None,
        }
    }

    /// Forgets a limit that has not been needed lately, because the link may have changed.
    pub(crate) fn advance(&mut self, now: Timestamp) {
        if self.in_flight >= self.limit.min(INITIAL_LIMIT) {
            self.needed_at = Some(now);
        } else if self
            .needed_at
            .take_if(|at| now.since(*at) > LIFETIME)
            .is_some()
        {
            self.limit = INITIAL_LIMIT;
        }
    }

    /// Returns the number of queued requests that may be sent.
    pub(crate) fn room(&self) -> usize {
        self.limit.saturating_sub(self.in_flight)
    }

    /// Describes a write of up to this many requests.
    pub(crate) fn write(&self, requests: usize, is_overloaded: bool, now: Timestamp) -> Write {
        Write {
            at: now,
            leaves_few_in_flight: self.in_flight + requests <= MIN_LIMIT,
            max_delay: if is_overloaded {
                MAX_OVERLOAD_DELAY
            } else {
                MAX_DELAY
            },
        }
    }

    pub(crate) fn on_sent(&mut self, requests: usize) {
        self.in_flight += requests;
    }

    pub(crate) fn on_replies(&mut self, replies: usize, write: Write, now: Timestamp) {
        let latency = now.since(write.at);
        self.in_flight -= replies;
        let known = self.baseline.filter(|_| !write.leaves_few_in_flight);
        // A much faster reply shows that the baseline included a pause. Jitter must not lower it.
        let baseline = known.map_or(latency, |known| known.min(latency + MAX_DELAY));
        self.baseline = Some(baseline);
        if self.needed_at.is_none() {
            return;
        }
        let limit = if latency > baseline + write.max_delay {
            self.limit.saturating_sub(replies.div_ceil(2))
        } else {
            self.limit + replies
        };
        self.limit = limit.clamp(MIN_LIMIT, MAX_LIMIT);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    fn at(millis: usize) -> Timestamp {
        Timestamp::from_origin(Duration::from_millis(millis as u64))
    }

    /// Keeps the window full for 20 s, on a link that takes `cost` ms per request. Returns the
    /// number of requests in flight in each millisecond.
    fn simulate(
        window: &mut Window,
        cost: usize,
        round_trip: impl Fn(usize) -> usize,
    ) -> Vec<usize> {
        let (mut batches, mut busy_until) = (VecDeque::<(_, _, usize)>::new(), 0);
        let tick = |now| {
            window.advance(at(now));
            while let Some(&(requests, write, _)) = batches.front().filter(|&&(.., due)| due <= now)
            {
                window.on_replies(requests, write, at(now));
                batches.pop_front();
            }
            let write = window.write(window.room(), false, at(now));
            while let requests @ 1.. = window.room().min(32) {
                busy_until = now.max(busy_until) + requests * cost;
                let due = busy_until + round_trip(now);
                window.on_sent(requests);
                batches.push_back((requests, write, due));
            }
            window.in_flight
        };
        let loads = (0..20_000).map(tick).collect();
        for (requests, write, due) in batches {
            window.on_replies(requests, write, at(due));
        }
        loads
    }

    #[test]
    fn the_limit_doubles_at_any_distance_until_the_backlog_has_ended() {
        for round_trip in [100, 1500] {
            let mut window = Window::new();
            let loads = simulate(&mut window, 0, |_| round_trip);
            let rounds = [1, 2, 3, 4, 5].map(|round| loads[round * round_trip - 1]);
            assert_eq!(rounds, [80, 160, 320, 640, 1024]);
            window.advance(at(60_000));
            assert_eq!(window.room(), 80);
        }
    }

    #[test]
    fn the_limit_stays_low_on_a_link_that_carries_125_requests_per_second() {
        let loads = simulate(&mut Window::new(), 8, |_| 1);
        // Only the first batch of 32 is on time, and raises the initial limit.
        let peak = loads.into_iter().max().unwrap();
        assert!(peak <= 112, "{peak}");
    }

    #[test]
    fn jitter_within_the_allowed_delay_does_not_slow_a_burst() {
        let round_trip = |now| if now == 0 { 100 } else { 150 + now % 50 };
        let loads = simulate(&mut Window::new(), 0, round_trip);
        assert!(loads[1_000..].iter().all(|&load| load == MAX_LIMIT));
    }

    #[test]
    fn one_pause_does_not_hide_a_slow_link() {
        let mut window = Window::new();
        let write = window.write(1, false, at(0));
        window.on_sent(1);
        window.on_replies(1, write, at(1_900));
        // A baseline of 1.9 s would allow over 500.
        let peak = simulate(&mut window, 8, |_| 1).into_iter().max().unwrap();
        assert!(peak <= 200, "{peak}");
    }

    #[test]
    fn the_limit_recovers_after_the_round_trip_has_become_longer() {
        let round_trip = |now| if now < 2_000 { 20 } else { 300 };
        let loads = simulate(&mut Window::new(), 0, round_trip);
        assert!(loads[6_000..].iter().all(|&load| load == MAX_LIMIT));
    }
}
