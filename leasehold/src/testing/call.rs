//! Raw store operations and their replies.

use std::time::Duration;

use crate::client::Client;
use crate::engine::introspect;
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Token, Ttl};
use crate::op::reply::{Acquired, Released};
use crate::op::{Operation, renew};
use crate::store::{Outcome, RequestOptions, Store};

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

/// How a client may send a [`Call`] to a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Form {
    /// As the operation's own script.
    Script,
    /// As a native command, or in one script with concurrent calls.
    Shortcut,
    /// In one script with the other half of a hand-off, which is a release and then an acquire.
    HandOff,
}

impl Form {
    /// Returns the store, and the options for one request in this form.
    pub(super) fn target(self, client: &Client) -> (&Store, RequestOptions) {
        let (store, mut options) = introspect::target(client.engine());
        options.optimistic = self != Self::Script;
        options.is_hand_off = self == Self::HandOff;
        (store, options)
    }
}

/// A raw operation on a semaphore, latch or counter.
///
/// Semaphore and latch updates are deduplicated by request ID.
#[derive(Clone, Debug)]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests construct and match every variant"
)]
pub enum Count {
    /// Acquires permits from a semaphore.
    Acquire(u32),
    /// Rolls back the `Acquire` that has the same request ID.
    Undo,
    /// Adds permits. If the flag is `true`, does so only if the semaphore exists.
    Release(i64, bool),
    /// Creates a semaphore or latch with the given count and optional TTL.
    Make(i64, Option<Duration>),
    /// Sets the count of an existing semaphore or latch.
    Change(i64),
    /// Deletes a semaphore or latch.
    Delete,
    /// Decrements the count of a latch.
    CountDown,
    /// Checks whether a latch is open.
    Look,
    /// Reads the current value.
    Read,
    /// Adds to an integer counter.
    Add(i64),
    /// Adds to a float counter.
    AddFloat(f64),
    /// Replaces a counter's value if it is within the inclusive bounds. `None` deletes the counter.
    /// The flag is `true` for a float counter.
    Replace(Option<String>, [String; 2], bool),
}

/// A raw operation on a [`PermitSemaphore`](crate::PermitSemaphore).
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the operation's arguments")]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests construct and match every variant"
)]
pub enum PermitCall {
    /// Acquires the permits of `hold` atomically.
    Acquire {
        name: String,
        hold: HoldId,
        ttl: Duration,
    },
    /// Writes the permits of `hold` again, after the store has lost them.
    Restore {
        name: String,
        hold: HoldId,
        ttl: Duration,
        may_overdraw: bool,
    },
    /// Releases the permits of `hold`.
    Release { name: String, hold: HoldId },
    /// Renews a batch of holds. Entries without a TTL are only checked.
    Renew(Vec<(String, HoldId, Option<Duration>)>),
    /// Reads the permit counts and the state of `hold`.
    Inspect { name: String, hold: HoldId },
    /// Sets the total number of permits if it has not been set yet.
    SetNew { name: String, permits: i64 },
    /// Sets the total number of permits.
    SetAll { name: String, permits: i64 },
    /// Adds to the total number of permits.
    Add { name: String, permits: i64 },
    /// Deletes the semaphore.
    Delete { name: String },
}

/// A raw operation on a read-write lock.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are the operation's arguments")]
#[expect(
    clippy::exhaustive_enums,
    reason = "tests construct and match every variant"
)]
pub enum RwCall {
    /// Acquires a read lock, raising its hold count to `count`. `under` is the caller's write hold,
    /// if it has one.
    Read {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
        under: Option<HoldId>,
    },
    /// Acquires the write lock, raising its hold count to `count`.
    Write {
        name: String,
        hold: HoldId,
        count: u64,
        ttl: Duration,
    },
    /// Lowers the count of a read or write hold to `leave`. A count of 0 releases the hold.
    Release {
        name: String,
        hold: HoldId,
        leave: u64,
        writes: bool,
    },
    /// Renews a batch of read holds. Entries without a TTL are only checked.
    Renew(Vec<(String, HoldId, Option<Duration>)>),
    /// Force-unlocks the lock, removing all readers and the writer.
    ForceUnlock { name: String },
    /// Reads the state of the lock. [`Reply::time`] is the sum of the TTLs of the lock and all its
    /// holds.
    Inspect { name: String },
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

pub(super) fn acquired(reply: &Acquired) -> Reply {
    let (text, time, token) = match reply {
        Acquired::Held(token) => ("Held", None, *token),
        Acquired::Busy(left) => ("Busy", *left, None),
        Acquired::Behind(_) => ("Busy", Some(crate::op::fair::NOT_FIRST_WAIT), None),
        Acquired::Missing => ("Busy", None, None),
        Acquired::OtherBusy(_) => ("Elsewhere", None, None),
        Acquired::Gone => ("Gone", None, None),
    };
    let text = text.to_owned();
    Reply {
        text,
        time,
        token,
        error: None,
    }
}

/// Renders the result of a release. The strings are public API, so they do not use `Debug`.
pub(super) fn released(reply: &Released) -> Reply {
    match reply {
        Released::HandedOff => debug_reply(&format_args!("HandedOff")),
        Released::Freed { subscribers } => {
            let published = subscribers.is_some();
            debug_reply(&format_args!("Freed {{ announced: {published} }}"))
        }
        Released::StillHeld => debug_reply(&format_args!("StillHeld")),
        Released::Gone => debug_reply(&format_args!("Gone")),
    }
}

/// Renders a value with `Debug`. Use it only for types whose output cannot change.
pub(super) fn debug_reply(reply: &impl std::fmt::Debug) -> Reply {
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
    run_in_form(client, op, Form::Script, read).await
}

pub(super) async fn run_in_form<O: Operation>(
    client: &Client,
    op: &O,
    form: Form,
    read: impl FnOnce(&O::Reply) -> Reply,
) -> Result<Reply> {
    let (store, options) = form.target(client);
    render(store.submit(op.clone(), options).await, read)
}

pub(super) fn render<T>(outcome: Outcome<T>, read: impl FnOnce(&T) -> Reply) -> Result<Reply> {
    match outcome.into_result() {
        Ok(reply) => Ok(read(&reply)),
        Err(Error::Protocol(message)) => Ok(Reply {
            text: "Protocol".to_owned(),
            time: None,
            token: None,
            error: Some(message),
        }),
        Err(error) => Err(error),
    }
}
