//! Steps of writer preference and upgrades, all on one read-write lock.

use leasehold::HoldId;
use leasehold::testing::{Call, RwCall, WriterCall};
use leasehold_test::Random;

use super::calls::{HOLDS, random_rw_call, random_ttl};
use super::names::Names;
use super::scenarios::acquire;
use super::step::{Foreign, Step};
use super::{Scenario, assert_matches_memory};
use crate::inputs::SideKey;

fn keys(names: &Names) -> Vec<String> {
    let side_keys = [SideKey::Clients, SideKey::Newest, SideKey::Writers];
    let side_keys = side_keys.map(|key| names.side_key(key));
    side_keys.into_iter().chain([names.lock.clone()]).collect()
}

fn step(random: &mut Random, names: &Names) -> Step {
    let name = names.lock.clone();
    let [hold, reader] = [(); 2].map(|()| random.one_of(&HOLDS).parse::<HoldId>().unwrap());
    let [ttl, intent_ttl] = [(); 2].map(|()| random_ttl(random));
    let fenced = random.between(0, 2) == 0;
    match random.between(0, 25) {
        0..3 => Step::from(WriterCall::WriteOrWait {
            name,
            hold,
            ttl,
            fenced,
            intent_ttl,
        }),
        3..6 => WriterCall::Withdraw { name, hold }.into(),
        6 => WriterCall::Peek { name }.into(),
        7..10 => Step::from(WriterCall::Upgrade {
            name,
            hold,
            ttl,
            fenced,
            reader,
        }),
        10..13 => Step::from(Call::Rw(RwCall::Read {
            name,
            hold,
            count: 1,
            ttl,
            under: None,
        })),
        13..20 => Call::Rw(random_rw_call(random, names, name, hold, ttl)).into(),
        20 => acquire(random.one_of::<String>(&keys(names)), hold, ttl).into(),
        21..23 => Foreign::age(random).into(),
        _ => Foreign::tamper(random).into(),
    }
}

#[tokio::test]
async fn writers_match_the_memory_store() {
    let inspected = keys;
    assert_matches_memory("writers", Scenario { inspected, step }).await;
}
