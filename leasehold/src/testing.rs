//! Tools for tests: raw operations, a look into a store, counters. Feature `test-util`.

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
use crate::store::{Flight, Outcome};

pub use counts::Count;
pub use memory::{
    age, contents, delete, free, hold_back_subscriptions, keys, meanwhile, members, persist, plant,
    records, write,
};
pub use permits::PermitCall;
pub use rw::RwCall;

/// One raw operation, with everything that a client otherwise decides.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the operation's arguments")]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests match and make every variant"
)]
pub enum Call {
    /// Reach a hold count.
    Acquire {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
    },
    /// Reach a hold count with a fencing token.
    AcquireFenced {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
    },
    /// Take several, or none.
    AcquireAll {
        wanted: Vec<(String, HoldId)>,
        ttl: Duration,
    },
    /// Leave a hold count; 0 frees.
    Release {
        name: String,
        hold: HoldId,
        leave: u64,
        ttl: Duration,
    },
    /// Renew many; without a TTL, only look.
    Renew(Vec<(String, HoldId, Option<Duration>)>),
    /// Break the lock.
    ForceUnlock { name: String },
    /// Look at the lock.
    Inspect { name: String },
    /// Look at a lock of any kind.
    AnyInspect { name: String },
    /// Reach a hold count on a fair lock; with a `place`, stand in its queue for that long.
    FairAcquire {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
        place: Option<Duration>,
    },
    /// Leave a hold count on a fair lock; 0 frees, or leaves the queue.
    FairRelease {
        name: String,
        hold: HoldId,
        leave: u64,
        ttl: Duration,
    },
    /// Break a fair lock.
    FairForceUnlock { name: String },
    /// Say that waiters live.
    FairAttend {
        name: String,
        holds: Vec<HoldId>,
        place: Duration,
    },
    /// Take a lock of the plain format.
    PlainAcquire {
        name: String,
        hold: HoldId,
        ttl: Duration,
        fenced: bool,
    },
    /// Free a lock of the plain format.
    PlainRelease { name: String, hold: HoldId },
    /// Renew many of the plain format; without a TTL, only look.
    PlainRenew(Vec<(String, HoldId, Option<Duration>)>),
    /// Break a lock of the plain format.
    PlainForceUnlock { name: String },
    /// Look at a lock of the plain format.
    PlainInspect { name: String },
    /// Do something to a semaphore whose permits have leases.
    Permits(PermitCall),
    /// Something with a read-write lock.
    Rw(RwCall),
    /// Do something with a count or a number.
    Count {
        name: String,
        request: HoldId,
        count: Count,
    },
}

/// A reply with its times apart, so that the rest can be compared exactly.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reply {
    /// The reply without its times, or the kind of error.
    pub text: String,
    /// The time in the reply, if there was one.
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
/// Whatever the operation fails with, but for a key of another type, which is a reply.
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
        .run(op, &Flight::default(), core.call_limit())
        .await
    {
        Outcome::Done(reply) => Ok(read(&reply)),
        Outcome::Refused(Error::Protocol(message)) => Ok(Reply {
            text: "Protocol".to_owned(),
            time: None,
            token: None,
            error: Some(message),
        }),
        Outcome::Refused(error) | Outcome::Unknown(error) => Err(error),
    }
}

/// What a client's engine has done and still has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Waiters woken by an announcement.
    pub woken_by_message: u64,
    /// Waiters woken because announcements may have been missed.
    pub woken_by_gap: u64,
    /// Waiters woken by nothing but the end of a lease.
    pub woken_by_timer: u64,
    /// Waiters that went to look, where a holder may announce nothing.
    pub woken_to_look: u64,
    /// Batches of renewals that were sent.
    pub renewal_batches: u64,
    /// Holds that are watched.
    pub watched: usize,
    /// Channels that are listened to.
    pub listening: usize,
    /// Those of which no announcement is missed.
    pub live: usize,
    /// Locks that are waited for.
    pub lines: usize,
    /// Owners that hold or ask.
    pub owners: usize,
    /// Releases that nobody awaits and that are not answered.
    pub owed: usize,
}

impl Stats {
    /// How much the client still has of calls and guards; 0 once all are over.
    #[must_use]
    pub fn left(&self) -> usize {
        self.watched + self.listening + self.lines + self.owners + self.owed
    }
}

/// Reads the counters of a client.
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

/// Until when a lease could be relied upon as far as its client knew, also after its end; on the
/// store's clock, which on servers and on this machine is the time since boot.
#[must_use]
pub fn deadline(lease: &Lease) -> Duration {
    lease.deadline().since_origin()
}

/// Makes every mutex of this client, clones included, one of that format, fenced or not, unless
/// its own settings say otherwise. What was set first stays.
pub fn flavour(client: &Client, wire: Wire, fenced: bool) {
    let _ = client.core().flavour.set((Kind::of_mutex(wire), fenced));
}

/// Makes every mutex of this client a fair one, as [`flavour`] does.
pub fn make_fair(client: &Client) {
    let _ = client.core().flavour.set((Kind::Fair, false));
}

/// Makes every mutex of this client one side of a read-write lock, as [`flavour`] does.
pub fn make_side(client: &Client, writes: bool) {
    let kind = if writes { Kind::Write } else { Kind::Read };
    let _ = client.core().flavour.set((kind, false));
}

/// Every script with its name, for tests that look at them.
pub fn scripts() -> impl Iterator<Item = (&'static str, &'static str)> {
    SCRIPTS.iter().map(|script| (script.name, script.text))
}
