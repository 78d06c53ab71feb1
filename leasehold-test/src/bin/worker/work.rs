//! The workload: acquires and releases every kind of lock through every API.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use leasehold::guard::{Guard, Side};
use leasehold::{
    Backoff, Client, Error, Mutex, OptionalExtension, Owner, RwLock, Token, Wait, Wire, testing,
};
use leasehold_test::Random;
use leasehold_test::history::event::nanos;
use leasehold_test::history::{EventKind, Log};
use leasehold_test::worker::{
    FAIR, FENCED, LATCH, MIN_HELD, PAIR, PERMITS, PLAIN, Plan, SEMAPHORE, SHARED, UNFENCED,
};
use tokio::time::sleep;

use crate::call::{Call, ExitGuard, Lockable, Reader, RecordedGuard, Writer, acquired_event};
use crate::count;
use crate::resource::Resource;

/// The time after its local deadline by which a lease has also expired on the server.
const EXPIRY_MARGIN: Duration = Duration::from_millis(50);

/// Limits ordinary work under a lock, so that a long TTL does not slow the run.
const MAX_WORK: Duration = Duration::from_millis(750);

/// The `min_hold` of [`MIN_HELD`]. It is far below the time for which a lock may stay idle.
const MIN_HOLD: Duration = Duration::from_millis(30);

/// The backoff of waiters that poll instead of subscribing.
const POLL_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(5), Duration::from_millis(50), 2);

/// The state that a worker's tasks share.
#[derive(Clone)]
pub(crate) struct Work {
    pub(crate) plan: Plan,
    pub(crate) log: Arc<Log>,
    client: Client,
    /// A reentrant owner that all tasks share.
    owner: Owner,
    resource: Resource,
    ops: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
}

impl Work {
    pub(crate) async fn new(client: Client, log: Arc<Log>, plan: Plan) -> Self {
        let resource = Resource::connect(&plan.resource).await;
        Self {
            plan,
            log,
            owner: client.owner(),
            client,
            resource,
            ops: Arc::default(),
            stopped: Arc::default(),
        }
    }

