//! Generates single operations with random arguments.

use std::slice;
use std::time::Duration;

use leasehold::HoldId;
use leasehold::testing::{Call, Count, PermitCall, RwCall};
use leasehold_test::Random;

use super::names::Names;

const CLIENT: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11";
pub(super) const HOLDS: [&str; 4] = [
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1",
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:2",
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:-7",
    "0a0f2f5c-93c1-4c53-8a5e-5a0000000000:1",
];
/// Permit IDs. The first covers two permits, one of which is the second ID. These have the mark of
/// a name without braces, the third has that of its alias, and the last has neither.
pub(super) const PERMITS: [&str; 4] = [
    "71b96ce827464f0c9d6e0d4000000000x2",
    "71b96ce827464f0c9d6e0d4000000001",
    "0a0f2f5c93c14c538a5e5a8b7a1f6c02",
    "0a0f2f5c93c14c538a5e5a0b7a1f6c02",
];
/// TTLs that differ by more than the usual tolerance, so that a wrong one is detected.
const TTLS: [u64; 4] = [30, 45, 90, 180];

pub(super) fn random_ttl(random: &mut Random) -> Duration {
    Duration::from_secs(*random.one_of(&TTLS))
}

pub(super) fn random_call(random: &mut Random, names: &Names) -> Call {
    let name = (*random.one_of(&names.locks())).clone();
    let hold: HoldId = random.one_of(&HOLDS).parse().unwrap();
    let ttl = random_ttl(random);
    match random.between(0, 10) {
        0..2 => return random_plain_call(random, names, name, hold, ttl),
        2..4 => return Call::Permits(random_permit_call(random, names, name, ttl)),
        4..6 => return Call::Rw(random_rw_call(random, names, name, hold, ttl)),
        6 => return random_count(random, names),
        _ => {}
    }
    if random.between(0, 3) == 0 {
        return random_fair_call(random, name, hold, ttl);
    }
    match random.between(0, 20) {
        0..8 => {
            let count = *random.one_of(&[1, 1, 1, 1, 2, 2, 3, 4]);
            match random.between(0, 2) {
                0 => Call::Acquire {
                    name,
                    hold,
                    count,
                    ttl,
                },
                _ => Call::AcquireFenced {
                    name,
                    hold,
                    count,
                    ttl,
                },
            }
        }
        8..14 => {
            let leave = *random.one_of(&[0, 0, 0, 1, 1, 2, 3]);
            Call::Release {
                name,
                hold,
                leave,
                ttl,
            }
        }
        14 => random_multi_acquire(random, names, ttl),
        15..17 => Call::Renew(random_batch(random, names, &HOLDS)),
        17 => Call::ForceUnlock { name },
        _ => Call::Inspect { name },
    }
}

fn random_count(random: &mut Random, names: &Names) -> Call {
    let mut number = || {
        let numbers = [
            i64::MIN,
            -3,
            -1,
            0,
            1,
            2,
            5,
            1 << 53,
            (1 << 53) + 1,
            i64::MAX,
        ];
        *random.one_of(&numbers)
    };
    let (one, two) = (number(), number());
    let range = [one.min(two).to_string(), one.max(two).to_string()];
    let small = u32::try_from(random.between(1, 4)).unwrap();
    let floats = [-0.3, 0.1, 0.2, 2.5, 1e10, 1e300];
    let new = Some(one.to_string()).filter(|_| random.between(0, 3) > 0);
    let kind = random.between(0, 20);
    let count = match kind {
        0..4 => Count::Acquire(small),
        4..6 => Count::Undo,
        6..9 => Count::Release(random.one_of(&[1, 2, 3, one]).to_owned(), small > 1),
        9 => Count::Make(i64::from(small), None),
        10 => Count::Make(i64::from(small), Some(Duration::from_secs(90))),
        11 => Count::Change(0),
        12 => Count::Delete,
        13..15 => Count::CountDown,
        15 => Count::Look,
        16 => Count::Add(one),
        17 => Count::AddFloat(*random.one_of(&floats)),
        18 => Count::Replace(new, range, small > 1),
        _ => Count::Read,
    };
    Call::Count {
        name: (*random.one_of(&names.numbers())).clone(),
        // A request ID is reused only for the same operation, or to undo an acquire.
        request: format!("{CLIENT}:{}{small}", kind.max(5)).parse().unwrap(),
        count,
    }
}

