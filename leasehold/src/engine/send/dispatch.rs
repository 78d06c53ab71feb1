//! The only mapping from a lock [`Kind`] to the store's operations.
//!
//! Each function submits one request. Retries are up to the caller.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::AcquireRequest;
use crate::engine::spec::value::Ending;
use crate::model::grace::Claim;
use crate::model::roster::Restore;
use crate::model::{HoldId, Name, Ttl, WaiterTtl};
use crate::op::count::{self, RequestKeys};
use crate::op::fence::TokenKey;
use crate::op::renew::{self, Renewal};
use crate::op::reply::{Acquired, Released};
use crate::op::rw::intent::{Withdraw, WriteOrWait};
use crate::op::rw::peek::Peek;
use crate::op::rw::upgrade::Upgrade;
use crate::op::{
    Inspected, fair, latch, min_hold, multi, mutex, permit, plain, queue, rw, semaphore, value,
};
use crate::store::{RequestOptions, Response, Store};

/// The arguments of an acquire request that are not part of the hold's identity.
pub(crate) struct AcquireArgs<'a> {
    /// The hold count to reach: 1, or more for a reentrant acquisition.
    pub(crate) count: u64,
    pub(crate) ttl: Ttl,
    /// Adds the caller to a busy fair lock's queue, or records a writer's intent, with this TTL.
    pub(crate) enqueue: Option<WaiterTtl>,
    /// The caller's own write hold, which does not exclude this reader.
    pub(crate) parent_write_hold: Option<&'a HoldId>,
    /// The caller's own read hold, which does not exclude this writer.
    pub(crate) upgrades: Option<&'a HoldId>,
}

impl AcquireArgs<'_> {
    pub(crate) fn new(count: u64, ttl: Ttl) -> Self {
        Self {
            count,
            ttl,
            enqueue: None,
            parent_write_hold: None,
            upgrades: None,
        }
    }
}

/// Acquires or re-enters a hold. A claim in `options` replaces the one that follows from `args`.
pub(crate) fn acquire(
    store: &Store,
    spec: &HoldSpec,
    args: &AcquireArgs<'_>,
    mut options: RequestOptions,
) -> Response<Acquired> {
    if spec.kind.has_lease() {
        let is_new = args.count == 1 && !spec.settings.guards_no_work;
        let claim = if is_new {
            Claim::NewHold
        } else {
            Claim::Renewal
        };
        options.claim.get_or_insert(claim);
        // A read under the caller's write hold also succeeds if the store has lost that, but an upgrade does not.
        options.lease = spec.lease(args.ttl, args.count == 1 && args.upgrades.is_none());
    }
    let name = spec.name.clone();
    let hold = spec.id.clone();
    let count = args.count;
    let ttl = args.ttl;
    let exclusive = |name, hold| mutex::Acquire {
        name,
        hold,
        count,
        ttl,
        token_key: spec
            .settings
            .fenced
            .then(|| TokenKey::new(&spec.name, spec.settings.expiry)),
    };
    match spec.kind {
        Kind::Mutex => acquire_mutex(store, spec, exclusive(name, hold), options),
        Kind::Plain => store.submit(plain::Acquire(exclusive(name, hold)), options),
        Kind::Fair => {
            let op = fair::Acquire {
                keys: queue::Keys::new(&name),
                mutex: exclusive(name, hold),
                waiter_ttl: args.enqueue.map(WaiterTtl::as_duration),
            };
            store.submit(op, options)
        }
        Kind::Read => {
            let mut op = rw::Read::new(name, hold, (count, ttl), args.parent_write_hold);
            if spec.settings.passes_writers {
                op = op.passing_writers();
            }
            store.submit(op, options)
        }
        Kind::Write => acquire_write(store, exclusive(name, hold), args, options),
        Kind::Permits(_) => {
            let keys = permit::Keys::sized(name, spec.settings.size).expiring(spec.settings.expiry);
            store.submit(permit::Acquire { keys, hold, ttl }, options)
        }
        Kind::Semaphore(permits) => {
            let keys = RequestKeys::new(&name, &hold);
            store.submit(semaphore::Acquire { keys, permits }, options)
        }
        // A read leaves nothing to roll back, so it is not tracked as in flight.
        Kind::Latch => store.submit(
            latch::Check(name),
            RequestOptions {
                in_flight: Arc::default(),
                ..options
            },
        ),
    }
}

