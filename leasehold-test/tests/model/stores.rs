//! Differential tests: apply the same random steps to the memory store and to another store, and
//! compare the results.
//!
//! The seed is printed, and `SEED=…` replays it. A failing sequence is shrunk. Instead of sleeping,
//! a step reduces TTLs, but never to within [`EXPIRY_MARGIN`] of expiry, so the result does not
//! depend on the machine's speed.

mod settings;

use std::cmp::Ordering;
use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::testing::{self, Call, Count, PermitCall, Reply, RunOnceCall, RwCall, WriterCall};
use leasehold::{Client, HoldId, RunOutcome, Token, Wire};
use leasehold_test::server::query;
use leasehold_test::{Backend, Kind, Random};
use redis::aio::MultiplexedConnection;

/// The minimum distance between an aged key and its expiry.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);
/// The allowed difference between the remaining TTLs in the two stores.
const TTL_TOLERANCE: Duration = Duration::from_millis(1_500);

const NAMES: [&str; 4] = ["m", "n", "app:{t}:a", "app:{t}:b"];
/// Names of semaphores, latches and counters. `m` is also a lock name.
const COUNTER_NAMES: [&str; 3] = ["c", "app:{t}:c", "m"];
/// Keys that a foreign client may overwrite: lock names, two token counters and a fair queue.
const KEYS: [&str; 10] = [
    "c",
    "m",
    "n",
    "app:{t}:a",
    "app:{t}:b",
    "redisson_lock_token:{m}",
    "redisson_lock_queue:{m}",
    "redisson_lock_timeout:{m}",
    "leasehold_waiting:{m}",
    "redisson_lock_token:app:{t}:a",
];
/// Values that a foreign client may write, including some that only resemble valid integers.
const FOREIGN_VALUES: [&str; 7] = [
    "text",
    "",
    "3",
    "007",
    "2.5",
    "9223372036854775808",
    "-9223372036854775809",
];
const CLIENT: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11";
pub(crate) const HOLDS: [&str; 4] = [
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1",
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:2",
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:-7",
    "0a0f2f5c-93c1-4c53-8a5e-5a0000000000:1",
];
/// Permit IDs. The first covers two permits, one of which is the second ID.
const PERMITS: [&str; 3] = [
    "71b96ce827464f0c9d6e0d7c00000000x2",
    "71b96ce827464f0c9d6e0d7c00000001",
    "0a0f2f5c93c14c538a5e5a4b7a1f6c02",
];
/// TTLs that differ by more than the tolerance, so that a wrong one is detected.
pub(crate) const TTLS: [u64; 4] = [30, 45, 90, 180];

/// Returns the remaining time of every unexpired permit and queue entry, in ms.
const REMAINING_SCRIPT: &str = "local time, left = redis.call('time'), {} \
    for _, key in ipairs(redis.call('keys', '*')) do \
        local sorted = redis.call('type', key)['ok'] == 'zset' \
        local seen = sorted and redis.call('zrange', key, 0, -1, 'withscores') or {} \
        for i = 2, #seen, 2 do \
            local rest = tonumber(seen[i]) - tonumber(time[1]) * 1000 \
            if rest > 0 then table.insert(left, rest) end \
        end \
    end return left";
/// Ages those entries and the keys in `KEYS`. It is atomic, so that latency adds nothing to a TTL.
const AGE_SCRIPT: &str = "for _, key in ipairs(redis.call('keys', '*')) do \
        local sorted = redis.call('type', key)['ok'] == 'zset' \
        for _, id in ipairs(sorted and redis.call('zrange', key, 0, -1) or {}) do \
            redis.call('zincrby', key, '-' .. ARGV[1], id) \
        end \
    end \
    for _, key in ipairs(KEYS) do \
        redis.call('pexpire', key, redis.call('pttl', key) - ARGV[1]) \
    end";
