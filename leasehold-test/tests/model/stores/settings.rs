//! Differential tests of semaphores with a size and of token counters that expire.

use std::num::NonZeroU64;
use std::time::Duration;

use leasehold::testing::{self, Call, PermitCall, Reply, RwCall};
use leasehold::{Client, HoldId, Token};
use leasehold_test::{Backend, Kind, Random};

use super::{
    FOREIGN_VALUES, HOLDS, PERMITS, Pair, Step, TTLS, compare_replies, random_permit_call, run,
    shrink,
};

const SEMAPHORE: &str = "app:{t}:a";
/// Tokens of this lock follow the clock.
const LOCK: &str = "m";
/// The counter of this lock is raised far ahead of the clock. Aging does not advance the clock, so
/// its tokens can decrease.
const RAISED_LOCK: &str = "n";

#[derive(Clone, Debug)]
pub(crate) enum Configured {
    Sized(PermitCall, NonZeroU64),
    Expiring(Call, Duration),
    Raise(Token, Option<Duration>),
}

impl Configured {
    async fn send(&self, client: &Client) -> Result<Reply, String> {
        let reply = match self {
            Self::Sized(call, size) => testing::call_sized(client, call, *size).await,
            Self::Expiring(call, ttl) => testing::call_with_token_ttl(client, call, *ttl).await,
            Self::Raise(token, ttl) => {
                testing::raise_token(client, RAISED_LOCK, *token, *ttl).await
            }
        };
        reply.map_err(|error| error.to_string())
    }

    pub(super) async fn compare(&self, pair: &mut Pair) -> Result<(), String> {
        let (expected, other) = (
            self.send(&pair.memory).await?,
            self.send(&pair.other).await?,
        );
        compare_replies(&expected, &other)?;
        match self {
            Self::Expiring(call, _) => pair.compare_tokens(call, &expected, &other),
            Self::Sized(..) | Self::Raise(..) => Ok(()),
        }
    }
}

fn random_ttl(random: &mut Random) -> Duration {
    Duration::from_secs(*random.one_of(&TTLS))
}

fn random_permit_step(random: &mut Random) -> Step {
    let (name, ttl) = (SEMAPHORE.to_owned(), random_ttl(random));
    let hold = random.one_of(&PERMITS).parse().unwrap();
    let call = match random.between(0, 6) {
        0 => PermitCall::Inspect { name, hold },
        1 => PermitCall::Add {
            name,
            permits: *random.one_of(&[-1, 0, 2]),
        },
        2 => PermitCall::Acquire { name, hold, ttl },
        _ => random_permit_call(random, name, ttl),
    };
    match NonZeroU64::new(random.between(0, 4)) {
        Some(size) => Step::Configured(Configured::Sized(call, size)),
        None => Step::Call(Call::Permits(call)),
    }
}

/// Returns an acquire, and the call that frees its lock.
fn random_acquire(random: &mut Random) -> (Call, Call) {
    let hold: HoldId = random.one_of(&HOLDS[..2]).parse().unwrap();
    let (count, ttl) = (*random.one_of(&[1, 1, 1, 2]), random_ttl(random));
    let kind = random.between(0, 4);
    let name = if kind < 2 { LOCK } else { RAISED_LOCK }.to_owned();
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

fn random_step(random: &mut Random, foreign: bool) -> Step {
    let (acquire, free) = random_acquire(random);
    match random.between(if foreign { 0 } else { 6 }, 24) {
        0..3 => Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17)),
        3..5 => Step::Delete(SEMAPHORE),
        5 => Step::Overwrite(
            "redisson_lock_token:{n}",
            random.one_of::<&str>(&FOREIGN_VALUES),
        ),
        6..12 => random_permit_step(random),
        12..17 => Step::Configured(Configured::Expiring(acquire, random_ttl(random))),
        17 => Step::Call(acquire),
        18..22 => Step::Call(free),
        _ => {
            let token = Token::new(*random.one_of(&[2, 5, 1 << 60, (1 << 60) + 1]));
            let ttl = Some(random_ttl(random)).filter(|_| random.between(0, 4) > 0);
            Step::Configured(Configured::Raise(token, ttl))
        }
    }
}

async fn assert_matches_memory(kind: Kind, what: &str) {
    let mut random = Random::seeded(what);
    for _ in 0..leasehold_test::iterations(2, 10) {
        let step = |_| random_step(&mut random, kind == Kind::Redis);
        let mut steps: Vec<_> = (0..150).map(step).collect();
        let store = Backend::start(kind).await;
        if let Err((number, error)) = run(&store, &steps).await {
            steps.truncate(number + 1);
            let (steps, error) = shrink(kind, steps, error).await;
            panic!("{kind:?} and memory disagree: {error}\nafter {steps:#?}");
        }
    }
}

#[tokio::test]
async fn sizes_and_token_ttls_on_redis_match_the_memory_store() {
    assert_matches_memory(Kind::Redis, "sizes and token TTLs on Redis").await;
}

#[tokio::test]
async fn sizes_and_token_ttls_on_the_local_store_match_the_memory_store() {
    assert_matches_memory(Kind::Local, "sizes and token TTLs on the local store").await;
}