fn acquire_mutex(
    store: &Store,
    spec: &HoldSpec,
    mutex: mutex::Acquire,
    options: RequestOptions,
) -> Response<Acquired> {
    let Some(state) = spec.value.clone() else {
        return store.submit(mutex, options);
    };
    let keys = value::Keys::new(&spec.name);
    let value_ttl = state.value_ttl;
    let response = store.submit(
        value::Acquire {
            keys,
            mutex,
            value_ttl,
        },
        options,
    );
    response.and_then(move |(acquired, found)| {
        state
            .has_value
            .store(found.stored.value.is_some(), Ordering::Relaxed);
        *state.found.lock() = found;
        Ok(acquired)
    })
}

fn acquire_write(
    store: &Store,
    write: mutex::Acquire,
    args: &AcquireArgs<'_>,
    options: RequestOptions,
) -> Response<Acquired> {
    match (args.upgrades, args.enqueue) {
        (Some(reader), _) => store.submit(Upgrade::new(write, reader.clone()), options),
        (None, Some(ttl)) => store.submit(WriteOrWait::new(write, ttl.as_duration()), options),
        (None, None) => store.submit(rw::Write::new(write), options),
    }
}

/// Acquires several mutexes of one slot atomically.
pub(crate) fn acquire_all<'a>(
    store: &Store,
    specs: impl Iterator<Item = &'a HoldSpec>,
    ttl: Ttl,
    mut options: RequestOptions,
) -> Response<Acquired> {
    options.claim = Some(Claim::NewHold);
    let mut specs = specs.peekable();
    options.lease = specs.peek().and_then(|first| first.lease(ttl, true));
    let lock = |spec: &HoldSpec| {
        debug_assert_eq!(spec.kind, Kind::Mutex);
        (spec.name.clone(), spec.id.clone())
    };
    let locks = specs.map(lock).collect();
    store.submit(multi::Acquire { locks, ttl }, options)
}

/// Writes a hold again that the store has lost, and raises its count to `count`. It passes every waiter,
/// and issues no token. `partner` is the client's hold of the other side of a read-write lock.
pub(crate) fn restore(
    store: &Store,
    spec: &HoldSpec,
    (count, ttl): (u64, Ttl),
    partner: Option<&HoldId>,
    mode: Restore,
    options: RequestOptions,
) -> Response<Acquired> {
    let (name, hold) = (spec.name.clone(), spec.id.clone());
    let exclusive = |name, hold| mutex::Acquire {
        name,
        hold,
        count,
        ttl,
        token_key: None,
    };
    match spec.kind {
        Kind::Mutex | Kind::Fair => store.submit(exclusive(name, hold), options),
        Kind::Plain => store.submit(plain::Acquire(exclusive(name, hold)), options),
        Kind::Read => {
            let op = rw::Read::new(name, hold, (count, ttl), partner);
            store.submit(op.passing_writers(), options)
        }
        Kind::Write => {
            let args = AcquireArgs {
                upgrades: partner,
                ..AcquireArgs::new(count, ttl)
            };
            acquire_write(store, exclusive(name, hold), &args, options)
        }
        Kind::Permits(_) => {
            let keys = permit::Keys::sized(name, spec.settings.size).expiring(spec.settings.expiry);
            let op = permit::Restore {
                acquire: permit::Acquire { keys, hold, ttl },
                may_overdraw: mode == Restore::Displacing,
            };
            store.submit(op, options)
        }
        Kind::Semaphore(_) | Kind::Latch => Response::ready(Acquired::Gone),
    }
}

/// Releases the hold, whatever its count, or else removes its fair queue entry or writer's intent.
pub(crate) fn release(
    store: &Store,
    spec: &HoldSpec,
    options: RequestOptions,
) -> Response<Released> {
    // An ordinary release leaves the holder record, so the lock counts as abandoned.
    let ending = spec.value.as_ref().map(|state| *state.ending.lock());
    if let Some(Ending::Orderly | Ending::Unchanged | Ending::Failed) = ending {
        let op = value::Release {
            keys: value::Keys::new(&spec.name),
            hold: spec.id.clone(),
            is_undo: ending != Some(Ending::Orderly),
            // Even a waiter that misses the notification reads again by the end of the lease.
            failure_ttl: (ending == Some(Ending::Failed)).then(|| spec.term.ttl()),
        };
        return store.submit(op, options);
    }
    match min_hold_remainder(store, spec) {
        None => release_to(store, spec, 0, spec.term.ttl(), options),
        Some(rest) if spec.kind == Kind::Plain => {
            store.submit(min_hold::PlainRelease(rest), options)
        }
        Some(rest) => store.submit(min_hold::MutexRelease(rest), options),
    }
}