/// The keys of a fair queue: the waiters, their timeout scores and their heartbeat deadlines.
const QUEUE_KEYS: [&str; 3] = [
    "redisson_lock_queue:{m}",
    "redisson_lock_timeout:{m}",
    "leasehold_waiting:{m}",
];

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Call(Call),
    /// A call of a handle with a size or a token TTL.
    Configured(settings::Configured),
    Writer(WriterCall),
    /// A call on the value of `m`.
    Value(testing::ValueCall),
    /// A hold writes the leader record of `m`, with this version and value.
    WriteLeader(HoldId, u64, &'static str),
    /// A foreign client sets a field of that record.
    SetLeaderField(&'static str, &'static str),
    RunOnce(RunOnceCall),
    /// Time passes.
    Age(Duration),
    /// A foreign client writes a string to the key.
    Overwrite(&'static str, &'static str),
    /// A foreign client deletes the key.
    Delete(&'static str),
    /// A foreign client modifies one of the existing keys.
    Tamper(Tampering, usize),
    /// A Redisson waiter joins the queue with this timeout, in seconds.
    EnqueueRedisson(u64),
}

/// A foreign change to any key, including a reader's lease key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tampering {
    Persist,
    /// Sets the TTL to 25 s.
    Expire,
    Remove,
}

impl Step {
    fn affects_queue(&self) -> bool {
        match self {
            Self::Call(
                Call::FairAcquire { name, .. }
                | Call::FairRelease { name, .. }
                | Call::FairForceUnlock { name }
                | Call::FairAttend { name, .. },
            ) => name == "m",
            Self::WriteLeader(..) | Self::SetLeaderField(..) => false,
            Self::Delete(name) => QUEUE_KEYS.contains(name),
            Self::Age(_) | Self::EnqueueRedisson(_) => true,
            Self::Call(_)
            | Self::Configured(_)
            | Self::Writer(_)
            | Self::Value(_)
            | Self::RunOnce(_)
            | Self::Overwrite(..)
            | Self::Tamper(..) => false,
        }
    }
}

/// Which kinds of steps to generate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StepKinds {
    All,
    /// Only Leasehold operations, without foreign writes.
    Calls,
    /// Only steps that affect one election.
    Election,
    /// Only steps that affect one fair lock.
    Queue,
    /// Only steps that affect the minimum hold time and the job of one lock.
    RunOnce,
}

fn random_call(random: &mut Random) -> Call {
    let name = (*random.one_of(&NAMES)).to_owned();
    let hold: HoldId = random.one_of(&HOLDS).parse().unwrap();
    let ttl = Duration::from_secs(*random.one_of(&TTLS));
    match random.between(0, 10) {
        0..2 => return random_plain_call(random, name, hold, ttl),
        2..4 => return Call::Permits(random_permit_call(random, name, ttl)),
        4..6 => return Call::Rw(random_rw_call(random, name, hold, ttl)),
        6 => return random_count(random),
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
        14 => random_multi_acquire(random, ttl),
        15..17 => Call::Renew(random_batch(random, &HOLDS)),
        17 => Call::ForceUnlock { name },
        _ => Call::Inspect { name },
    }
}

fn random_count(random: &mut Random) -> Call {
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
        name: (*random.one_of(&COUNTER_NAMES)).to_owned(),
        // A request ID is reused only for the same operation, or to undo an acquire.
        request: format!("{CLIENT}:{}{small}", kind.max(5)).parse().unwrap(),
        count,
    }
}

fn random_fair_call(random: &mut Random, name: String, hold: HoldId, ttl: Duration) -> Call {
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

fn random_plain_call(random: &mut Random, name: String, hold: HoldId, ttl: Duration) -> Call {
    match random.between(0, 20) {
        0..9 => Call::PlainAcquire {
            name,
            hold,
            ttl,
            fenced: random.between(0, 2) == 0,
        },
        9..14 => Call::PlainRelease { name, hold },
        14..17 => Call::PlainRenew(random_batch(random, &HOLDS)),
        17 => Call::PlainForceUnlock { name },
        _ => Call::PlainInspect { name },
    }
}

fn random_permit_call(random: &mut Random, name: String, ttl: Duration) -> PermitCall {
    let hold: HoldId = random.one_of(&PERMITS).parse().unwrap();
    let permits = *random.one_of(&[0, 1, 2, 2, 3, 5]);
    match random.between(0, 20) {
        0..7 => PermitCall::Acquire { name, hold, ttl },
        7..11 => PermitCall::Release { name, hold },
        11..13 => PermitCall::Renew(random_batch(random, &PERMITS)),
        13..17 => PermitCall::SetNew { name, permits },
        17 => PermitCall::SetAll { name, permits },
        18 => {
            let permits = permits - 2;
            PermitCall::Add { name, permits }
        }
        _ => PermitCall::Delete { name },
    }
}

pub(crate) fn random_rw_call(
    random: &mut Random,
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
        15..18 => RwCall::Renew(random_batch(random, &HOLDS)),
        18 if random.between(0, 3) == 0 => RwCall::ForceUnlock { name },
        _ => RwCall::Inspect { name },
    }
}

