//! What Java's clients go by: until when each who waits counts as waiting.

use std::collections::HashMap;

use leasehold_test::Random;

use crate::fair::bench::{ALLOWANCE, Bench, LEAD, PLACE, SLACK, java, ours};

/// What a Java client waits that was not told how long.
const ALWAYS: i64 = ALLOWANCE;

/// A queue before a lock that one of ours holds.
async fn held() -> (Bench, String) {
    let (bench, holder) = (Bench::new().await, ours(0));
    assert!(bench.asks(&holder).await);
    (bench, holder)
}

#[tokio::test]
async fn javas_clients_pass_the_dead_by_after_six_times_the_place() {
    let (bench, holder) = held().await;
    let dead = [1, 2, 3].map(ours);
    for hold in &dead {
        assert!(!bench.asks(hold).await);
    }
    let next = java(1);
    assert!(!bench.java("acquire", &next, ALWAYS, 0).await);
    // Whatever they wait before: the last sign of life counts.
    bench.age(PLACE / 3).await;
    assert_eq!(bench.attend(&dead).await, "[true, true, true]");
    bench.leaves(&holder).await;
    bench.age(LEAD - SLACK).await;
    assert!(!bench.java("acquire", &next, ALWAYS, 0).await);
    bench.age(SLACK).await;
    assert!(bench.java("acquire", &next, ALWAYS, 0).await);
}

#[tokio::test]
async fn so_they_do_where_the_dead_stood_behind_one_of_theirs() {
    let (bench, holder) = held().await;
    let (first, dead, next) = (java(1), ours(1), java(2));
    assert!(!bench.java("acquire", &first, ALWAYS, 0).await);
    bench.age(100_000).await;
    assert!(!bench.asks(&dead).await);
    assert!(!bench.java("acquire", &next, ALWAYS, 0).await);
    bench.leaves(&holder).await;
    assert!(bench.java("acquire", &first, ALWAYS, 0).await);
    bench.leaves(&first).await;
    assert!(!bench.java("acquire", &next, ALWAYS, 0).await);
    bench.age(LEAD).await;
    assert!(bench.java("acquire", &next, ALWAYS, 0).await);
}

#[tokio::test]
async fn a_turn_that_is_not_taken_ends_for_javas_clients_too() {
    let (bench, holder) = held().await;
    let (turn, next) = (ours(1), java(1));
    assert!(!bench.asks(&turn).await);
    assert!(!bench.java("acquire", &next, ALWAYS, 0).await);
    bench.leaves(&holder).await;
    // Its client lives, but the future that waits is not polled.
    for _ in 0..2 {
        bench.age(PLACE / 3).await;
        assert_eq!(bench.attend(std::slice::from_ref(&turn)).await, "[true]");
    }
    bench.age(LEAD - 2 * (PLACE / 3)).await;
    assert!(bench.java("acquire", &next, ALWAYS, 0).await);
}

#[tokio::test]
async fn a_java_clock_may_be_fast_by_five_times_the_place() {
    let (bench, holder) = held().await;
    let waiting = ours(1);
    assert!(!bench.asks(&waiting).await);
    bench.age(PLACE - SLACK).await;
    bench.leaves(&holder).await;
    assert!(!bench.java("try", &java(1), ALWAYS, 5 * PLACE).await);
    assert_eq!(bench.queue().await, [&*waiting]);
    assert!(bench.asks(&waiting).await);
}

/// They take as much off from ours when they get the lock.
#[tokio::test]
async fn java_clients_that_wait_for_longer_do_not_throw_ours_out() {
    let (bench, mut holder) = held().await;
    let wait = 3 * ALWAYS;
    let (first, second, waiting) = (java(1), java(2), ours(1));
    for owner in [&first, &second] {
        assert!(!bench.java("acquire", owner, wait, 0).await);
    }
    assert!(!bench.asks(&waiting).await);
    for next in [first, second] {
        bench.age(PLACE / 3).await;
        bench.attend(std::slice::from_ref(&waiting)).await;
        bench.leaves(&holder).await;
        assert!(bench.java("acquire", &next, wait, 0).await);
        assert!(!bench.java("try", &java(3), ALWAYS, 0).await);
        assert_eq!(bench.queue().await.last(), Some(&waiting));
        holder = next;
    }
    bench.leaves(&holder).await;
    assert!(bench.asks(&waiting).await);
}

