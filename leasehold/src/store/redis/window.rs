//! Limits the requests in flight on a connection, so that a backlog waits in the client.
//!
//! A renewal can pass queued requests, but not those that are already written. While requests wait,
//! the limit doubles with each round trip whose replies are on time, and halves with each other.

use std::time::Duration;

use crate::model::Timestamp;

const MIN_LIMIT: usize = 16;
/// The limit without a backlog. That many acquires are about the size of TCP's initial window.
const INITIAL_LIMIT: usize = 80;
const MAX_LIMIT: usize = 1024;
/// A reply is late if it takes this much longer than the fastest since just before the backlog.
const MAX_DELAY: Duration = Duration::from_millis(200);
/// How long a backlog's limit stays in use after it has ended.
const LIFETIME: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Window {
    in_flight: usize,
    limit: usize,
    fastest: Duration,
    /// When the requests in flight were last seen above the initial limit or at the current one.
    needed_at: Option<Timestamp>,
}

impl Window {
    pub(super) fn new() -> Self {
        Self {
            in_flight: 0,
            limit: INITIAL_LIMIT,
            fastest: Duration::MAX,
            needed_at: None,
        }
    }

    /// Forgets a limit that has not been needed lately, because the link may have changed.
    pub(super) fn advance(&mut self, now: Timestamp) {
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
    pub(super) fn room(&self) -> usize {
        self.limit.saturating_sub(self.in_flight)
    }

    pub(super) fn on_sent(&mut self, requests: usize) {
        self.in_flight += requests;
    }

    pub(super) fn on_replies(&mut self, replies: usize, latency: Duration) {
        self.in_flight -= replies;
        if self.needed_at.is_none() {
            self.fastest = latency;
            return;
        }
        self.fastest = self.fastest.min(latency);
        self.limit = if latency > self.fastest + MAX_DELAY {
            self.limit
                .saturating_sub(replies.div_ceil(2))
                .max(MIN_LIMIT)
        } else {
            (self.limit + replies).min(MAX_LIMIT)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills the window `rounds` times, and returns the number of requests in each round.
    fn fill(window: &mut Window, rounds: usize, millis: impl Fn(usize) -> usize) -> Vec<usize> {
        let latency = |requests| Duration::from_millis(millis(requests) as u64);
        let mut now = Timestamp::from_origin(Duration::ZERO);
        window.on_sent(1);
        window.on_replies(1, latency(1));
        let round = |_| {
            let sent = window.room();
            window.on_sent(sent);
            now = now.after(latency(sent));
            window.advance(now);
            window.on_replies(sent, latency(sent));
            sent
        };
        (0..rounds).map(round).collect()
    }

    #[test]
    fn the_limit_doubles_at_any_distance_until_the_backlog_has_ended() {
        for round_trip in [1, 50, 1500] {
            let mut window = Window::new();
            assert_eq!(
                fill(&mut window, 5, |_| round_trip),
                [80, 160, 320, 640, 1024]
            );
            window.advance(Timestamp::from_origin(Duration::from_secs(60)));
            assert_eq!(window.room(), 80);
        }
    }

    #[test]
    fn the_limit_falls_on_a_link_that_carries_100_requests_per_second() {
        let rounds = fill(&mut Window::new(), 100, |requests| requests * 10);
        assert!(rounds[1..].iter().all(|&sent| sent <= 40), "{rounds:?}");
    }
}