/// Returns a multi-lock acquire of one lock, or of two in the same slot.
fn random_multi_acquire(random: &mut Random, ttl: Duration) -> Call {
    let batch = random_batch(random, &HOLDS).into_iter();
    let wanted = batch.map(|(name, hold, _)| (name, hold)).collect();
    Call::AcquireAll { wanted, ttl }
}

/// Returns a batch of locks, which must all be in one slot.
fn random_batch(random: &mut Random, holds: &[&str]) -> Vec<(String, HoldId, Option<Duration>)> {
    let names = match random.between(0, 3) {
        0 => &NAMES[0..1],
        1 => &NAMES[1..2],
        _ => &NAMES[2..4],
    };
    let one = |name: &&str| {
        let hold: HoldId = random.one_of(holds).parse().unwrap();
        let ttl = Duration::from_secs(*random.one_of(&TTLS));
        let ttl = Some(ttl).filter(|_| random.between(0, 3) > 0);
        ((*name).to_owned(), hold, ttl)
    };
    names.iter().map(one).collect()
}

fn random_election_step(random: &mut Random) -> Step {
    const RECORD: &str = "{m}:leasehold_leader";
    let (name, ttl) = ("m".to_owned(), Duration::from_secs(90));
    let hold: HoldId = random.one_of(&HOLDS[..2]).parse().unwrap();
    let value = *random.one_of(&FOREIGN_VALUES);
    match random.between(0, 24) {
        0 => Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17)),
        1 => Step::Overwrite(random.one_of::<&str>(&["m", RECORD]), value),
        2..6 => Step::Delete(random.one_of::<&str>(&["m", RECORD])),
        6..8 => Step::SetLeaderField(random.one_of::<&str>(&["hold", "term", "version"]), value),
        8..13 => Step::Call(Call::Acquire {
            name,
            hold,
            count: 1,
            ttl,
        }),
        _ => Step::WriteLeader(hold, random.between(0, 4), value),
    }
}

fn random_queue_step(random: &mut Random) -> Step {
    let name = "m".to_owned();
    let hold: HoldId = random.one_of(&HOLDS).parse().unwrap();
    match random.between(0, 20) {
        0 => Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17)),
        1..4 => Step::EnqueueRedisson(random.between(100, 900)),
        4 if random.between(0, 2) == 0 => Step::Delete(random.one_of::<&str>(&QUEUE_KEYS)),
        _ => {
            let ttl = Duration::from_secs(*random.one_of(&TTLS));
            Step::Call(random_fair_call(random, name, hold, ttl))
        }
    }
}

fn random_run_once_step(random: &mut Random) -> Step {
    let name = "m".to_owned();
    let hold: HoldId = random.one_of(&HOLDS[1..3]).parse().unwrap();
    let ttl = Duration::from_secs(*random.one_of(&TTLS));
    let key = *random.one_of(&["m", "m", "{m}:leasehold_job", "{m}:leasehold_runs"]);
    let wire = *random.one_of(&[Wire::Redisson, Wire::Plain]);
    let period_end = 4_102_444_800_000 + random.between(0, 9);
    match random.between(0, 34) {
        0 => Step::Overwrite(key, random.one_of::<&str>(&FOREIGN_VALUES)),
        1 => Step::Tamper(Tampering::Persist, 0),
        2..6 => Step::Delete(key),
        6..9 => Step::Call(Call::Acquire {
            name,
            hold,
            count: 1,
            ttl,
        }),
        9..11 => Step::Call(Call::PlainAcquire {
            name,
            hold,
            ttl,
            fenced: false,
        }),
        11..15 => Step::RunOnce(RunOnceCall::Release {
            name,
            hold,
            wire,
            ttl,
        }),
        15..18 => Step::RunOnce(RunOnceCall::Claim {
            name,
            hold,
            period_end,
        }),
        18..23 => Step::RunOnce(RunOnceCall::Start {
            name,
            hold,
            period_end,
        }),
        23..27 => {
            let outcome = random
                .one_of(&[RunOutcome::Succeeded, RunOutcome::Lost])
                .clone();
            Step::RunOnce(RunOnceCall::End {
                name,
                hold,
                outcome,
            })
        }
        27 => {
            let time = random.between(0, 9);
            Step::RunOnce(RunOnceCall::Observe {
                name,
                period_end,
                time,
            })
        }
        28 => Step::RunOnce(RunOnceCall::Reset { name }),
        29..32 => Step::RunOnce(RunOnceCall::Inspect { name }),
        _ => Step::RunOnce(RunOnceCall::Read { name }),
    }
}