/// Java's clients take the dead away, but not their signs of life.
#[tokio::test]
async fn one_that_they_passed_by_is_not_counted_among_ours() {
    let (bench, holder) = held().await;
    let (dead, first, waiting) = (ours(1), java(1), ours(2));
    assert!(!bench.asks(&dead).await);
    assert!(!bench.java("acquire", &first, ALWAYS, 0).await);
    bench.age(LEAD).await;
    assert!(!bench.java("acquire", &first, ALWAYS, 0).await);
    assert_eq!(bench.queue().await, [&*first]);
    assert!(!bench.asks(&waiting).await);
    bench.attend(std::slice::from_ref(&waiting)).await;
    bench.leaves(&holder).await;
    assert!(bench.java("acquire", &first, ALWAYS, 0).await);
    assert!(!bench.java("try", &java(2), ALWAYS, 0).await);
    assert_eq!(bench.queue().await, [&*waiting]);
}

#[tokio::test]
async fn hundreds_of_ours_among_javas_live_by_a_few_calls() {
    let (bench, _holder) = held().await;
    let holds: Vec<_> = (1..300).map(ours).collect();
    for (number, hold) in (0..).zip(&holds) {
        if number % 50 == 0 {
            bench.java("acquire", &java(number), ALWAYS, 0).await;
        }
        bench.asks(hold).await;
    }
    let looks_and_changes = async || {
        let looks = bench.server.calls("zscore").await;
        looks + bench.server.calls("zadd").await + bench.server.calls("zrangebyscore").await
    };
    let before = looks_and_changes().await;
    assert!(!bench.attend(&holds).await.contains("false"));
    assert!(looks_and_changes().await - before < 8);
}

/// A Java client in the queue.
struct Java {
    /// How long it waits.
    wait: i64,
    /// From when on it has at least its wait. Of those of Java's in front of it the first to come
    /// counts: each adds to the score before it, which is older, and those between may leave.
    since: i64,
}

#[tokio::test]
async fn neither_side_shifts_the_other_into_the_past_nor_far_away() {
    let (bench, mut holder) = held().await;
    let mut random = Random::seeded("neither_side_shifts_the_other");
    let (mut javas, mut now) = (HashMap::<String, Java>::new(), 0);
    for number in 1..300 {
        let queue = bench.queue().await;
        let waits = |who: &String| javas.get(who).map(|java| java.wait);
        let step = random.between(0, 10);
        match step {
            0..4 if queue.len() < 8 => match random.between(0, 2) {
                0 => assert!(!bench.asks(&ours(number)).await),
                _ => {
                    let wait = *random.one_of(&[ALWAYS, ALWAYS, 60_000]);
                    let before = queue.iter().filter_map(|who| javas.get(who));
                    let since = before.fold(now, |since, java| since.min(java.since));
                    assert!(!bench.java("acquire", &java(number), wait, 0).await);
                    javas.insert(java(number), Java { wait, since });
                }
            },
            4 if !queue.is_empty() => {
                let who = random.one_of(&queue);
                match waits(who) {
                    None => _ = bench.leaves(who).await,
                    Some(wait) => _ = bench.java("leave", who, wait, 0).await,
                }
            }
            5..8 if !queue.is_empty() => {
                bench.leaves(&holder).await;
                holder.clone_from(&queue[0]);
                let has = match waits(&holder) {
                    None => bench.asks(&holder).await,
                    Some(wait) => bench.java("acquire", &holder, wait, 0).await,
                };
                assert!(has, "it is the turn of {holder} in {queue:?}");
            }
            8 => {
                now += PLACE / 3;
                bench.age(PLACE / 3).await;
                let mut ours = queue.clone();
                ours.retain(|who| !javas.contains_key(who));
                bench.attend(&ours).await;
            }
            _ => {}
        }
        let (queue, scores) = (bench.queue().await, bench.scores().await);
        for (place, (who, score)) in queue.iter().zip(&scores).enumerate() {
            let (score, java) = (score.unwrap(), javas.get(who));
            // Who has waited long enough goes; so does who counts as gone to its own library.
            if let Some(java) = java.filter(|java| java.since + java.wait <= now) {
                bench.java("leave", who, java.wait, 0).await;
                break;
            }
            let least = java.map_or(0, |java| java.since + java.wait - now);
            // After a sign of life in front of it as far as with Java's clients alone. Before that
            // also on account of those that went, in a queue that was never longer than eight.
            let mut until = queue.iter().take(place + 1);
            let told = step == 8 && until.any(|who| !javas.contains_key(who));
            let places = if told { place + 2 } else { 9 };
            let most = LEAD + ALLOWANCE * i64::try_from(places).unwrap();
            assert!(
                score > least - bench.elapsed() - 5 && score <= most,
                "{number}: {place}, {least} to {most}, of {scores:?} in {queue:?}"
            );
        }
    }
}
