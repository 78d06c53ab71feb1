//! The model test: the same random steps on the memory store and on another one, compared.
//!
//! The seed is printed, and `SEED=…` repeats it. A sequence that fails is cut down to the fewest
//! steps that still fail. Nobody sleeps: time passes by making keys older, never to within
//! [`MARGIN`] of an end, so that a slow machine cannot make a difference.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::testing::{self, Call, Count, PermitCall, Reply, RwCall};
use leasehold::{Client, HoldId, Token};
use leasehold_test::server::ask;
use leasehold_test::{Backend, Kind, Random};
use redis::aio::MultiplexedConnection;

/// How near to an end no key may come.
const MARGIN: Duration = Duration::from_secs(10);
/// How far two stores may be apart in what is left of a lease.
const SLACK: Duration = Duration::from_millis(1_500);

const NAMES: [&str; 4] = ["m", "n", "app:{t}:a", "app:{t}:b"];
/// Names of counts and numbers; one is a lock's, too.
const COUNTS: [&str; 3] = ["c", "app:{t}:c", "m"];
/// Where others may write: the names, where the tokens of two of them are counted, and a queue.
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
/// What others may write: also what only looks like a whole number.
const TEXTS: [&str; 7] = [
    "text",
    "",
    "3",
    "007",
    "2.5",
    "9223372036854775808",
    "-9223372036854775809",
];
const CLIENT: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11";
const HOLDS: [&str; 4] = [
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1",
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:2",
    "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:-7",
    "0a0f2f5c-93c1-4c53-8a5e-5a0000000000:1",
];
/// Two permits of one hold, and one that is among them.
const PERMITS: [&str; 3] = [
    "71b96ce827464f0c9d6e0d7c00000000x2",
    "71b96ce827464f0c9d6e0d7c00000001",
    "0a0f2f5c93c14c538a5e5a4b7a1f6c02",
];
/// Apart by more than the slack, so that a wrong one shows.
const TTLS: [u64; 4] = [30, 45, 90, 180];

/// What is left of each permit and of each place in a queue, in ms, of those that have not ended.
const ENDS: &str = "local time, left = redis.call('time'), {} \
    for _, key in ipairs(redis.call('keys', '*')) do \
        local sorted = redis.call('type', key)['ok'] == 'zset' \
        local seen = sorted and redis.call('zrange', key, 0, -1, 'withscores') or {} \
        for i = 2, #seen, 2 do \
            local rest = tonumber(seen[i]) - tonumber(time[1]) * 1000 \
            if rest > 0 then table.insert(left, rest) end \
        end \
    end return left";
/// Ages those entries and the keys in `KEYS`. It is atomic, so that latency adds nothing to a TTL.
const OLDER: &str = "for _, key in ipairs(redis.call('keys', '*')) do \
        local sorted = redis.call('type', key)['ok'] == 'zset' \
        for _, id in ipairs(sorted and redis.call('zrange', key, 0, -1) or {}) do \
            redis.call('zincrby', key, '-' .. ARGV[1], id) \
        end \
    end \
    for _, key in ipairs(KEYS) do \
        redis.call('pexpire', key, redis.call('pttl', key) - ARGV[1]) \
    end";
/// What a queue is: who waits, until when by their scores, until when by their signs of life.
const QUEUE: [&str; 3] = [
    "redisson_lock_queue:{m}",
    "redisson_lock_timeout:{m}",
    "leasehold_waiting:{m}",
];