    /// Makes every task exit after its current operation.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
    }

    /// Runs one task of random lock operations.
    pub(crate) async fn run_locks(mut self, number: u64) {
        let mut random = Random::fixed(self.plan.seed ^ (number << 32));
        // A third of the tasks never pause.
        let pause = Duration::from_millis(15 * (number % 3));
        while !self.stopped.load(Ordering::SeqCst) {
            match random.between(0, 12) {
                0..6 => self.use_mutex(&mut random).await,
                6 | 7 => {
                    let mutex = self.client.fair_mutex(FAIR).fenced();
                    // The queue entry of a dead waiter must expire within a TTL. Without faults,
                    // use a longer waiter TTL, so that a heartbeat does not hide a lost wake-up.
                    let waiter_ttl = self.plan.ttl * if self.plan.outlasts { 1 } else { 3 };
                    let mutex = mutex.ttl(self.plan.ttl).keep_place(waiter_ttl);
                    self.use_exclusive(FAIR, &mutex, None, &mut random).await;
                }
                8 => self.write(&mut random).await,
                9 => {
                    let reader = Reader(self.client.rw_lock(SHARED).ttl(self.plan.ttl));
                    self.use_shared(SHARED, &reader, &mut random).await;
                }
                10 => self.use_permit(&mut random).await,
                _ => self.use_multi_lock(&mut random).await,
            }
            sleep(random.up_to(pause)).await;
        }
    }

    /// Runs the task that updates the semaphore and the latch. It also acquires leased permits, so
    /// that a killed process is likely to hold one.
    pub(crate) async fn run_counts(self) {
        let mut random = Random::fixed(!self.plan.seed);
        while !self.stopped.load(Ordering::SeqCst) {
            count::permits(&self.client, &self.call(SEMAPHORE.0), &mut random).await;
            count::latch(&self.client, &self.call(LATCH.0), &mut random).await;
            self.use_permit(&mut random).await;
        }
    }

    /// Runs the task for the calls that a failover grace treats specially: an acquire whose
    /// rollback must ignore `min_hold`, and reads that count as renewals of a write hold.
    pub(crate) async fn run_grace_cases(mut self) {
        let mut random = Random::fixed(self.plan.seed.rotate_left(32));
        let mutex = self.client.mutex(MIN_HELD).ttl(self.plan.ttl);
        let mutex = mutex.fenced().min_hold(MIN_HOLD);
        let lock = self.client.rw_lock(SHARED).ttl(self.plan.ttl).fenced();
        while !self.stopped.load(Ordering::SeqCst) {
            self.use_exclusive(MIN_HELD, &mutex, None, &mut random)
                .await;
            self.downgrade(lock.clone(), &mut random).await;
            self.read_under_write(lock.clone(), &mut random).await;
        }
    }

    async fn use_mutex(&mut self, random: &mut Random) {
        let lock = *random.one_of(&[UNFENCED, FENCED, PLAIN, PAIR]);
        let mutex = self.mutex(lock, random);
        match random.between(0, 8) {
            0 if lock != PLAIN => {
                let mutex = mutex.owner(&self.client.owner());
                self.use_exclusive(lock, &mutex, Some(&mutex), random).await;
            }
            1 if lock != PLAIN => {
                let mutex = mutex.owner(&self.owner);
                self.use_shared(lock, &mutex, random).await;
            }
            _ => self.use_exclusive(lock, &mutex, None, random).await,
        }
    }

    /// Acquires the write lock, and sometimes downgrades it.
    async fn write(&mut self, random: &mut Random) {
        let lock = self.client.rw_lock(SHARED).ttl(self.plan.ttl).fenced();
        if random.between(0, 3) > 0 {
            return self
                .use_exclusive(SHARED, &Writer(lock), None, random)
                .await;
        }
        self.downgrade(lock, random).await;
    }

    async fn downgrade(&self, lock: RwLock, random: &mut Random) {
        let (writing, reading) = (self.call(SHARED), self.call(SHARED));
        let Some(writer) = writing.acquire(&Writer(lock), random).await else {
            return;
        };
        reading.record(EventKind::Acquiring {
            method: "Downgrade".to_owned(),
        });
        let until = nanos(testing::deadline(&writer.lease()));
        writing.record(EventKind::Releasing { until });
        match writer.downgrade().await {
            Ok(reader) => {
                reading.record(acquired_event(&reader, Reader::MAX_HOLDERS));
                self.hold_shared(&reading, reader, random).await;
            }
            Err(error) => {
                reading.record(EventKind::Cancelled);
                let error = Some(error.to_string());
                writing.record(EventKind::Released { error });
            }
        }
    }

    /// Acquires the write lock and then the read lock with one owner. The read is recorded only
    /// once the write hold has ended, because the two would count as an overlap.
    async fn read_under_write(&self, lock: RwLock, random: &mut Random) {
        let lock = lock.owner(&self.client.owner());
        let (writing, reading) = (self.call(SHARED), self.call(SHARED));
        let Some(writer) = writing.acquire(&Writer(lock.clone()), random).await else {
            return;
        };
        let writer = RecordedGuard {
            guard: Some(writer),
            call: &writing,
        };
        sleep(self.work_duration(random)).await;
        let reader = lock.try_read().await.optional();
        writer.release(random).await;
        match reader {
            Ok(Some(reader)) => {
                let method = "ReadUnderWrite".to_owned();
                reading.record(EventKind::Acquiring { method });
                reading.record(acquired_event(&reader, Reader::MAX_HOLDERS));
                self.hold_shared(&reading, reader, random).await;
            }
            Ok(None) => {}
            Err(error) => reading.record(EventKind::Failed {
                error: error.to_string(),
                retryable: error.is_retryable(),
            }),
        }
    }

    /// Acquires a leased permit, first creating the semaphore if it is missing or was lost.
    async fn use_permit(&self, random: &mut Random) {
        let pool = self.client.permit_semaphore(PERMITS.0).ttl(self.plan.ttl);
        // If this fails, another worker may still have set the permits.
        let _ = pool.try_set_permits(PERMITS.1).await;
        self.use_shared(PERMITS.0, &pool, random).await;
    }

    /// Acquires two locks together, in either order. Each is recorded as a separate call, and only
    /// after both are acquired: while one is busy, the worker is not waiting for the other.
    async fn use_multi_lock(&self, random: &mut Random) {
        let names = *random.one_of(&[[UNFENCED, PAIR], [PAIR, UNFENCED]]);
        let both = self.client.multi_lock(names).ttl(self.plan.ttl);
        let wait = Duration::from_millis(random.between(100, 1_000));
        let Ok(Some(guard)) = both.try_lock_for(wait).await.optional() else {
            return;
        };
        let until = || nanos(testing::deadline(&guard.lease()));
        let calls = guard.holds().iter().map(|hold| {
            let lock = if hold.name == UNFENCED {
                UNFENCED
            } else {
                PAIR
            };
            let call = self.call(lock);
            let method = "Both".to_owned();
            call.record(EventKind::Acquiring { method });
            call.record(EventKind::Acquired {
                hold: hold.hold.to_string(),
                token: None,
                until: until(),
                max_holders: 1,
            });
            call
        });
        let calls: Vec<_> = calls.collect();
        sleep(random.up_to(Duration::from_millis(10))).await;
        calls
            .iter()
            .for_each(|call| call.record(EventKind::Releasing { until: until() }));
        let error = guard.release().await.err().map(|error| error.to_string());
        for call in calls {
            let error = error.clone();
            call.record(EventKind::Released { error });
        }
    }

    fn mutex(&self, lock: &str, random: &mut Random) -> Mutex {
        let mut mutex = self.client.mutex(lock);
        if lock != UNFENCED && lock != PAIR {
            mutex = mutex.fenced();
        }
        if lock == PLAIN {
            mutex = mutex.wire(Wire::Plain);
        }
        if random.between(0, 10) == 0 {
            mutex = mutex.wait(Wait::Poll(POLL_BACKOFF));
        }
        let ttl = self.plan.ttl;
        match random.between(0, 3) {
            0 if self.plan.outlasts => mutex.fixed_lease(ttl / 3 + random.up_to(ttl * 2 / 3)),
            0 => mutex.fixed_lease(ttl),
            _ => mutex.ttl(ttl),
        }
    }

    /// Acquires a hold that can be shared, as by readers or by tasks with the same owner. It
    /// therefore does not touch the protected resource.
    async fn use_shared(&self, lock: &'static str, lockable: &impl Lockable, random: &mut Random) {
        let call = self.call(lock);
        if let Some(guard) = call.acquire(lockable, random).await {
            self.hold_shared(&call, guard, random).await;
        }
    }

    async fn hold_shared<S: Side>(&self, call: &Call, guard: Guard<S>, random: &mut Random) {
        let guard = Some(guard);
        let held = RecordedGuard { guard, call };
        call.record(EventKind::Enter { watches: false });
        sleep(self.work_duration(random)).await;
        call.record(EventKind::Exit);
        held.release(random).await;
    }

    /// Returns a random work duration that is shorter than any lease.
    fn work_duration(&self, random: &mut Random) -> Duration {
        match random.between(0, 100) {
            0..7 => random.up_to(MAX_WORK.min(self.plan.ttl / 4)),
            _ => random.up_to(Duration::from_millis(10)),
        }
    }

    fn call(&self, lock: &'static str) -> Call {
        Call {
            log: Arc::clone(&self.log),
            lock,
            op: self.ops.fetch_add(1, Ordering::SeqCst) + 1,
        }
    }

    /// Acquires a lock, works and releases it. Re-enters through `reenter` in between, if given.
    async fn use_exclusive(
        &mut self,
        lock: &'static str,
        lockable: &impl Lockable,
        reenter: Option<&Mutex>,
        random: &mut Random,
    ) {
        let call = self.call(lock);
        let Some(guard) = call.acquire(lockable, random).await else {
            return;
        };
        let held = RecordedGuard {
            guard: Some(guard),
            call: &call,
        };
        let lease = held.guard().lease();
        let watches = random.between(0, 2) > 0;
        if watches {
            let work = async {
                self.work(&held, watches, random).await;
                if let Some(mutex) = reenter {
                    Box::pin(self.use_exclusive(lock, mutex, None, random)).await;
                    self.work(&held, watches, random).await;
                }
            };
            if let Err(Error::Lost(reason)) = lease.while_held(work).await {
                let reason = reason.to_string();
                call.record(EventKind::Lost { reason });
            }
        } else {
            let record_loss = async {
                lease.lost().await;
                call.record(EventKind::Lost {
                    reason: "reported to a holder that ignores it".to_owned(),
                });
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = record_loss => {}
                () = self.work(&held, watches, random) => {}
            }
        }
        held.release(random).await;
    }

    /// Reads the lock's counters, and writes them after a delay.
    async fn work<S: Side>(
        &mut self,
        held: &RecordedGuard<'_, S>,
        watches: bool,
        random: &mut Random,
    ) {
        let (call, token) = (held.call, held.guard().token().map(Token::get));
        call.record(EventKind::Enter { watches });
        let _exit = ExitGuard(call);
        let unfenced = self.resource.read(call.lock, None).await;
        let with_token = match token {
            Some(_) => self.resource.read(call.lock, token).await,
            None => None,
        };
        // A fixed lease expires during this sleep, and a renewed lease must not.
        let outlasts = self.plan.outlasts && random.between(0, 100) == 0;
        sleep(if outlasts {
            held.guard().lease().remaining() + EXPIRY_MARGIN
        } else {
            self.work_duration(random)
        })
        .await;
        for (token, base) in [(token, with_token), (None, unfenced)] {
            if let Some(base) = base {
                let effect = self.resource.write(call.lock, token, base).await;
                call.record(EventKind::Effect(effect));
            }
        }
    }
}