/// Returns what is left of a mutex's minimum hold time, if anything.
fn min_hold_remainder(store: &Store, spec: &HoldSpec) -> Option<min_hold::Remainder> {
    let ttl = Ttl::at_least(spec.min_hold_end.get()?.since(store.clock().now()))?;
    let name = spec.name.clone();
    let hold = spec.id.clone();
    Some(min_hold::Remainder { name, hold, ttl })
}

/// Lowers the hold count to `count`. Unless that is 0, the hold must last for at least `ttl`.
pub(crate) fn release_to(
    store: &Store,
    spec: &HoldSpec,
    count: u64,
    ttl: Ttl,
    options: RequestOptions,
) -> Response<Released> {
    let name = spec.name.clone();
    let hold = spec.id.clone();
    let exclusive = |name, hold| mutex::Release {
        name,
        hold,
        target: count,
        ttl,
    };
    match spec.kind {
        Kind::Mutex => store.submit(exclusive(name, hold), options),
        Kind::Plain => store.submit(plain::Release { name, hold }, options),
        Kind::Fair => {
            let keys = queue::Keys::new(&name);
            let mutex = exclusive(name, hold);
            store.submit(fair::Release { keys, mutex }, options)
        }
        Kind::Read => store.submit(rw::Release::reader(name, hold, count), options),
        Kind::Write if spec.records_intent => store.submit(Withdraw::new(name, &hold), options),
        Kind::Write => store.submit(rw::Release::writer(name, &hold, count), options),
        Kind::Permits(_) => {
            let keys = permit::Keys::new(name);
            store.submit(permit::Release { keys, hold }, options)
        }
        Kind::Semaphore(_) => {
            store.submit(semaphore::Undo(RequestKeys::new(&name, &hold)), options)
        }
        Kind::Latch => Response::ready(Released::Gone),
    }
}

/// Renews holds of one kind and slot. The reply tells for each whether it is still held.
pub(crate) fn renew_all(
    store: &Store,
    kind: Kind,
    renewals: Vec<Renewal>,
    mut options: RequestOptions,
) -> Response<Vec<bool>> {
    if !options.is_recovery && renewals.iter().any(|renewal| renewal.ttl.is_some()) {
        options.claim.get_or_insert(Claim::Renewal);
    }
    match kind {
        Kind::Mutex | Kind::Fair => store.submit(renew::Batch(renewals), options),
        Kind::Plain => store.submit(plain::Batch(renewals), options),
        Kind::Read => store.submit(rw::Batch::new(renewals), options),
        Kind::Write => store.submit(rw::writers(renewals), options),
        Kind::Permits(_) => store.submit(permit::Batch::new(renewals), options),
        Kind::Semaphore(_) | Kind::Latch => Response::ready(vec![false; renewals.len()]),
    }
}

/// Checks that the store still has the hold, and raises its TTL to `ttl` if there is one.
pub(crate) fn renew(
    store: &Store,
    spec: &HoldSpec,
    ttl: Option<Ttl>,
    mut options: RequestOptions,
) -> Response<bool> {
    options.lease = ttl
        .filter(|_| !options.is_recovery)
        .and_then(|ttl| spec.lease(ttl, false));
    let name = spec.name.clone();
    let hold = spec.id.clone();
    let renewals = vec![Renewal { name, hold, ttl }];
    renew_all(store, spec.kind, renewals, options).and_then(|held| Ok(held == [true]))
}

/// What the store has of one hold.
#[derive(Default)]
pub(crate) struct StoredHold {
    /// The hold count, or 0 if the store does not have the hold.
    pub(crate) count: u64,
    pub(crate) remaining: Option<Duration>,
}