fn random_steps(random: &mut Random, steps: StepKinds) -> Vec<Step> {
    let length = leasehold_test::iterations(150, 300);
    if steps == StepKinds::Election {
        return (0..length).map(|_| random_election_step(random)).collect();
    }
    if steps == StepKinds::Queue {
        return (0..length).map(|_| random_queue_step(random)).collect();
    }
    if steps == StepKinds::RunOnce {
        let step = |_| random_run_once_step(random);
        return (0..length).map(step).collect();
    }
    let step = |_| match random.between(0, 20) {
        // Avoid whole seconds, so that a score never equals a sum of TTLs that it is compared with.
        0..2 if steps == StepKinds::All => {
            Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17))
        }
        2 if steps == StepKinds::All => {
            let key = random.one_of::<&str>(&KEYS);
            Step::Overwrite(key, random.one_of::<&str>(&FOREIGN_VALUES))
        }
        3 if steps == StepKinds::All => Step::Delete(random.one_of::<&str>(&KEYS)),
        4 if steps == StepKinds::All => {
            let all = [Tampering::Persist, Tampering::Expire, Tampering::Remove];
            let number = usize::try_from(random.between(0, 1000)).unwrap();
            Step::Tamper(*random.one_of(&all), number)
        }
        _ => Step::Call(random_call(random)),
    };
    (0..length).map(step).collect()
}

/// A pair of stores that should agree.
struct Pair {
    memory: Client,
    other: Client,
    server: Option<MultiplexedConnection>,
    /// The latest token of each lock in both stores.
    tokens: HashMap<String, [Token; 2]>,
    /// The names to inspect after each step.
    names: Vec<&'static str>,
}

impl Pair {
    /// Pairs a new memory store with `store`, which is flushed if it is Redis.
    async fn new(store: &Backend) -> Self {
        let mut server = None;
        if let Backend::Redis(real) = store {
            let mut connection = real.connection().await;
            query::<()>(&mut connection, &["FLUSHALL"]).await;
            server = Some(connection);
        }
        let memory = Client::memory();
        let other = store.client().await;
        Self {
            memory,
            other,
            server,
            tokens: HashMap::new(),
            names: [&NAMES[..], &COUNTER_NAMES].concat(),
        }
    }

    /// Checks that both stores issue a higher token or both repeat the last. The values may differ.
    fn compare_tokens(
        &mut self,
        call: &Call,
        expected: &Reply,
        other: &Reply,
    ) -> Result<(), String> {
        let name = match call {
            Call::AcquireFenced { name, .. } => name,
            Call::PlainAcquire { name, fenced, .. } if *fenced => name,
            _ => return Ok(()),
        };
        let now = match (expected.token, other.token) {
            (Some(expected), Some(other)) => [expected, other],
            (None, None) if expected.text != "Held" => return Ok(()),
            (expected, other) => return Err(format!("tokens {expected:?} and {other:?}")),
        };
        let order = match self.tokens.insert(name.clone(), now) {
            Some(before) => [now[0].cmp(&before[0]), now[1].cmp(&before[1])],
            None => [Ordering::Greater; 2],
        };
        match order {
            [Ordering::Greater, Ordering::Greater] | [Ordering::Equal, Ordering::Equal] => Ok(()),
            _ => Err(format!("tokens went {order:?} to {now:?}")),
        }
    }

