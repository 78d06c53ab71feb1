//! Steps that a client sends as native commands, merged scripts and hand-offs.

use std::time::Duration;

use leasehold::testing::{self, Call, RwCall};
use leasehold::{HoldId, Wire};
use leasehold_test::{Backend, Random};

use super::calls::{HOLDS, random_rw_call, random_ttl};
use super::names::Names;
use super::scenarios::acquire;
use super::step::{Foreign, Step};
use super::{Scenario, assert_matches_memory, only_the_lock};
use crate::inputs;

/// The comparison may try every order of a batch.
const MAX_BATCH: usize = 5;
/// Enough readers for a crowded lock.
const READERS: usize = 13;

/// Returns some of `holds`. Callers never share one.
fn distinct_holds(random: &mut Random, mut holds: Vec<String>) -> Vec<HoldId> {
    let count = 1 + inputs::index(random, holds.len().min(MAX_BATCH));
    let mut take = |_| holds.swap_remove(inputs::index(random, holds.len()));
    (0..count)
        .map(|index| take(index).parse().unwrap())
        .collect()
}

/// Asserts that the steps have made the client use the merged scripts that replace `scripts`.
async fn assert_merged(redis: Backend, scripts: &[&str]) {
    let Backend::Redis(server) = redis else {
        unreachable!("only a server runs scripts");
    };
    for (name, text) in testing::merged_scripts().filter(|(name, _)| scripts.contains(name)) {
        let script = redis::Script::new(text);
        let loaded: [bool; 1] = server.query(&["SCRIPT", "EXISTS", script.get_hash()]).await;
        assert!(loaded[0], "no step merged calls of {name}");
    }
}

fn mutex_acquire(
    random: &mut Random,
    wire: Wire,
    is_usually_fenced: bool,
    name: String,
    hold: HoldId,
) -> Call {
    let ttl = random_ttl(random);
    let fenced = is_usually_fenced != (random.between(0, 8) == 0);
    match wire {
        Wire::Redisson if fenced => Call::AcquireFenced {
            name,
            hold,
            count: 1,
            ttl,
        },
        Wire::Redisson => acquire(&name, hold, ttl),
        _ => Call::PlainAcquire {
            name,
            hold,
            ttl,
            fenced,
        },
    }
}

fn mutex_release(wire: Wire, name: String, hold: HoldId) -> Call {
    match wire {
        Wire::Redisson => Call::Release {
            name,
            hold,
            leave: 0,
            ttl: Duration::from_secs(30),
        },
        _ => Call::PlainRelease { name, hold },
    }
}

fn mutex_step(random: &mut Random, names: &Names, mut wire: Wire) -> Step {
    if random.between(0, 12) == 0 {
        wire = *random.one_of(&[Wire::Redisson, Wire::Plain]);
    }
    let name = |random: &mut Random| random.one_of(&names.same_slot).clone();
    let holds = distinct_holds(random, HOLDS[..3].iter().map(|&id| id.into()).collect());
    // Only neighbors of the same form are merged.
    let fenced = *random.one_of(&[false, true]);
    let (lock, holds) = (name(random), holds.into_iter());
    match random.between(0, 20) {
        0 => Foreign::age(random).into(),
        1 => Foreign::tamper(random).into(),
        2..8 => {
            let mut acquire = |hold| {
                let name = name(random);
                mutex_acquire(random, wire, fenced, name, hold)
            };
            Step::Together(holds.map(&mut acquire).collect())
        }
        8..14 => {
            let release = |hold| mutex_release(wire, name(random), hold);
            Step::Together(holds.map(release).collect())
        }
        _ => {
            let first = inputs::index(random, 3);
            let [old, new] = [first, (first + 1) % 3].map(|index| HOLDS[index].parse().unwrap());
            let release = mutex_release(wire, lock.clone(), old);
            Step::HandOff([release, mutex_acquire(random, wire, fenced, lock, new)])
        }
    }
}

#[tokio::test]
async fn shortcuts_of_mutexes_match_single_operations() {
    let scenario = Scenario {
        inspected: |names| names.same_slot.to_vec(),
        step: |random, names| mutex_step(random, names, Wire::Redisson),
    };
    let redis = assert_matches_memory("shortcuts of mutexes", scenario).await;
    assert_merged(redis, &["mutex_acquire"]).await;
}

#[tokio::test]
async fn shortcuts_of_plain_locks_match_single_operations() {
    let scenario = Scenario {
        inspected: |names| names.same_slot.to_vec(),
        step: |random, names| mutex_step(random, names, Wire::Plain),
    };
    let redis = assert_matches_memory("shortcuts of plain locks", scenario).await;
    // A server with a native command for it needs no merged release.
    assert_merged(redis, &["plain_acquire"]).await;
}

/// Passes one lock between two holds. In [`mutex_step`], the hold that hands off rarely has the lock.
fn hand_off_step(random: &mut Random, names: &Names, wire: Wire) -> Step {
    let first = inputs::index(random, 2);
    let [old, new] = [first, 1 - first].map(|index| HOLDS[index].parse().unwrap());
    let fenced = *random.one_of(&[false, true]);
    let acquire = mutex_acquire(random, wire, fenced, names.lock.clone(), new);
    Step::HandOff([mutex_release(wire, names.lock.clone(), old), acquire])
}

#[tokio::test]
async fn hand_offs_of_mutexes_match_single_operations() {
    let scenario = Scenario {
        inspected: only_the_lock,
        step: |random, names| hand_off_step(random, names, Wire::Redisson),
    };
    assert_matches_memory("hand-offs of mutexes", scenario).await;
}

#[tokio::test]
async fn hand_offs_of_plain_locks_match_single_operations() {
    let scenario = Scenario {
        inspected: only_the_lock,
        step: |random, names| hand_off_step(random, names, Wire::Plain),
    };
    assert_matches_memory("hand-offs of plain locks", scenario).await;
}

fn reader_step(random: &mut Random, names: &Names) -> Step {
    // A merged script has only readers of one Leasehold client.
    let own_client = &HOLDS[3][..36];
    let readers = (1..=READERS).map(|n| format!("{own_client}:{n}")).collect();
    let holds = distinct_holds(random, readers);
    // Leases that end at almost the same time could compare differently in the two stores.
    let any_ttl = |random: &mut Random| Duration::from_secs(random.between(30, 300));
    let (name, ttl) = (|| names.lock.clone(), any_ttl(random));
    match random.between(0, 20) {
        0 => Foreign::age(random).into(),
        1 => Foreign::tamper(random).into(),
        2..5 => Call::Rw(random_rw_call(random, names, name(), holds[0].clone(), ttl)).into(),
        5..14 => {
            let read = |hold| RwCall::Read {
                name: name(),
                hold,
                count: 1,
                ttl: match random.between(0, 4) {
                    0 => any_ttl(random),
                    _ => ttl,
                },
                under: None,
            };
            Step::Together(holds.into_iter().map(read).map(Call::Rw).collect())
        }
        _ => {
            let release = |hold| RwCall::Release {
                name: name(),
                hold,
                leave: 0,
                writes: false,
            };
            Step::Together(holds.into_iter().map(release).map(Call::Rw).collect())
        }
    }
}

#[tokio::test]
async fn shortcuts_of_readers_match_single_operations() {
    let scenario = Scenario {
        inspected: only_the_lock,
        step: reader_step,
    };
    let redis = assert_matches_memory("shortcuts of readers", scenario).await;
    assert_merged(redis, &["rw_read", "rw_release"]).await;
}
