//! Differential tests of a mutex's value and holder record.

use std::time::Duration;

use leasehold::HoldId;
use leasehold::testing::{Call, ValueCall};
use leasehold_test::{Kind, Random};

use crate::stores::{HOLDS, Step, TTLS, assert_sequences_match, random_rw_call};

const VALUES: [Option<&[u8]>; 5] = [None, Some(b""), Some(b"7"), Some(b"%41"), Some(b"\0\xff")];
const KEYS: [&str; 3] = ["m", "{m}:leasehold_value", "{m}:leasehold_holder"];

fn random_step(random: &mut Random, kind: Kind) -> Step {
    let (name, hold) = ("m".to_owned(), random.one_of(&HOLDS[..2]));
    let request = format!("{}:{}", &hold[..36], random.between(8, 13));
    let hold: HoldId = hold.parse().unwrap();
    let ttl = Duration::from_secs(*random.one_of(&TTLS));
    // Only a server's keys can be aged or changed from outside.
    Step::Value(
        match random.between(0, if kind == Kind::Redis { 25 } else { 20 }) {
            0..5 => ValueCall::Acquire { hold, ttl },
            5..8 => ValueCall::Read,
            choice @ 8..10 => ValueCall::Release {
                hold,
                is_undo: choice == 8,
            },
            choice @ 10..18 => ValueCall::Write {
                hold,
                request: request.parse().unwrap(),
                value: *random.one_of(&VALUES),
                ttl: (choice % 2 == 0).then_some(ttl),
                releases: choice < 12,
                is_retry: choice == 17,
            },
            18 => return Step::Call(Call::ForceUnlock { name }),
            19 => return Step::Call(Call::Rw(random_rw_call(random, name, hold, ttl))),
            20..22 => return Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17)),
            _ => return Step::Delete(random.one_of::<&str>(&KEYS)),
        },
    )
}

async fn assert_matches_memory(kind: Kind, what: &str) {
    let steps = |random: &mut Random| (0..150).map(|_| random_step(random, kind)).collect();
    assert_sequences_match(kind, what, steps).await;
}

#[tokio::test]
async fn redis_values_match_the_memory_store() {
    assert_matches_memory(Kind::Redis, "redis_values_match_the_memory_store").await;
}

#[tokio::test]
async fn local_values_match_the_memory_store() {
    assert_matches_memory(Kind::Local, "local_values_match_the_memory_store").await;
}