    async fn step(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Call(call) => {
                let expected = testing::call(&self.memory, call).await;
                let other = testing::call(&self.other, call).await;
                let (expected, other) =
                    (expected.unwrap(), other.map_err(|error| error.to_string())?);
                compare_replies(&expected, &other)?;
                self.compare_tokens(call, &expected, &other)?;
            }
            Step::Configured(call) => call.compare(self).await?,
            Step::Writer(call) => {
                let expected = testing::call_writer(&self.memory, call).await.unwrap();
                let other = testing::call_writer(&self.other, call).await;
                let other = other.map_err(|error| error.to_string())?;
                compare_replies(&expected, &other)?;
                if expected.token.is_some() != other.token.is_some() {
                    return Err(format!("only one has a token: {expected:?}, {other:?}"));
                }
            }
            Step::WriteLeader(hold, version, value) => {
                let (leader, value) = ((hold, Token::new(7)), (*version, *value));
                let expected = testing::write_leader(&self.memory, "m", leader, value).await;
                let other = testing::write_leader(&self.other, "m", leader, value).await;
                compare_replies(&expected.unwrap(), &other.unwrap())?;
            }
            Step::Value(call) => {
                let send = async |client| testing::call_value(client, "m", call).await.unwrap();
                compare_replies(&send(&self.memory).await, &send(&self.other).await)?;
            }
            Step::SetLeaderField(field, text) => {
                let write = ["HSET", "{m}:leasehold_leader", field, text];
                if testing::write(&self.memory, &write).is_ok() {
                    self.query::<u64>(&write).await;
                }
            }
            Step::RunOnce(call) => {
                let expected = testing::call_run_once(&self.memory, call).await.unwrap();
                let other = testing::call_run_once(&self.other, call).await;
                compare_replies(&expected, &other.map_err(|error| error.to_string())?)?;
            }
            Step::Age(time) => self.age(*time).await,
            Step::Overwrite(name, text) => {
                testing::plant(&self.memory, name, text).unwrap();
                self.query::<()>(&["SET", name, text]).await;
                // The write may have replaced a token counter.
                self.tokens.clear();
            }
            Step::Delete(name) => {
                let had = testing::delete(&self.memory, name).unwrap();
                let other: u64 = self.query(&["DEL", name]).await;
                if had != (other == 1) {
                    return Err(format!("{name} was there: {had}, on the other: {other}"));
                }
            }
            Step::Tamper(what, number) => self.tamper(*what, *number).await,
            Step::EnqueueRedisson(time) => self.enqueue_redisson(*time).await,
        }
        self.compare().await
    }

    async fn tamper(&mut self, what: Tampering, number: usize) {
        let keys = self.keys().await;
        let Some(key) = keys.get(number % keys.len().max(1)) else {
            return;
        };
        match what {
            Tampering::Persist => {
                testing::persist(&self.memory, key).unwrap();
                self.query::<u64>(&["PERSIST", key]).await;
            }
            Tampering::Expire => {
                let expire = ["PEXPIRE", key, "25000"];
                testing::write(&self.memory, &expire).unwrap();
                self.query::<u64>(&expire).await;
            }
            Tampering::Remove => {
                testing::delete(&self.memory, key).unwrap();
                self.query::<u64>(&["DEL", key]).await;
            }
        }
    }

    /// Appends a Redisson waiter to the queue, if the queue exists.
    async fn enqueue_redisson(&mut self, time: u64) {
        let [queue, scores, _] = QUEUE_KEYS;
        let types: [String; 2] = [
            self.query(&["TYPE", queue]).await,
            self.query(&["TYPE", scores]).await,
        ];
        if types != ["list", "zset"] {
            return;
        }
        let (now, _): (u64, u64) = self.query(&["TIME"]).await;
        let (end, java) = (((now + time) * 1000).to_string(), format!("java:{time}"));
        for command in [&["RPUSH", queue, &java][..], &["ZADD", scores, &end, &java]] {
            testing::write(&self.memory, command).unwrap();
            self.query::<u64>(command).await;
        }
    }

    /// Compares the fair queues of the two stores.
    async fn compare_queues(&mut self) -> Result<(), String> {
        for key in QUEUE_KEYS {
            let kind: String = self.query(&["TYPE", key]).await;
            let mut there: Vec<(String, i64)> = match &*kind {
                "list" => {
                    let waiters: Vec<String> = self.query(&["LRANGE", key, "0", "-1"]).await;
                    waiters.into_iter().zip(0..).collect()
                }
                "zset" => self.query(&["ZRANGE", key, "0", "-1", "WITHSCORES"]).await,
                _ => vec![],
            };
            let mut here = testing::members(&self.memory, key).unwrap();
            here.sort();
            there.sort();
            // List positions must be equal, and deadlines close.
            let tolerance = if kind == "zset" {
                TTL_TOLERANCE.as_millis()
            } else {
                0
            };
            let near = |(one, two): (&(String, i64), &(String, i64))| {
                one.0 == two.0 && u128::from(one.1.abs_diff(two.1)) <= tolerance
            };
            if here.len() != there.len() || !here.iter().zip(&there).all(near) {
                return Err(format!("{key}: memory has {here:?}, the server {there:?}"));
            }
        }
        Ok(())
    }

    /// Advances time for every key, unless that would bring one close to its expiry.
    async fn age(&mut self, time: Duration) {
        let mut left = vec![];
        for name in self.keys().await {
            let millis: i64 = self.query(&["PTTL", &name]).await;
            if let Ok(millis) = u64::try_from(millis) {
                left.push((name, Duration::from_millis(millis)));
            }
        }
        let ends: Vec<u64> = self.query(&["EVAL", REMAINING_SCRIPT, "0"]).await;
        let ends = ends.into_iter().map(Duration::from_millis);
        let mut all = left.iter().map(|(_, left)| *left).chain(ends);
        if all.any(|left| left.abs_diff(time) < EXPIRY_MARGIN) {
            return;
        }
        testing::age(&self.memory, time).unwrap();
        let (count, time) = (left.len().to_string(), time.as_millis().to_string());
        let mut command = vec!["EVAL", AGE_SCRIPT, &count];
        command.extend(left.iter().map(|(name, _)| name.as_str()));
        command.push(&time);
        self.query::<()>(&command).await;
    }

    /// Compares keys, fields and remaining TTLs.
    async fn compare(&mut self) -> Result<(), String> {
        let mut inspects = vec![];
        for name in self.names.iter().copied().map(str::to_owned) {
            let plain = Call::PlainInspect { name: name.clone() };
            let any = Call::AnyInspect { name: name.clone() };
            let permit_inspects = PERMITS.map(|hold| {
                let (name, hold) = (name.clone(), hold.parse().unwrap());
                Call::Permits(PermitCall::Inspect { name, hold })
            });
            let permit_inspects = permit_inspects.into_iter();
            let rw = Call::Rw(RwCall::Inspect { name: name.clone() });
            inspects.extend(permit_inspects.chain([Call::Inspect { name }, plain, any, rw]));
        }
        // Send the requests concurrently: they dominate the test's run time.
        let others = inspects.iter().map(|one| testing::call(&self.other, one));
        for (inspect, other) in inspects.iter().zip(join_all(others).await) {
            let expected = testing::call(&self.memory, inspect).await.unwrap();
            let other = other.map_err(|error| error.to_string())?;
            compare_replies(&expected, &other).map_err(|error| format!("{inspect:?}: {error}"))?;
        }
        let expected = testing::read_leader(&self.memory, "m").await.unwrap();
        compare_replies(
            &expected,
            &testing::read_leader(&self.other, "m").await.unwrap(),
        )?;
        if self.server.is_some() {
            let keys = self.keys().await;
            let mut there = testing::keys(&self.memory).unwrap();
            // Client records are not lock state.
            there.retain(|key| !key.starts_with("leasehold:client:"));
            if keys != there {
                return Err(format!("memory has {there:?}, the server {keys:?}"));
            }
            self.compare_queues().await?;
        }
        Ok(())
    }

    /// Returns the server's keys, except for client records.
    async fn keys(&mut self) -> Vec<String> {
        let mut keys: Vec<String> = self.query(&["KEYS", "*"]).await;
        keys.retain(|key| !key.starts_with("leasehold:client:"));
        keys.sort();
        keys
    }

    async fn query<T: redis::FromRedisValue>(&mut self, command: &[&str]) -> T {
        query(self.server.as_mut().unwrap(), command).await
    }
}

