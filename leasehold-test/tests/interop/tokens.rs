//! Fencing tokens of two libraries are one sequence.

use std::time::Duration;

use crate::fixture::{Scene, facts};

facts! { Redisson, fenced: {
    tokens_of_both_rise
} }

pub(crate) async fn tokens_of_both_rise(scene: &Scene) -> Option<Duration> {
    let mut last = 0;
    for round in 0..20 {
        let peer = if round % 3 == 0 {
            &scene.holder
        } else {
            &scene.other
        };
        let token = peer.lock(&scene.lock).await.as_u64();
        let token = token.expect("a fenced hold has a token");
        assert!(token > last, "{token} comes after {last}");
        last = token;
        peer.unlock(&scene.lock).await;
    }
    None
}
