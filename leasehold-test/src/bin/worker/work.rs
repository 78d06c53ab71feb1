//! Taking locks in every way, working, and giving them back in every way.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use leasehold::guard::{Guard, Side};
use leasehold::{Backoff, Client, Error, Mutex, Owner, Token, Wait, Wire, testing};
use leasehold_test::Random;
use leasehold_test::history::event::nanos;
use leasehold_test::history::{Log, What};
use leasehold_test::worker::{BARE, FAIR, FENCED, HEAP, LATCH, PAIR, PLAIN, POOL, Plan, SHARED};
use tokio::time::sleep;

use crate::call::{Call, Door, Exit, Held, Reader, Writer, held};
use crate::count;
use crate::resource::Resource;

/// So much later a lease is over for all.
const MOMENT: Duration = Duration::from_millis(50);

/// Limits ordinary work under a lock, so that a long TTL does not slow the run.
const MAX_WORK: Duration = Duration::from_millis(750);

/// How those ask who do not wait to be told.
const POLL: Backoff = Backoff::exponential(Duration::from_millis(5), Duration::from_millis(50), 2);

/// What the tasks of a worker share.
#[derive(Clone)]
pub(crate) struct Work {
    pub(crate) plan: Plan,
    pub(crate) log: Arc<Log>,
    client: Client,
    /// Shared by the tasks.
    owner: Owner,
    resource: Resource,
    ops: Arc<AtomicU64>,
    over: Arc<AtomicBool>,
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
            over: Arc::default(),
        }
    }

    /// Lets every task end after what it does.
    pub(crate) fn end(&self) {
        self.over.store(true, Ordering::SeqCst);
    }

    /// One task.
    pub(crate) async fn go_on(mut self, number: u64) {
        let mut random = Random::fixed(self.plan.seed ^ (number << 32));
        // Some are in a hurry.
        let pause = Duration::from_millis(15 * (number % 3));
        while !self.over.load(Ordering::SeqCst) {
            match random.between(0, 12) {
                0..6 => self.take_mutex(&mut random).await,
                6 | 7 => {
                    let mutex = self.client.fair_mutex(FAIR).fenced();
                    // Dead waiters are passed by within a TTL. Where none dies, who is not woken
                    // must not find out by itself so soon that nobody sees it.
                    let place = self.plan.ttl * if self.plan.outlasts { 1 } else { 3 };
                    let mutex = mutex.ttl(self.plan.ttl).keep_place(place);
                    self.take(FAIR, &mutex, None, &mut random).await;
                }
                8 => self.write(&mut random).await,
                9 => {
                    let reader = Reader(self.client.rw_lock(SHARED).ttl(self.plan.ttl));
                    self.visit(SHARED, &reader, &mut random).await;
                }
                10 => self.borrow(&mut random).await,
                _ => self.take_two(&mut random).await,
            }
            sleep(random.up_to(pause)).await;
        }
    }

    /// One more task, for what belongs to nobody, and for permits, of which somebody always has
    /// one when a process dies.
    pub(crate) async fn count(self) {
        let mut random = Random::fixed(!self.plan.seed);
        while !self.over.load(Ordering::SeqCst) {
            count::permits(&self.client, &self.call(HEAP.0), &mut random).await;
            count::latch(&self.client, &self.call(LATCH.0), &mut random).await;
            self.borrow(&mut random).await;
        }
    }

    async fn take_mutex(&mut self, random: &mut Random) {
        let lock = *random.one_of(&[BARE, FENCED, PLAIN, PAIR]);
        let mutex = self.mutex(lock, random);
        match random.between(0, 8) {
            0 if lock != PLAIN => {
                let mutex = mutex.owner(&self.client.owner());
                self.take(lock, &mutex, Some(&mutex), random).await;
            }
            1 if lock != PLAIN => {
                let mutex = mutex.owner(&self.owner);
                self.visit(lock, &mutex, random).await;
            }
            _ => self.take(lock, &mutex, None, random).await,
        }
    }

    /// Writes, and now and then goes on as a reader.
    async fn write(&mut self, random: &mut Random) {
        let lock = self.client.rw_lock(SHARED).ttl(self.plan.ttl).fenced();
        if random.between(0, 3) > 0 {
            return self.take(SHARED, &Writer(lock), None, random).await;
        }
        let (writing, reading) = (self.call(SHARED), self.call(SHARED));
        let Some(writer) = writing.ask(&Writer(lock), random).await else {
            return;
        };
        reading.tell(What::Asked {
            how: "Downgrade".to_owned(),
        });
        let until = nanos(testing::deadline(&writer.lease()));
        writing.tell(What::Left { until });
        match writer.downgrade().await {
            Ok(reader) => {
                reading.tell(held(&reader, Reader::SHARE));
                self.look_around(&reading, reader, random).await;
            }
            Err(error) => {
                reading.tell(What::Dropped);
                let error = Some(error.to_string());
                writing.tell(What::Released { error });
            }
        }
    }

    /// Takes a permit. Whoever is first says how many there are, and again after a loss.
    async fn borrow(&self, random: &mut Random) {
        let pool = self.client.permit_semaphore(POOL.0).ttl(self.plan.ttl);
        // Without an answer somebody else may have set it.
        let _ = pool.try_set_permits(POOL.1).await;
        self.visit(POOL.0, &pool, random).await;
    }

    /// Takes two locks at once, in either order. It is told of each as of a call by itself, but
    /// only once both are had: while one is busy, the other is not waited for.
    async fn take_two(&self, random: &mut Random) {
        let names = *random.one_of(&[[BARE, PAIR], [PAIR, BARE]]);
        let both = self.client.multi_lock(names).ttl(self.plan.ttl);
        let wait = Duration::from_millis(random.between(100, 1_000));
        let Ok(Some(guard)) = both.try_lock_for(wait).await else {
            return;
        };
        let until = || nanos(testing::deadline(&guard.lease()));
        let calls = guard.holds().iter().map(|hold| {
            let lock = if hold.name == BARE { BARE } else { PAIR };
            let call = self.call(lock);
            let how = "Both".to_owned();
            call.tell(What::Asked { how });
            call.tell(What::Held {
                hold: hold.hold.to_string(),
                token: None,
                until: until(),
                share: 1,
            });
            call
        });
        let calls: Vec<_> = calls.collect();
        sleep(random.up_to(Duration::from_millis(10))).await;
        calls
            .iter()
            .for_each(|call| call.tell(What::Left { until: until() }));
        let error = guard.release().await.err().map(|error| error.to_string());
        for call in calls {
            let error = error.clone();
            call.tell(What::Released { error });
        }
    }

    fn mutex(&self, lock: &str, random: &mut Random) -> Mutex {
        let mut mutex = self.client.mutex(lock);
        if lock != BARE && lock != PAIR {
            mutex = mutex.fenced();
        }
        if lock == PLAIN {
            mutex = mutex.wire(Wire::Plain);
        }
        if random.between(0, 10) == 0 {
            mutex = mutex.wait(Wait::Poll(POLL));
        }
        let ttl = self.plan.ttl;
        match random.between(0, 3) {
            0 if self.plan.outlasts => mutex.fixed_lease(ttl / 3 + random.up_to(ttl * 2 / 3)),
            0 => mutex.fixed_lease(ttl),
            _ => mutex.ttl(ttl),
        }
    }

    /// Takes what others may have at the same time, as readers do and tasks that share an owner. So
    /// it touches nothing that the lock guards.
    async fn visit(&self, lock: &'static str, door: &impl Door, random: &mut Random) {
        let call = self.call(lock);
        if let Some(guard) = call.ask(door, random).await {
            self.look_around(&call, guard, random).await;
        }
    }

    async fn look_around<S: Side>(&self, call: &Call, guard: Guard<S>, random: &mut Random) {
        let guard = Some(guard);
        let held = Held { guard, call };
        call.tell(What::Enter { watches: false });
        sleep(self.spell(random)).await;
        call.tell(What::Exit);
        held.end(random).await;
    }

    /// How long work takes that a lease outlasts.
    fn spell(&self, random: &mut Random) -> Duration {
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

    /// Takes a lock, works, and gives it back; enters once more by `again` in between.
    async fn take(
        &mut self,
        lock: &'static str,
        door: &impl Door,
        again: Option<&Mutex>,
        random: &mut Random,
    ) {
        let call = self.call(lock);
        let Some(guard) = call.ask(door, random).await else {
            return;
        };
        let held = Held {
            guard: Some(guard),
            call: &call,
        };
        let lease = held.guard().lease();
        let watches = random.between(0, 2) > 0;
        if watches {
            let work = async {
                self.work(&held, watches, random).await;
                if let Some(mutex) = again {
                    Box::pin(self.take(lock, mutex, None, random)).await;
                    self.work(&held, watches, random).await;
                }
            };
            if let Err(Error::Lost(reason)) = lease.while_held(work).await {
                let reason = reason.to_owned();
                call.tell(What::Lost { reason });
            }
        } else {
            let told = async {
                lease.lost().await;
                call.tell(What::Lost {
                    reason: "told to who does not look".to_owned(),
                });
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = told => {}
                () = self.work(&held, watches, random) => {}
            }
        }
        held.end(random).await;
    }

    /// Reads the counters of a lock, and writes them after a while.
    async fn work<S: Side>(&mut self, held: &Held<'_, S>, watches: bool, random: &mut Random) {
        let (call, token) = (held.call, held.guard().token().map(Token::get));
        call.tell(What::Enter { watches });
        let _exit = Exit(call);
        let open = self.resource.read(call.lock, None).await;
        let guarded = match token {
            Some(_) => self.resource.read(call.lock, token).await,
            None => None,
        };
        // A fixed lease runs out in this time, and a renewed one must not.
        let outlasts = self.plan.outlasts && random.between(0, 100) == 0;
        sleep(match outlasts {
            true => held.guard().lease().remaining() + MOMENT,
            false => self.spell(random),
        })
        .await;
        for (token, base) in [(token, guarded), (None, open)] {
            if let Some(base) = base {
                let effect = self.resource.write(call.lock, token, base).await;
                call.tell(What::Effect(effect));
            }
        }
    }
}