#[derive(Clone, Debug)]
enum Step {
    Call(Call),
    /// Time passes.
    Age(Duration),
    /// Somebody else writes a text under the key.
    Plant(&'static str, &'static str),
    /// Somebody removes the key.
    Delete(&'static str),
    /// Somebody else does this to one of the keys that there are.
    Meddle(Meddling, usize),
    /// A Java client stands in the queue, for so many seconds.
    Stand(u64),
}

/// What others do to any key, also to those of readers.
#[derive(Clone, Copy, Debug)]
enum Meddling {
    Persist,
    /// Lets it end in 25 s.
    Expire,
    Remove,
}

impl Step {
    fn is_of_the_queue(&self) -> bool {
        match self {
            Self::Call(
                Call::FairAcquire { name, .. }
                | Call::FairRelease { name, .. }
                | Call::FairForceUnlock { name }
                | Call::FairAttend { name, .. },
            ) => name == "m",
            Self::Delete(name) => QUEUE.contains(name),
            Self::Age(_) | Self::Stand(_) => true,
            Self::Call(_) | Self::Plant(..) | Self::Meddle(..) => false,
        }
    }
}

/// Which steps the other store can take.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Steps {
    All,
    /// Only operations: nobody else writes there.
    Calls,
    /// Those of one fair lock.
    Queue,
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
        14 => random_set(random, ttl),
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
    let few = u32::try_from(random.between(1, 4)).unwrap();
    let some = [-0.3, 0.1, 0.2, 2.5, 1e10, 1e300];
    let new = Some(one.to_string()).filter(|_| random.between(0, 3) > 0);
    let kind = random.between(0, 20);
    let count = match kind {
        0..4 => Count::Acquire(few),
        4..6 => Count::Undo,
        6..9 => Count::Release(random.one_of(&[1, 2, 3, one]).to_owned(), few > 1),
        9 => Count::Make(i64::from(few), None),
        10 => Count::Make(i64::from(few), Some(Duration::from_secs(90))),
        11 => Count::Change(0),
        12 => Count::Delete,
        13..15 => Count::CountDown,
        15 => Count::Look,
        16 => Count::Add(one),
        17 => Count::AddFloat(*random.one_of(&some)),
        18 => Count::Replace(new, range, few > 1),
        _ => Count::Read,
    };
    Call::Count {
        name: (*random.one_of(&COUNTS)).to_owned(),
        // Of one kind each, but for what undoes an acquire.
        request: format!("{CLIENT}:{}{few}", kind.max(5)).parse().unwrap(),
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

fn random_rw_call(random: &mut Random, name: String, hold: HoldId, ttl: Duration) -> RwCall {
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

/// Two of one slot, or one by itself.
fn random_set(random: &mut Random, ttl: Duration) -> Call {
    let batch = random_batch(random, &HOLDS).into_iter();
    let wanted = batch.map(|(name, hold, _)| (name, hold)).collect();
    Call::AcquireAll { wanted, ttl }
}

/// Names of one slot, as a batch must have them.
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

fn random_queue_step(random: &mut Random) -> Step {
    let name = "m".to_owned();
    let hold: HoldId = random.one_of(&HOLDS).parse().unwrap();
    match random.between(0, 20) {
        0 => Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17)),
        1..4 => Step::Stand(random.between(100, 900)),
        4 if random.between(0, 2) == 0 => Step::Delete(random.one_of::<&str>(&QUEUE)),
        _ => {
            let ttl = Duration::from_secs(*random.one_of(&TTLS));
            Step::Call(random_fair_call(random, name, hold, ttl))
        }
    }
}

fn random_steps(random: &mut Random, steps: Steps) -> Vec<Step> {
    let length = crate::iterations(150, 300);
    if steps == Steps::Queue {
        return (0..length).map(|_| random_queue_step(random)).collect();
    }
    let step = |_| match random.between(0, 20) {
        // Not in whole seconds: a score that is compared with a sum of them must not equal it.
        0..2 if steps == Steps::All => {
            Step::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17))
        }
        2 if steps == Steps::All => {
            let key = random.one_of::<&str>(&KEYS);
            Step::Plant(key, random.one_of::<&str>(&TEXTS))
        }
        3 if steps == Steps::All => Step::Delete(random.one_of::<&str>(&KEYS)),
        4 if steps == Steps::All => {
            let all = [Meddling::Persist, Meddling::Expire, Meddling::Remove];
            let number = usize::try_from(random.between(0, 1000)).unwrap();
            Step::Meddle(*random.one_of(&all), number)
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
    /// The newest tokens of each lock, on both.
    tokens: HashMap<String, [Token; 2]>,
    /// What is compared after each step.
    names: Vec<&'static str>,
}

impl Pair {
    /// Two empty stores: a new memory, and the backend as it is, emptied where it is a server.
    async fn new(store: &Backend) -> Self {
        let mut server = None;
        if let Backend::Redis(real) = store {
            let mut connection = real.connection().await;
            ask::<()>(&mut connection, &["FLUSHALL"]).await;
            server = Some(connection);
        }
        let memory = Client::memory();
        let other = store.client().await;
        Self {
            memory,
            other,
            server,
            tokens: HashMap::new(),
            names: [&NAMES[..], &COUNTS].concat(),
        }
    }

    /// Each store has tokens of its own, but both give a new one, or both the same again.
    fn fenced(&mut self, call: &Call, said: &Reply, other: &Reply) -> Result<(), String> {
        let name = match call {
            Call::AcquireFenced { name, .. } => name,
            Call::PlainAcquire { name, fenced, .. } if *fenced => name,
            _ => return Ok(()),
        };
        let now = match (said.token, other.token) {
            (Some(said), Some(other)) => [said, other],
            (None, None) if said.text != "Held" => return Ok(()),
            (said, other) => return Err(format!("tokens {said:?} and {other:?}")),
        };
        let rise = match self.tokens.insert(name.clone(), now) {
            Some(before) => [now[0].cmp(&before[0]), now[1].cmp(&before[1])],
            None => [Ordering::Greater; 2],
        };
        match rise {
            [Ordering::Greater, Ordering::Greater] | [Ordering::Equal, Ordering::Equal] => Ok(()),
            _ => Err(format!("tokens went {rise:?} to {now:?}")),
        }
    }

