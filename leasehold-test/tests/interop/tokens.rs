//! Leasehold and Redisson issue fencing tokens from one sequence.

use std::time::Duration;

use crate::fixture::{Fixture, cases};

cases! { Redisson, fenced: {
    tokens_increase_across_libraries
} }

pub(crate) async fn tokens_increase_across_libraries(fixture: &Fixture) -> Option<Duration> {
    let mut last = 0;
    for round in 0..20 {
        let peer = if round % 3 == 0 {
            &fixture.holder
        } else {
            &fixture.other
        };
        let token = peer.lock(&fixture.lock).await.as_u64();
        let token = token.expect("a fenced hold has a token");
        assert!(token > last, "{token} comes after {last}");
        last = token;
        peer.unlock(&fixture.lock).await;
    }
    None
}
