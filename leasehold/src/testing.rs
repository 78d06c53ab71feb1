//! Test utilities for running raw operations and inspecting stores and clients. Requires the
//! `test-util` feature.

// Their paths are given, since the crate for interleavings includes this file from elsewhere.
#[path = "testing/counts.rs"]
mod counts;
#[path = "testing/fair.rs"]
mod fair;
#[path = "testing/memory.rs"]
mod memory;
#[path = "testing/permits.rs"]
mod permits;
#[path = "testing/plain.rs"]
mod plain;
#[path = "testing/quorum.rs"]
pub mod quorum;
#[path = "testing/rw.rs"]
mod rw;

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::client::Client;
use crate::engine::Kind;
use crate::error::{Error, Result};
use crate::lock::Lease;
use crate::model::{HoldId, Name, Token, Ttl, Wire};
use crate::op::{Operation, SCRIPTS, any, multi, mutex, renew};
use crate::store::{InFlight, Outcome};

pub use counts::Count;
pub use memory::{
    age, contents, delete, free, hold_back_subscriptions, keys, meanwhile, members, persist, plant,
    records, write,
};
pub use permits::PermitCall;
pub use rw::RwCall;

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

fn renewals(holds: Vec<(String, HoldId, Option<Duration>)>) -> Result<Vec<renew::Renewal>> {
    let renewal = |(name, hold, ttl): (String, HoldId, Option<Duration>)| {
        let ttl = ttl.map(Ttl::fixed).transpose()?;
        let name = Name::new(&name)?;
        Ok(renew::Renewal { name, hold, ttl })
    };
    holds.into_iter().map(renewal).collect()
}

fn acquired(reply: &mutex::Acquired) -> Reply {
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

fn said(reply: &impl std::fmt::Debug) -> Reply {
    Reply {
        text: format!("{reply:?}"),
        time: None,
        token: None,
        error: None,
    }
}

async fn run<O: Operation>(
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

/// A snapshot of a client's internal counters and resource usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The number of waiter wakeups caused by a notification.
    pub woken_by_message: u64,
    /// The number of waiter wakeups caused by possibly missed notifications.
    pub woken_by_gap: u64,
    /// The number of waiter wakeups caused by the lease expiry timer.
    pub woken_by_timer: u64,
    /// The number of waiter wakeups to poll a lock whose holder may not publish notifications.
    pub woken_to_look: u64,
    /// The number of renewal batches sent.
    pub renewal_batches: u64,
    /// The number of holds registered with the watchdog.
    pub watched: usize,
    /// The number of pub/sub channels that have subscribers.
    pub listening: usize,
    /// The number of channels whose subscription is confirmed and active.
    pub live: usize,
    /// The number of wait queues, including those tracked for fair lock heartbeats.
    pub lines: usize,
    /// The number of owners that hold or are acquiring a lock.
    pub owners: usize,
    /// The number of background releases that have not received a reply.
    pub owed: usize,
}

impl Stats {
    /// Returns the number of internal resources in use, which is 0 once all calls have finished and
    /// all guards are released.
    #[must_use]
    pub fn left(&self) -> usize {
        self.watched + self.listening + self.lines + self.owners + self.owed
    }
}

/// Returns a snapshot of the client's internal counters.
#[must_use]
pub fn stats(client: &Client) -> Stats {
    let core = client.core();
    let counts = &core.shared.counts;
    Stats {
        woken_by_message: counts.woken_by_message.load(Ordering::Relaxed),
        woken_by_gap: counts.woken_by_gap.load(Ordering::Relaxed),
        woken_by_timer: counts.woken_by_timer.load(Ordering::Relaxed),
        woken_to_look: counts.woken_to_look.load(Ordering::Relaxed),
        renewal_batches: counts.renewal_batches.load(Ordering::Relaxed),
        watched: core.shared.watchdog.len(),
        listening: core.shared.hub.listening(),
        live: core.shared.hub.live(),
        lines: core.queue.len() + core.shared.attendance.len(),
        owners: core.tenures.len(),
        owed: core.debts.tally().owed,
    }
}

/// Returns the last known validity deadline of `lease`, even if the lease has ended.
///
/// The deadline is on the clock that the client uses for its store. For Redis and the local store,
/// that is the time since this host booted.
#[must_use]
pub fn deadline(lease: &Lease) -> Duration {
    lease.deadline().since_origin()
}

/// Sets the default key format and fencing mode for the mutexes of this client and its clones.
///
/// Settings on a handle take precedence. Only the first call to this function, [`make_fair`] or
/// [`make_side`] has an effect.
pub fn flavour(client: &Client, wire: Wire, fenced: bool) {
    let _ = client.core().flavour.set((Kind::of_mutex(wire), fenced));
}

/// Makes this client's mutexes fair by default. See [`flavour`].
pub fn make_fair(client: &Client) {
    let _ = client.core().flavour.set((Kind::Fair, false));
}

/// Makes this client's mutexes act as write locks if `writes` is `true`, or as read locks
/// otherwise. See [`flavour`].
pub fn make_side(client: &Client, writes: bool) {
    let kind = if writes { Kind::Write } else { Kind::Read };
    let _ = client.core().flavour.set((kind, false));
}

/// Returns the name and source of every Lua script.
pub fn scripts() -> impl Iterator<Item = (&'static str, &'static str)> {
    SCRIPTS.iter().map(|script| (script.name, script.text))
}
