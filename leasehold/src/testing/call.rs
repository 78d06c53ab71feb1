//! Runs raw store operations.

use std::time::Duration;

use super::{Count, PermitCall, RwCall, counts, fair, permits, plain, rw};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Token, Ttl};
use crate::op::{Operation, SCRIPTS, any, multi, mutex, renew};
use crate::store::{InFlight, Outcome};

/// A raw store operation, including the arguments that the client normally chooses.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the operation's arguments")]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests construct and match every variant"
)]
pub enum Call {
    /// Acquires a mutex, raising its hold count to `count`.
    Acquire {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
    },
    /// Acquires a mutex with a fencing token, raising its hold count to `count`.
    AcquireFenced {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
    },
    /// Acquires several mutexes atomically.
    AcquireAll {
        wanted: Vec<(String, HoldId)>,
        ttl: Duration,
    },
    /// Lowers the hold count of a mutex to `leave`. A count of 0 releases the lock.
    Release {
        name: String,
        hold: HoldId,
        leave: u64,
        ttl: Duration,
    },
    /// Renews a batch of holds. Entries without a TTL are only checked.
    Renew(Vec<(String, HoldId, Option<Duration>)>),
    /// Force-unlocks a mutex.
    ForceUnlock { name: String },
    /// Reads the state of a mutex.
    Inspect { name: String },
    /// Reads the state of a lock of any type.
    AnyInspect { name: String },
    /// Acquires a fair lock, raising its hold count to `count`. If the lock is busy and `place` is
    /// set, joins the queue with `place` as the waiter TTL.
    FairAcquire {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
        place: Option<Duration>,
    },
    /// Lowers the hold count of a fair lock to `leave`. A count of 0 releases the lock or removes
    /// the waiter from the queue.
    FairRelease {
        name: String,
        hold: HoldId,
        leave: u64,
        ttl: Duration,
    },
    /// Force-unlocks a fair lock.
    FairForceUnlock { name: String },
    /// Sends a heartbeat for queued waiters, with `place` as the waiter TTL.
    FairAttend {
        name: String,
        holds: Vec<HoldId>,
        place: Duration,
    },
    /// Acquires a lock in the plain key format.
    PlainAcquire {
        name: String,
        hold: HoldId,
        ttl: Duration,
        fenced: bool,
    },
    /// Releases a lock in the plain key format.
    PlainRelease { name: String, hold: HoldId },
    /// Renews a batch of holds in the plain key format. Entries without a TTL are only checked.
    PlainRenew(Vec<(String, HoldId, Option<Duration>)>),
    /// Force-unlocks a lock in the plain key format.
    PlainForceUnlock { name: String },
    /// Reads the state of a lock in the plain key format.
    PlainInspect { name: String },
    /// Runs an operation on a [`PermitSemaphore`](crate::PermitSemaphore).
    Permits(PermitCall),
    /// Runs an operation on a read-write lock.
    Rw(RwCall),
    /// Runs an operation on a semaphore, latch or counter.
    Count {
        name: String,
        request: HoldId,
        count: Count,
    },
}

/// The reply to a [`Call`], with time-dependent values separated so that the rest can be compared
/// exactly.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reply {
    /// The reply without time-dependent values, or `Protocol` for a protocol error.
    pub text: String,
    /// The remaining TTL in the reply, if any. Multiple TTLs are summed.
    pub time: Option<Duration>,
    /// The fencing token in the reply, if there was one.
    pub token: Option<Token>,
    /// The error message, if `text` is `Protocol`.
    pub error: Option<String>,
}