    async fn step(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Call(call) => {
                let said = testing::call(&self.memory, call).await;
                let other = testing::call(&self.other, call).await;
                let (said, other) = (said.unwrap(), other.map_err(|error| error.to_string())?);
                same(&said, &other)?;
                self.fenced(call, &said, &other)?;
            }
            Step::Age(time) => self.age(*time).await,
            Step::Plant(name, text) => {
                testing::plant(&self.memory, name, text).unwrap();
                self.ask::<()>(&["SET", name, text]).await;
                // It may have been a number, and a token.
                self.tokens.clear();
            }
            Step::Delete(name) => {
                let had = testing::delete(&self.memory, name).unwrap();
                let other: u64 = self.ask(&["DEL", name]).await;
                if had != (other == 1) {
                    return Err(format!("{name} was there: {had}, on the other: {other}"));
                }
            }
            Step::Meddle(what, number) => self.meddle(*what, *number).await,
            Step::Stand(time) => self.stand(*time).await,
        }
        self.compare().await
    }

    async fn meddle(&mut self, what: Meddling, number: usize) {
        let keys = self.keys().await;
        let Some(key) = keys.get(number % keys.len().max(1)) else {
            return;
        };
        match what {
            Meddling::Persist => {
                testing::persist(&self.memory, key).unwrap();
                self.ask::<u64>(&["PERSIST", key]).await;
            }
            Meddling::Expire => {
                let expire = ["PEXPIRE", key, "25000"];
                testing::write(&self.memory, &expire).unwrap();
                self.ask::<u64>(&expire).await;
            }
            Meddling::Remove => {
                testing::delete(&self.memory, key).unwrap();
                self.ask::<u64>(&["DEL", key]).await;
            }
        }
    }

    /// Lets a Java client stand in the queue, if there is one.
    async fn stand(&mut self, time: u64) {
        let [queue, scores, _] = QUEUE;
        let types: [String; 2] = [
            self.ask(&["TYPE", queue]).await,
            self.ask(&["TYPE", scores]).await,
        ];
        if types != ["list", "zset"] {
            return;
        }
        let (now, _): (u64, u64) = self.ask(&["TIME"]).await;
        let (end, java) = (((now + time) * 1000).to_string(), format!("java:{time}"));
        for command in [&["RPUSH", queue, &java][..], &["ZADD", scores, &end, &java]] {
            testing::write(&self.memory, command).unwrap();
            self.ask::<u64>(command).await;
        }
    }

    /// Whether both have the same queue.
    async fn queue(&mut self) -> Result<(), String> {
        for key in QUEUE {
            let kind: String = self.ask(&["TYPE", key]).await;
            let mut there: Vec<(String, i64)> = match &*kind {
                "list" => {
                    let waiters: Vec<String> = self.ask(&["LRANGE", key, "0", "-1"]).await;
                    waiters.into_iter().zip(0..).collect()
                }
                "zset" => self.ask(&["ZRANGE", key, "0", "-1", "WITHSCORES"]).await,
                _ => vec![],
            };
            let mut here = testing::members(&self.memory, key).unwrap();
            here.sort();
            there.sort();
            // Places are equal, and moments near each other.
            let slack = if kind == "zset" { SLACK.as_millis() } else { 0 };
            let near = |(one, two): (&(String, i64), &(String, i64))| {
                one.0 == two.0 && u128::from(one.1.abs_diff(two.1)) <= slack
            };
            if here.len() != there.len() || !here.iter().zip(&there).all(near) {
                return Err(format!("{key}: memory has {here:?}, the server {there:?}"));
            }
        }
        Ok(())
    }

    /// Makes every key older, unless one would come near its end.
    async fn age(&mut self, time: Duration) {
        let mut left = vec![];
        for name in self.keys().await {
            let millis: i64 = self.ask(&["PTTL", &name]).await;
            if let Ok(millis) = u64::try_from(millis) {
                left.push((name, Duration::from_millis(millis)));
            }
        }
        let ends: Vec<u64> = self.ask(&["EVAL", ENDS, "0"]).await;
        let ends = ends.into_iter().map(Duration::from_millis);
        let mut all = left.iter().map(|(_, left)| *left).chain(ends);
        if all.any(|left| left.abs_diff(time) < MARGIN) {
            return;
        }
        testing::age(&self.memory, time).unwrap();
        let (count, time) = (left.len().to_string(), time.as_millis().to_string());
        let mut command = vec!["EVAL", OLDER, &count];
        command.extend(left.iter().map(|(name, _)| name.as_str()));
        command.push(&time);
        self.ask::<()>(&command).await;
    }

