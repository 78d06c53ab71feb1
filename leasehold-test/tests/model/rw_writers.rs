//! Differential tests of writer preference and upgrades, with all steps on one read-write lock.

use std::time::Duration;

use leasehold::HoldId;
use leasehold::testing::{Call, RwCall, WriterCall};
use leasehold_test::{Kind, Random};

use crate::stores::{HOLDS, Step, TTLS, Tampering, assert_sequences_match, random_rw_call};

fn random_step(random: &mut Random, kind: Kind) -> Step {
    let name = "m".to_owned();
    let [hold, reader] = [(); 2].map(|()| random.one_of(&HOLDS).parse::<HoldId>().unwrap());
    let [ttl, intent_ttl] = [(); 2].map(|()| Duration::from_secs(*random.one_of(&TTLS)));
    let fenced = random.between(0, 2) == 0;
    // Only a server's keys can be aged or changed from outside.
    match random.between(0, if kind == Kind::Redis { 24 } else { 20 }) {
        0..3 => Step::Writer(WriterCall::WriteOrWait {
            name,
            hold,
            ttl,
            fenced,
            intent_ttl,
        }),
        3..7 => Step::Writer(WriterCall::Withdraw { name, hold }),
        7..10 => Step::Writer(WriterCall::Upgrade {
            name,
            hold,
            ttl,
            fenced,
            reader,
        }),
        10..13 => Step::Call(Call::Rw(RwCall::Read {
            name,
            hold,
            count: 1,
            ttl,
            under: None,
        })),
        13..20 => Step::Call(Call::Rw(random_rw_call(random, name, hold, ttl))),
        20..22 => Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17)),
        _ => {
            let all = [Tampering::Persist, Tampering::Expire, Tampering::Remove];
            let number = usize::try_from(random.between(0, 1000)).unwrap();
            Step::Tamper(*random.one_of(&all), number)
        }
    }
}

async fn assert_matches_memory(kind: Kind, what: &str) {
    let steps = |random: &mut Random| (0..150).map(|_| random_step(random, kind)).collect();
    assert_sequences_match(kind, what, steps).await;
}

#[tokio::test]
async fn redis_writers_match_the_memory_store() {
    assert_matches_memory(Kind::Redis, "redis_writers_match_the_memory_store").await;
}

#[tokio::test]
async fn local_writers_match_the_memory_store() {
    assert_matches_memory(Kind::Local, "local_writers_match_the_memory_store").await;
}
