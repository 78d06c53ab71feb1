//! Steps of adopters and of crash recovery on one custody key.

use leasehold_test::Random;

use super::calls::{HOLDS, random_ttl};
use super::names::Names;
use super::scenarios::acquire;
use super::step::{Foreign, Request, Step};
use super::{Scenario, assert_matches_memory, only_the_lock};

fn step(random: &mut Random, names: &Names) -> Step {
    let (key, ttl) = (names.lock.clone(), random_ttl(random));
    let is_adopter = random.between(0, 2) == 0;
    match random.between(0, 14) {
        0..6 => Request::Custody(key, is_adopter, Some(ttl)).into(),
        6..9 => Request::Custody(key, is_adopter, None).into(),
        9..11 => Foreign::age(random).into(),
        11 => Foreign::overwrite(random, &key).into(),
        12 => acquire(&key, HOLDS[0].parse().unwrap(), ttl).into(),
        _ => Foreign::tamper(random).into(),
    }
}

#[tokio::test]
async fn custody_keys_match_the_memory_store() {
    let inspected = only_the_lock;
    assert_matches_memory("custody keys", Scenario { inspected, step }).await;
}