    /// Keys, fields and what is left of each lease.
    async fn compare(&mut self) -> Result<(), String> {
        let mut inspects = vec![];
        for name in self.names.iter().copied().map(str::to_owned) {
            let plain = Call::PlainInspect { name: name.clone() };
            let any = Call::AnyInspect { name: name.clone() };
            let looks = PERMITS.map(|hold| {
                let (name, hold) = (name.clone(), hold.parse().unwrap());
                Call::Permits(PermitCall::Inspect { name, hold })
            });
            let looks = looks.into_iter();
            let rw = Call::Rw(RwCall::Inspect { name: name.clone() });
            inspects.extend(looks.chain([Call::Inspect { name }, plain, any, rw]));
        }
        // All at once, which saves most of the time of this test.
        let others = inspects.iter().map(|one| testing::call(&self.other, one));
        for (inspect, other) in inspects.iter().zip(join_all(others).await) {
            let said = testing::call(&self.memory, inspect).await.unwrap();
            let other = other.map_err(|error| error.to_string())?;
            same(&said, &other).map_err(|error| format!("{inspect:?}: {error}"))?;
        }
        if self.server.is_some() {
            let keys = self.keys().await;
            let mut there = testing::keys(&self.memory).unwrap();
            // The records of the clients are no part of the locks.
            there.retain(|key| !key.starts_with("leasehold:client:"));
            if keys != there {
                return Err(format!("memory has {there:?}, the server {keys:?}"));
            }
            self.queue().await?;
        }
        Ok(())
    }

    /// What the server has, but for the records of clients.
    async fn keys(&mut self) -> Vec<String> {
        let mut keys: Vec<String> = self.ask(&["KEYS", "*"]).await;
        keys.retain(|key| !key.starts_with("leasehold:client:"));
        keys.sort();
        keys
    }

    async fn ask<T: redis::FromRedisValue>(&mut self, command: &[&str]) -> T {
        ask(self.server.as_mut().unwrap(), command).await
    }
}

fn same(memory: &Reply, other: &Reply) -> Result<(), String> {
    let near = match (memory.time, other.time) {
        (Some(one), Some(two)) => one.abs_diff(two) <= SLACK,
        (one, two) => one == two,
    };
    if memory.text == other.text && near {
        return Ok(());
    }
    Err(format!("memory says {memory:?}, the other {other:?}"))
}

/// Runs the steps on empty stores; the number of the step that failed, and how.
async fn run(store: &Backend, steps: &[Step]) -> Result<(), (usize, String)> {
    let mut pair = Pair::new(store).await;
    if steps.iter().all(Step::is_of_the_queue) {
        pair.names = vec!["m"];
    }
    for (number, step) in steps.iter().enumerate() {
        let done = pair.step(step).await;
        done.map_err(|error| (number, error))?;
    }
    Ok(())
}

/// Drops every step without which it still fails.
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

async fn agrees(kind: Kind, what: &str, steps: Steps) {
    let mut random = Random::seeded(what);
    for _ in 0..crate::iterations(2, 10) {
        let mut steps = random_steps(&mut random, steps);
        let store = Backend::start(kind).await;
        if let Err((number, error)) = run(&store, &steps).await {
            steps.truncate(number + 1);
            eprintln!("{error}\nafter {:?}; to be cut down", steps[number]);
            let (steps, error) = shrink(kind, steps, error).await;
            panic!("{kind:?} and memory disagree: {error}\nafter {steps:#?}");
        }
    }
}

#[tokio::test]
async fn a_server_does_what_memory_does() {
    agrees(Kind::Redis, "a_server_does_what_memory_does", Steps::All).await;
}

#[tokio::test]
async fn a_server_keeps_the_queue_that_memory_keeps() {
    let what = "a_server_keeps_the_queue_that_memory_keeps";
    agrees(Kind::Redis, what, Steps::Queue).await;
}

#[tokio::test]
async fn the_local_store_does_what_memory_does() {
    let what = "the_local_store_does_what_memory_does";
    agrees(Kind::Local, what, Steps::Calls).await;
}

#[tokio::test]
async fn two_memories_agree_and_a_difference_is_found() {
    let mut random = Random::seeded("two_memories_agree_and_a_difference_is_found");
    let steps = random_steps(&mut random, Steps::Calls);
    let store = Backend::start(Kind::Memory).await;
    assert_eq!(run(&store, &steps).await, Ok(()));
    // A store that somebody else used before is another store, and the comparison sees it.
    let store = Backend::start(Kind::Memory).await;
    let guard = store.client().await.mutex("m").lock().await.unwrap();
    let fresh = [Step::Call(Call::Inspect {
        name: "m".to_owned(),
    })];
    assert!(run(&store, &fresh).await.is_err());
    guard.release().await.unwrap();
}