/// Runs one raw operation on the client's store.
///
/// # Errors
///
/// Returns the operation's error. A rejection with [`Error::Protocol`], such as for a key of the
/// wrong type, is returned as a [`Reply`] instead.
pub async fn call(client: &Client, call: &Call) -> Result<Reply> {
    match call.clone() {
        Call::Acquire {
            name,
            hold,
            count,
            ttl,
        } => acquire(client, &name, hold, (count, ttl), false).await,
        Call::AcquireFenced {
            name,
            hold,
            count,
            ttl,
        } => acquire(client, &name, hold, (count, ttl), true).await,
        Call::AcquireAll { wanted, ttl } => {
            let named = |(name, hold): (String, _)| Ok((Name::new(&name)?, hold));
            let wanted = wanted.into_iter().map(named).collect::<Result<_>>()?;
            let ttl = Ttl::fixed(ttl)?;
            run(client, &multi::Acquire { wanted, ttl }, acquired).await
        }
        Call::Release {
            name,
            hold,
            leave,
            ttl,
        } => {
            let (name, ttl) = (Name::new(&name)?, Ttl::fixed(ttl)?);
            let op = mutex::Release {
                name,
                hold,
                leave,
                ttl,
            };
            run(client, &op, said).await
        }
        Call::Renew(holds) => run(client, &renew::Batch(renewals(holds)?), said).await,
        Call::ForceUnlock { name } => {
            let name = Name::new(&name)?;
            run(client, &mutex::ForceUnlock { name }, said).await
        }
        Call::Inspect { name } => {
            let name = Name::new(&name)?;
            let read = |seen: &mutex::Inspected| Reply {
                time: seen.remaining(),
                ..said(&seen.fields)
            };
            run(client, &mutex::Inspect { name }, read).await
        }
        Call::AnyInspect { name } => {
            let name = Name::new(&name)?;
            run(client, &any::Inspect::at(&name), look).await
        }
        Call::Permits(call) => permits::call(client, call).await,
        Call::Rw(call) => rw::call(client, call).await,
        Call::FairAcquire { .. }
        | Call::FairRelease { .. }
        | Call::FairForceUnlock { .. }
        | Call::FairAttend { .. } => fair::call(client, call.clone()).await,
        Call::Count {
            name,
            request,
            count,
        } => counts::call(client, &name, &request, count).await,
        plain => plain::call(client, plain).await,
    }
}

async fn acquire(
    client: &Client,
    name: &str,
    hold: HoldId,
    (count, ttl): (u64, Duration),
    fenced: bool,
) -> Result<Reply> {
    let (name, ttl) = (Name::new(name)?, Ttl::fixed(ttl)?);
    let op = mutex::Acquire {
        token_key: fenced.then(|| name.token_key()),
        name,
        hold,
        count,
        ttl,
    };
    run(client, &op, acquired).await
}

pub(super) fn renewals(
    holds: Vec<(String, HoldId, Option<Duration>)>,
) -> Result<Vec<renew::Renewal>> {
    let renewal = |(name, hold, ttl): (String, HoldId, Option<Duration>)| {
        let ttl = ttl.map(Ttl::fixed).transpose()?;
        let name = Name::new(&name)?;
        Ok(renew::Renewal { name, hold, ttl })
    };
    holds.into_iter().map(renewal).collect()
}

pub(super) fn acquired(reply: &mutex::Acquired) -> Reply {
    let (text, time, token) = match reply {
        mutex::Acquired::Held(token) => ("Held", None, *token),
        mutex::Acquired::Busy(left) => ("Busy", *left, None),
        mutex::Acquired::Elsewhere(_) => ("Elsewhere", None, None),
        mutex::Acquired::Gone => ("Gone", None, None),
    };
    let text = text.to_owned();
    Reply {
        text,
        time,
        token,
        error: None,
    }
}

fn look(seen: &Option<any::Inspected>) -> Reply {
    let Some(seen) = seen else {
        return said(seen);
    };
    let holds = seen.holds.iter();
    let named = holds.map(|one| (&one.id, one.count, one.exclusive));
    let leases = seen.holds.iter().filter_map(|one| one.remaining);
    Reply {
        time: leases.chain(seen.remaining).reduce(|one, two| one + two),
        ..said(&(seen.kind, named.collect::<Vec<_>>(), &seen.number))
    }
}

pub(super) fn said(reply: &impl std::fmt::Debug) -> Reply {
    Reply {
        text: format!("{reply:?}"),
        time: None,
        token: None,
        error: None,
    }
}

pub(super) async fn run<O: Operation>(
    client: &Client,
    op: &O,
    read: impl FnOnce(&O::Reply) -> Reply,
) -> Result<Reply> {
    let core = client.core();
    match core
        .shared
        .store
        .run(op, &InFlight::default(), core.call_limit())
        .await
    {
        Outcome::Done(reply) => Ok(read(&reply)),
        Outcome::NotExecuted(Error::Protocol(message)) => Ok(Reply {
            text: "Protocol".to_owned(),
            time: None,
            token: None,
            error: Some(message),
        }),
        Outcome::NotExecuted(error) | Outcome::Unknown(error) => Err(error),
    }
}

/// Returns the name and source of every Lua script.
pub fn scripts() -> impl Iterator<Item = (&'static str, &'static str)> {
    SCRIPTS.iter().map(|script| (script.name, script.text))
}
