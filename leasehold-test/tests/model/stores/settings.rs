//! Steps of semaphores with a size and of token counters that expire.

use std::num::NonZeroU64;

use std::time::Duration;

use leasehold::testing::{Call, PermitCall, RwCall};
use leasehold::{HoldId, Token};
use leasehold_test::Random;

use super::calls::{HOLDS, PERMITS, random_permit_call, random_ttl};
use super::names::Names;
use super::step::{Foreign, Request, Step};
use super::{Scenario, assert_matches_memory};
use crate::inputs::{SideKey, tagged};

/// Returns the name of a semaphore, and the one that has the same set of permits if there is one.
fn semaphores(names: &Names) -> Vec<String> {
    vec![names.lock.clone(), tagged(&names.lock)]
}

fn permit_step(random: &mut Random, names: &Names) -> Step {
    let (name, ttl) = (
        random.one_of(&semaphores(names)).clone(),
        random_ttl(random),
    );
    let hold = random.one_of(&PERMITS).parse().unwrap();
    let call = match random.between(0, 19) {
        0 => return Foreign::age(random).into(),
        1 => return Foreign::Delete(name).into(),
        2..4 => PermitCall::Inspect { name, hold },
        4..6 => PermitCall::Add {
            name,
            permits: *random.one_of(&[-1, 0, 2]),
        },
        6..8 => PermitCall::Acquire { name, hold, ttl },
        8..11 => PermitCall::Restore {
            name,
            hold,
            ttl,
            may_overdraw: *random.one_of(&[false, true]),
        },
        _ => random_permit_call(random, names, name, ttl),
    };
    match NonZeroU64::new(random.between(0, 4)) {
        Some(size) => Request::Sized(call, size).into(),
        None => Call::Permits(call).into(),
    }
}

#[tokio::test]
async fn sized_semaphores_match_the_memory_store() {
    let scenario = Scenario {
        inspected: semaphores,
        step: permit_step,
    };
    assert_matches_memory("sized semaphores", scenario).await;
}

/// Returns the lock whose counter is raised far ahead of the clock. Aging does not advance the
/// clock, so its tokens can decrease.
fn raised_lock(names: &Names) -> &String {
    &names.same_slot[0]
}

/// Returns an acquire, and the call that frees its lock.
fn random_acquire(random: &mut Random, names: &Names) -> (Call, Call) {
    let hold: HoldId = random.one_of(&HOLDS[..2]).parse().unwrap();
    let (count, ttl) = (*random.one_of(&[1, 1, 1, 2]), random_ttl(random));
    let kind = random.between(0, 4);
    let name = if kind < 2 {
        &names.lock
    } else {
        raised_lock(names)
    }
    .clone();
    let free = match (kind, name.clone()) {
        (0, name) => Call::ForceUnlock { name },
        (1, name) => Call::PlainForceUnlock { name },
        (2, name) => Call::FairForceUnlock { name },
        (_, name) => Call::Rw(RwCall::ForceUnlock { name }),
    };
    let acquire = match kind {
        0 => Call::AcquireFenced {
            name,
            hold,
            count,
            ttl,
        },
        1 => Call::PlainAcquire {
            name,
            hold,
            ttl,
            fenced: true,
        },
        2 => Call::FairAcquire {
            name,
            hold,
            count,
            ttl,
            place: None,
        },
        _ => Call::Rw(RwCall::Write {
            name,
            hold,
            count,
            ttl,
        }),
    };
    (acquire, free)
}

/// Selects the default expiry of a token counter.
const DEFAULT_TTL: Duration = Duration::ZERO;

fn token_step(random: &mut Random, names: &Names) -> Step {
    let (acquire, free) = random_acquire(random, names);
    let raised = raised_lock(names);
    match random.between(0, 16) {
        0..3 => Foreign::age(random).into(),
        3 => Foreign::overwrite(random, &SideKey::Token.of(raised)).into(),
        4..7 => Request::Expiring(acquire, random_ttl(random)).into(),
        7..9 => Request::Expiring(acquire, DEFAULT_TTL).into(),
        9 => acquire.into(),
        10..14 => free.into(),
        _ => {
            let token = Token::new(*random.one_of(&[2, 5, 1 << 60, (1 << 60) + 1]));
            let ttls = [
                None,
                Some(DEFAULT_TTL),
                Some(random_ttl(random)),
                Some(random_ttl(random)),
            ];
            let ttl = *random.one_of(&ttls);
            Request::RaiseToken(raised.clone(), token, ttl).into()
        }
    }
}

#[tokio::test]
async fn token_ttls_match_the_memory_store() {
    let scenario = Scenario {
        inspected: |names| vec![names.lock.clone(), raised_lock(names).clone()],
        step: token_step,
    };
    assert_matches_memory("token TTLs", scenario).await;
}
