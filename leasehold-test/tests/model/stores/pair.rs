//! Applies a step to the memory store and to another store, and compares them.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::testing::{self, Call, Form, PermitCall, Reply, RwCall};
use leasehold::{Client, Token};
use leasehold_test::{Backend, long_timeouts};

use super::calls::PERMITS;
use super::foreign::ForeignClient;
use super::names::Names;
use super::notifications::{Notifications, channel_of};
use super::step::{Foreign, Request, Step};
use super::tolerance::Tolerance;

const FREED: &str = "Freed { announced: true }";
const HANDED_OFF: &str = "HandedOff";

/// Two stores that should agree.
pub(super) struct Pair {
    memory: Client,
    other: Client,
    server: Option<(ForeignClient, Notifications)>,
    /// The latest token of each lock in both stores.
    tokens: HashMap<String, [Token; 2]>,
    /// The reads that follow each step.
    inspections: Vec<Call>,
    election: String,
    tolerance: Tolerance,
}

impl Pair {
    /// Pairs a new memory store with `store`, which is flushed if it is Redis.
    pub(super) async fn new(store: &Backend, names: &Names, inspected: &[String]) -> Self {
        let (memory, mut server) = (Client::memory(), None);
        if let Backend::Redis(redis) = store {
            store.write(&["FLUSHALL"]).await;
            let foreign = ForeignClient {
                memory: memory.clone(),
                server: redis.connection().await,
                queue_keys: names.queue_keys(),
            };
            let names = [&names.all(), inspected].concat();
            server = Some((foreign, Notifications::new(redis, names).await));
        }
        Self {
            memory,
            other: store.build(long_timeouts()).await,
            server,
            tokens: HashMap::new(),
            inspections: inspected.iter().flat_map(|key| inspections(key)).collect(),
            election: names.lock.clone(),
            tolerance: Tolerance::new(),
        }
    }

    pub(super) async fn step(&mut self, step: &Step) -> Result<(), String> {
        self.tolerance.start_step();
        let required_channels = match step {
            Step::Request(request) => self.request(request).await?,
            Step::Together(calls) => self.concurrently(calls, Form::Shortcut).await?,
            Step::HandOff(calls) => self.concurrently(calls, Form::HandOff).await?,
            Step::Foreign(change) => {
                self.server.as_mut().unwrap().0.apply(change).await;
                // The write may have replaced a token counter.
                if matches!(change, Foreign::Overwrite(..)) {
                    self.tokens.clear();
                }
                self.compare(&self.inspect(&self.other).await?).await?;
                vec![]
            }
        };
        match &mut self.server {
            Some((_, notifications)) => notifications.check(&required_channels).await,
            None => Ok(()),
        }
    }

    /// Returns the channels that must have a message.
    async fn request(&mut self, request: &Request) -> Result<Vec<String>, String> {
        let expected = request.send(&self.memory).await?;
        let other = request.send(&self.other).await?;
        let call = match request {
            Request::Call(call) | Request::Expiring(call, _) => Some(call),
            _ => None,
        };
        compare_replies(&expected, &other, self.tolerance.of_reply(call))?;
        self.compare(&self.inspect(&self.other).await?).await?;
        let Some(call) = call else {
            return Ok(vec![]);
        };
        self.compare_tokens(call, &expected, &other)?;
        Ok(self.required_channel(call, &other).into_iter().collect())
    }

    /// Sends the calls at once, and checks that the result is that of applying them one by one.
    /// Concurrent callers have no order, so any will do.
    async fn concurrently(&mut self, calls: &[Call], form: Form) -> Result<Vec<String>, String> {
        let ttl_before = self.ttl_of(&calls[0]).await;
        let send = |call| testing::call_in_form(&self.other, call, form);
        let replies = join_all(calls.iter().map(send)).await.into_iter();
        let replies: Result<Vec<_>, _> = replies.collect();
        let replies = replies.map_err(|error| error.to_string())?;
        let state = self.inspect(&self.other).await?;

        let (before, mut mismatch) = (testing::save(&self.memory).unwrap(), None);
        for order in permutations(calls.len()) {
            testing::restore(&self.memory, &before).unwrap();
            let ordered = order.iter().map(|&index| (&calls[index], &replies[index]));
            match self.replay(ordered.collect(), &state).await {
                Ok(()) => {
                    mismatch = None;
                    break;
                }
                Err(reason) => mismatch = mismatch.or(Some(reason)),
            }
        }
        if let Some(reason) = mismatch {
            return Err(format!("no order explains {replies:?}; in order: {reason}"));
        }
        let is_shortened = |before: Duration, after| after + self.tolerance.of_ttl() < before;
        let ttls = ttl_before.zip(self.ttl_of(&calls[0]).await);
        if replies[0].text == HANDED_OFF && ttls.is_none_or(|(old, new)| is_shortened(old, new)) {
            return Err("a silent hand-off made the lock expire earlier".to_owned());
        }
        let required = |(call, reply)| self.required_channel(call, reply);
        Ok(calls.iter().zip(&replies).filter_map(required).collect())
    }

