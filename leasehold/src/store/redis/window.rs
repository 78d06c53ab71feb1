//! Limits the requests in flight on a connection to what its link has recently carried.
//!
//! A renewal can pass queued requests, but not those that are already written. As in TCP's slow
//! start, the limit doubles with each round trip, and falls again on an idle or slow connection.

use std::time::Duration;

use crate::model::Timestamp;

/// The limit of an idle connection. That many acquires are about the size of TCP's initial window.
const MIN_LIMIT: usize = 80;
const MAX_LIMIT: usize = 1024;
/// The time after which a reply counts half as much.
const HALF_LIFE: Duration = Duration::from_millis(125);

#[derive(Debug)]
pub(super) struct Window {
    in_flight: usize,
    recent_replies: usize,
    aged_at: Timestamp,
}

impl Window {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            in_flight: 0,
            recent_replies: 0,
            aged_at: now,
        }
    }

    /// Discounts the replies that have become older.
    pub(super) fn advance(&mut self, now: Timestamp) {
        let elapsed = now.since(self.aged_at);
        if elapsed >= HALF_LIFE {
            let halvings = elapsed.as_millis() / HALF_LIFE.as_millis();
            self.recent_replies >>= halvings.min(MAX_LIMIT.ilog2().into());
            self.aged_at = now;
        }
    }

    /// Returns the number of queued requests that may be sent.
    pub(super) fn room(&self) -> usize {
        (MIN_LIMIT + self.recent_replies).saturating_sub(self.in_flight)
    }

    pub(super) fn on_sent(&mut self, requests: usize) {
        self.in_flight += requests;
    }

    pub(super) fn on_replies(&mut self, replies: usize) {
        self.in_flight -= replies;
        self.recent_replies = (self.recent_replies + replies).min(MAX_LIMIT - MIN_LIMIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_origin(Duration::from_millis(millis))
    }

    #[test]
    fn a_fast_link_reaches_the_maximum_and_an_idle_one_returns_to_the_minimum() {
        for (round_trip, rounds) in [(1, 4), (50, 5), (200, 6)] {
            let mut window = Window::new(at(0));
            for round in 1..=rounds {
                let sent = window.room();
                window.on_sent(sent);
                window.advance(at(round * round_trip));
                window.on_replies(sent);
            }
            assert_eq!(window.room(), MAX_LIMIT, "{round_trip} ms");
            window.advance(at(3_600_000));
            assert_eq!(window.room(), MIN_LIMIT);
        }
    }

    #[test]
    fn a_link_that_carries_100_requests_per_second_has_about_that_many_in_flight() {
        let mut window = Window::new(at(0));
        for reply in 1..10_000 {
            window.on_sent(window.room());
            assert!(window.in_flight < 110);
            window.advance(at(reply * 10));
            window.on_replies(1);
        }
    }
}
