//! The steps that a pair of stores can take.

use std::num::NonZeroU64;
use std::time::Duration;

use leasehold::testing::{self, Call, PermitCall, Reply, RunOnceCall, ValueCall, WriterCall};
use leasehold::{Client, HoldId, Token};
use leasehold_test::Random;

use crate::inputs;

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// A client sends the operation's own script.
    Request(Request),
    /// Callers send their first requests at once, which may become native commands or be merged.
    Together(Vec<Call>),
    /// A client releases a lock and acquires it for its next waiter.
    HandOff([Call; 2]),
    /// Only a server's keys can be changed from outside.
    Foreign(Foreign),
}

#[derive(Clone, Debug)]
pub(super) enum Request {
    Call(Call),
    /// A call of a semaphore with a size.
    Sized(PermitCall, NonZeroU64),
    /// An acquire whose token counter has a TTL.
    Expiring(Call, Duration),
    RaiseToken(String, Token, Option<Duration>),
    /// An adopter, if the flag is set, or recovery takes a custody key, or deletes it.
    Custody(String, bool, Option<Duration>),
    Writer(WriterCall),
    Value(String, ValueCall),
    /// A hold writes a leader record, with this version and value.
    WriteLeader(String, HoldId, u64, String),
    RunOnce(RunOnceCall),
}

impl Request {
    pub(super) async fn send(&self, client: &Client) -> Result<Reply, String> {
        let reply = match self {
            Self::Call(call) => testing::call(client, call).await,
            Self::Sized(call, size) => testing::call_sized(client, call, *size).await,
            Self::Expiring(call, ttl) => testing::call_with_token_ttl(client, call, *ttl).await,
            Self::RaiseToken(name, token, ttl) => {
                testing::raise_token(client, name, *token, *ttl).await
            }
            Self::Custody(key, is_adopter, ttl) => {
                testing::update_custody(client, key, *is_adopter, *ttl).await
            }
            Self::Writer(call) => testing::call_writer(client, call).await,
            Self::Value(name, call) => testing::call_value(client, name, call).await,
            Self::WriteLeader(name, hold, version, value) => {
                let leader = (hold, Token::new(7));
                testing::write_leader(client, name, leader, (*version, value)).await
            }
            Self::RunOnce(call) => testing::call_run_once(client, call).await,
        };
        reply.map_err(|error| error.to_string())
    }
}

#[derive(Clone, Debug)]
pub(super) enum Foreign {
    /// Time passes.
    Age(Duration),
    /// Writes a string to the key.
    Overwrite(String, String),
    /// Sets a field of the hash at the key.
    SetField(String, &'static str, String),
    Delete(String),
    /// Modifies the existing key with this index.
    Tamper(Tampering, usize),
    /// A Redisson waiter joins the queue with this timeout, in seconds.
    EnqueueRedisson(u64),
}

/// A change to any key, including a reader's lease key.
#[derive(Clone, Copy, Debug)]
pub(super) enum Tampering {
    Persist,
    /// Sets the TTL to 25 s.
    Expire,
    Remove,
}

impl Foreign {
    pub(super) fn age(random: &mut Random) -> Self {
        // Avoid whole seconds, so that a score never equals a sum of TTLs that it is compared with.
        Self::Age(Duration::from_millis(random.between(1, 100) * 1000 + 17))
    }

    pub(super) fn overwrite(random: &mut Random, key: &str) -> Self {
        Self::Overwrite(key.to_owned(), foreign_value(random))
    }

    pub(super) fn tamper(random: &mut Random) -> Self {
        let all = [Tampering::Persist, Tampering::Expire, Tampering::Remove];
        Self::Tamper(*random.one_of(&all), inputs::index(random, 1000))
    }
}

/// Returns odd text, or a string that may only resemble a valid integer.
pub(super) fn foreign_value(random: &mut Random) -> String {
    let text = inputs::text(random);
    let (above, below) = ("9223372036854775808", "-9223372036854775809");
    (*random.one_of(&[&text, "", "3", "007", "2.5", above, below])).to_owned()
}

macro_rules! step_from {
    ($($type:ident: $wrap:expr;)+) => {$(
        impl From<$type> for Step {
            fn from(inner: $type) -> Self {
                $wrap(inner)
            }
        }
    )+};
}

step_from! {
    Foreign: Self::Foreign;
    Request: Self::Request;
    Call: |call| Self::Request(Request::Call(call));
    WriterCall: |call| Self::Request(Request::Writer(call));
    RunOnceCall: |call| Self::Request(Request::RunOnce(call));
}