pub(super) fn random_fair_call(
    random: &mut Random,
    name: String,
    hold: HoldId,
    ttl: Duration,
) -> Call {
    let place = Duration::from_secs(*random.one_of(&[60, 200, 3600]));
    match random.between(0, 20) {
        0..10 => Call::FairAcquire {
            name,
            hold,
            count: *random.one_of(&[1, 1, 1, 2]),
            ttl,
            place: Some(place).filter(|_| random.between(0, 4) > 0),
        },
        10..16 => Call::FairRelease {
            name,
            hold,
            leave: *random.one_of(&[0, 0, 0, 1]),
            ttl,
        },
        16 => Call::FairForceUnlock { name },
        _ => Call::FairAttend {
            name,
            holds: vec![hold, random.one_of(&HOLDS).parse().unwrap()],
            place,
        },
    }
}

fn random_plain_call(
    random: &mut Random,
    names: &Names,
    name: String,
    hold: HoldId,
    ttl: Duration,
) -> Call {
    match random.between(0, 20) {
        0..9 => Call::PlainAcquire {
            name,
            hold,
            ttl,
            fenced: random.between(0, 2) == 0,
        },
        9..14 => Call::PlainRelease { name, hold },
        14..17 => Call::PlainRenew(random_batch(random, names, &HOLDS)),
        17 => Call::PlainForceUnlock { name },
        _ => Call::PlainInspect { name },
    }
}

pub(super) fn random_permit_call(
    random: &mut Random,
    names: &Names,
    name: String,
    ttl: Duration,
) -> PermitCall {
    let hold: HoldId = random.one_of(&PERMITS).parse().unwrap();
    let permits = *random.one_of(&[0, 1, 2, 2, 3, 5]);
    match random.between(0, 20) {
        0..7 => PermitCall::Acquire { name, hold, ttl },
        7..11 => PermitCall::Release { name, hold },
        11..13 => PermitCall::Renew(random_batch(random, names, &PERMITS)),
        13..17 => PermitCall::SetNew { name, permits },
        17 => PermitCall::SetAll { name, permits },
        18 => {
            let permits = permits - 2;
            PermitCall::Add { name, permits }
        }
        _ => PermitCall::Delete { name },
    }
}

pub(super) fn random_rw_call(
    random: &mut Random,
    names: &Names,
    name: String,
    hold: HoldId,
    ttl: Duration,
) -> RwCall {
    let count = *random.one_of(&[1, 1, 1, 1, 1, 2, 2, 3]);
    match random.between(0, 20) {
        0..7 => RwCall::Read {
            name,
            hold,
            count,
            ttl,
            under: (random.between(0, 2) == 0).then(|| random.one_of(&HOLDS).parse().unwrap()),
        },
        7..10 => RwCall::Write {
            name,
            hold,
            count,
            ttl,
        },
        10..15 => RwCall::Release {
            name,
            hold,
            leave: *random.one_of(&[0, 0, 0, 1, 2]),
            writes: random.between(0, 3) == 0,
        },
        15..18 => RwCall::Renew(random_batch(random, names, &HOLDS)),
        18 if random.between(0, 3) == 0 => RwCall::ForceUnlock { name },
        _ => RwCall::Inspect { name },
    }
}

/// Returns a multi-lock acquire of one lock, or of two in the same slot.
fn random_multi_acquire(random: &mut Random, names: &Names, ttl: Duration) -> Call {
    let batch = random_batch(random, names, &HOLDS).into_iter();
    let wanted = batch.map(|(name, hold, _)| (name, hold)).collect();
    Call::AcquireAll { wanted, ttl }
}

/// Returns a batch of locks, which must all be in one slot.
fn random_batch(
    random: &mut Random,
    names: &Names,
    holds: &[&str],
) -> Vec<(String, HoldId, Option<Duration>)> {
    let names = match random.between(0, 3) {
        0 => slice::from_ref(&names.lock),
        1 => slice::from_ref(&names.related),
        _ => &names.same_slot,
    };
    let one = |name: &String| {
        let hold: HoldId = random.one_of(holds).parse().unwrap();
        let ttl = random_ttl(random);
        let ttl = Some(ttl).filter(|_| random.between(0, 3) > 0);
        (name.clone(), hold, ttl)
    };
    names.iter().map(one).collect()
}