fn compare_replies(memory: &Reply, other: &Reply) -> Result<(), String> {
    let near = match (memory.time, other.time) {
        (Some(one), Some(two)) => one.abs_diff(two) <= TTL_TOLERANCE,
        (one, two) => one == two,
    };
    if memory.text == other.text && near {
        return Ok(());
    }
    Err(format!("memory returned {memory:?}, the other {other:?}"))
}

/// Runs the steps on empty stores. On a mismatch, returns the step's index and a description.
async fn run(store: &Backend, steps: &[Step]) -> Result<(), (usize, String)> {
    let mut pair = Pair::new(store).await;
    let has_one_name = steps
        .iter()
        .any(|step| matches!(step, Step::WriteLeader(..) | Step::Value(_)));
    if has_one_name || steps.iter().all(Step::affects_queue) {
        pair.names = vec!["m"];
    } else if steps.iter().any(|step| matches!(step, Step::RunOnce(_))) {
        pair.names = vec!["m", "{m}:leasehold_job", "{m}:leasehold_runs"];
    }
    for (number, step) in steps.iter().enumerate() {
        let done = pair.step(step).await;
        done.map_err(|error| (number, error))?;
    }
    Ok(())
}

/// Removes every step that is not needed to reproduce the failure.
async fn shrink(kind: Kind, mut steps: Vec<Step>, mut error: String) -> (Vec<Step>, String) {
    let mut at = steps.len();
    while at > 0 {
        at -= 1;
        let mut fewer = steps.clone();
        fewer.remove(at);
        let store = Backend::start(kind).await;
        if let Err((number, found)) = run(&store, &fewer).await {
            fewer.truncate(number + 1);
            at = at.min(fewer.len());
            (steps, error) = (fewer, found);
        }
    }
    (steps, error)
}