pub(crate) fn inspect_hold(
    store: &Store,
    spec: &HoldSpec,
    options: RequestOptions,
) -> Response<StoredHold> {
    let name = spec.name.clone();
    let id = spec.id.clone();
    let kind = spec.kind;
    let stored = |count, remaining| Ok(StoredHold { count, remaining });
    match kind {
        Kind::Mutex | Kind::Fair | Kind::Plain | Kind::Read | Kind::Write => {
            let lock = inspect(store, kind, &name, options);
            lock.and_then(move |lock| match lock.find(&id, kind.is_exclusive()) {
                Some(hold) => stored(hold.count, hold.remaining.or(lock.remaining)),
                None => stored(0, None),
            })
        }
        Kind::Permits(_) => {
            let keys = permit::Keys::new(name);
            let hold = Some(id);
            store
                .submit(permit::Inspect { keys, hold }, options)
                .and_then(move |permit| stored(permit.is_held().into(), permit.remaining()))
        }
        Kind::Semaphore(_) | Kind::Latch => Response::ready(StoredHold::default()),
    }
}

/// Reads a mutex or a read-write lock. Fails if the key is not in the format of `kind`.
pub(crate) fn inspect(
    store: &Store,
    kind: Kind,
    name: &Name,
    options: RequestOptions,
) -> Response<Inspected> {
    let name = name.clone();
    match kind {
        Kind::Plain => store.submit(plain::Inspect { name }, options),
        Kind::Read | Kind::Write => store.submit(rw::Inspect { name }, options),
        _ => store.submit(mutex::Inspect { name }, options),
    }
}

/// Reads `name`, and returns the `Busy` reply that `request` would get. Returns `None` if the
/// request might succeed, create a semaphore or record a writer's intent.
pub(crate) fn peek(
    store: &Store,
    request: &AcquireRequest,
    name: &Name,
    options: RequestOptions,
) -> Response<Option<Acquired>> {
    let name = name.clone();
    match request.kind {
        Kind::Mutex | Kind::Plain => inspect(store, request.kind, &name, options)
            .and_then(|lock| Ok((lock.holder_count > 0).then_some(Acquired::Busy(lock.remaining)))),
        Kind::Write => {
            let records_intent = request.intent_ttl().is_some();
            store.submit(Peek(name), options).and_then(move |lock| {
                let busy = lock.filter(|lock| lock.has_writer || !records_intent);
                Ok(busy.map(|lock| Acquired::Busy(lock.remaining)))
            })
        }
        Kind::Permits(_) | Kind::Semaphore(_) => {
            let wanted = request.kind.permits();
            read_permits(store, request.kind, name, options).and_then(move |permits| {
                let exhausted = permits
                    .filter(|permits| wanted.is_some_and(|wanted| permits.available < wanted));
                Ok(exhausted.map(|permits| Acquired::Busy(permits.next_expiry)))
            })
        }
        Kind::Fair | Kind::Read | Kind::Latch => Response::ready(None),
    }
}

/// The state of a semaphore of either kind.
pub(crate) struct Permits {
    pub(crate) available: i64,
    next_expiry: Option<Duration>,
}

/// Reads a semaphore. Returns `None` if it does not exist.
pub(crate) fn read_permits(
    store: &Store,
    kind: Kind,
    name: Name,
    options: RequestOptions,
) -> Response<Option<Permits>> {
    if kind.has_lease() {
        let keys = permit::Keys::new(name);
        let pool = store.submit(permit::Inspect { keys, hold: None }, options);
        return pool.and_then(|pool| {
            Ok((pool.all > 0).then_some(Permits {
                available: pool.available,
                next_expiry: pool.next_expiry,
            }))
        });
    }
    let count = store.submit(count::Read { name, float: false }, options);
    count.and_then(|count| {
        let available = count.and_then(|count| count.parse().ok());
        Ok(available.map(|available| Permits {
            available,
            next_expiry: None,
        }))
    })
}

/// Deletes a lock, regardless of its holders. The reply tells whether it was held.
pub(crate) fn force_unlock(
    store: &Store,
    kind: Kind,
    name: &Name,
    options: RequestOptions,
) -> Response<bool> {
    let name = name.clone();
    match kind {
        Kind::Mutex => store.submit(mutex::ForceUnlock { name }, options),
        Kind::Plain => store.submit(plain::ForceUnlock { name }, options),
        Kind::Fair => {
            let keys = queue::Keys::new(&name);
            store.submit(fair::ForceUnlock { keys }, options)
        }
        Kind::Read | Kind::Write => store.submit(rw::ForceUnlock { name }, options),
        // These have no single key to delete. `admin` releases leased permits one by one.
        Kind::Permits(_) | Kind::Semaphore(_) | Kind::Latch => Response::ready(false),
    }
}