    /// Applies the calls to the memory store, and compares it with the other's replies and state.
    async fn replay(&mut self, calls: Vec<(&Call, &Reply)>, state: &[Reply]) -> Result<(), String> {
        let mut replayed = vec![];
        for (call, other) in calls {
            let expected = testing::call(&self.memory, call).await.unwrap();
            if !(other.text == HANDED_OFF && expected.text == FREED) {
                compare_replies(&expected, other, self.tolerance.of_reply(Some(call)))?;
            }
            replayed.push((call, expected, other));
        }
        self.compare(state).await?;
        replayed
            .iter()
            .try_for_each(|(call, own, other)| self.compare_tokens(call, own, other))
    }

    /// Returns the TTL of the lock that `call` releases.
    async fn ttl_of(&self, call: &Call) -> Option<Duration> {
        let name = channel_of(call)?.0.clone();
        let inspect = Call::AnyInspect { name };
        testing::call(&self.memory, &inspect).await.unwrap().time
    }

    /// Returns the channel on which a release that got `reply` must have published.
    fn required_channel(&self, call: &Call, reply: &Reply) -> Option<String> {
        let (name, channel) = channel_of(call)?;
        let is_held = testing::keys(&self.memory).unwrap().contains(name);
        let may_have_readers = matches!(call, Call::Rw(_)) && is_held;
        (reply.text == FREED && !may_have_readers).then_some(channel)
    }

    /// Checks that both stores issue a higher token or both repeat the last. The values may differ.
    fn compare_tokens(&mut self, call: &Call, own: &Reply, other: &Reply) -> Result<(), String> {
        let (Call::AcquireFenced { name, .. } | Call::PlainAcquire { name, .. }) = call else {
            return Ok(());
        };
        let Some(now) = own.token.zip(other.token).map(<[Token; 2]>::from) else {
            let is_fenced = !matches!(call, Call::PlainAcquire { fenced: false, .. });
            return match is_fenced && own.text == "Held" {
                true => Err("a fenced acquire has no token".to_owned()),
                false => Ok(()),
            };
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

    async fn inspect(&self, client: &Client) -> Result<Vec<Reply>, String> {
        // Send the requests concurrently: they dominate the test's run time.
        let inspections = self.inspections.iter();
        let mut replies = join_all(inspections.map(|call| testing::call(client, call))).await;
        replies.push(testing::read_leader(client, &self.election).await);
        let replies: Result<_, _> = replies.into_iter().collect();
        replies.map_err(|error| error.to_string())
    }

    /// Compares keys, fields and remaining TTLs with the `state` of the other store.
    async fn compare(&mut self, state: &[Reply]) -> Result<(), String> {
        let expected = self.inspect(&self.memory).await?;
        for (index, (expected, other)) in expected.iter().zip(state).enumerate() {
            let inspection = self.inspections.get(index);
            compare_replies(expected, other, self.tolerance.of_reply(inspection))
                .map_err(|error| format!("{inspection:?}: {error}"))?;
        }
        match &mut self.server {
            Some((foreign, _)) => foreign.compare(self.tolerance.of_ttl()).await,
            None => Ok(()),
        }
    }
}

/// Returns the calls that read `key` as each kind of lock.
fn inspections(key: &str) -> Vec<Call> {
    let name = || key.to_owned();
    let permits = [PERMITS[0], PERMITS[2]].map(|hold| {
        let (name, hold) = (name(), hold.parse().unwrap());
        Call::Permits(PermitCall::Inspect { name, hold })
    });
    let locks = [
        Call::Inspect { name: name() },
        Call::PlainInspect { name: name() },
        Call::AnyInspect { name: name() },
        Call::Rw(RwCall::Inspect { name: name() }),
    ];
    permits.into_iter().chain(locks).collect()
}

fn compare_replies(memory: &Reply, other: &Reply, tolerance: Duration) -> Result<(), String> {
    let near = match (memory.time, other.time) {
        (Some(one), Some(two)) => one.abs_diff(two) <= tolerance,
        (one, two) => one == two,
    };
    if memory.text == other.text && near && memory.token.is_some() == other.token.is_some() {
        return Ok(());
    }
    Err(format!("memory returned {memory:?}, the other {other:?}"))
}

/// Returns every order of the indexes below `length`. The first one is ascending.
fn permutations(length: usize) -> Vec<Vec<usize>> {
    let Some(last) = length.checked_sub(1) else {
        return vec![vec![]];
    };
    let mut all = vec![];
    for position in (0..=last).rev() {
        for mut order in permutations(last) {
            order.insert(position, last);
            all.push(order);
        }
    }
    all
}