async fn assert_matches_memory(kind: Kind, what: &str, steps: StepKinds) {
    assert_sequences_match(kind, what, |random| random_steps(random, steps)).await;
}

/// Compares a store with the memory store on several sequences from `generate`.
pub(crate) async fn assert_sequences_match(
    kind: Kind,
    what: &str,
    generate: impl Fn(&mut Random) -> Vec<Step>,
) {
    let mut random = Random::seeded(what);
    for _ in 0..leasehold_test::iterations(2, 10) {
        assert_steps_match(kind, generate(&mut random)).await;
    }
}

pub(crate) async fn assert_steps_match(kind: Kind, mut steps: Vec<Step>) {
    let store = Backend::start(kind).await;
    if let Err((number, error)) = run(&store, &steps).await {
        steps.truncate(number + 1);
        eprintln!("{error}\nafter {:?}; shrinking", steps[number]);
        let (steps, error) = shrink(kind, steps, error).await;
        panic!("{kind:?} and memory disagree: {error}\nafter {steps:#?}");
    }
}

#[tokio::test]
async fn redis_matches_the_memory_store() {
    assert_matches_memory(
        Kind::Redis,
        "redis_matches_the_memory_store",
        StepKinds::All,
    )
    .await;
}

#[tokio::test]
async fn redis_election_matches_the_memory_store() {
    let what = "redis_election_matches_the_memory_store";
    assert_matches_memory(Kind::Redis, what, StepKinds::Election).await;
}

#[tokio::test]
async fn redis_fair_queue_matches_the_memory_store() {
    let what = "redis_fair_queue_matches_the_memory_store";
    assert_matches_memory(Kind::Redis, what, StepKinds::Queue).await;
}

#[tokio::test]
async fn redis_jobs_and_minimum_holds_match_the_memory_store() {
    let what = "redis_jobs_and_minimum_holds_match_the_memory_store";
    assert_matches_memory(Kind::Redis, what, StepKinds::RunOnce).await;
}

#[tokio::test]
async fn the_local_store_matches_the_memory_store() {
    let what = "the_local_store_matches_the_memory_store";
    assert_matches_memory(Kind::Local, what, StepKinds::Calls).await;
}

#[tokio::test]
async fn the_comparison_accepts_equal_stores_and_detects_a_difference() {
    let mut random = Random::seeded("the_comparison_accepts_equal_stores_and_detects_a_difference");
    let steps = random_steps(&mut random, StepKinds::Calls);
    let store = Backend::start(Kind::Memory).await;
    assert_eq!(run(&store, &steps).await, Ok(()));
    // The comparison must detect a lock that exists in only one store.
    let store = Backend::start(Kind::Memory).await;
    let guard = store.client().await.mutex("m").lock().await.unwrap();
    let fresh = [Step::Call(Call::Inspect {
        name: "m".to_owned(),
    })];
    assert!(run(&store, &fresh).await.is_err());
    guard.release().await.unwrap();
}
