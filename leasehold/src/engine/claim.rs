//! A claim: the identity of one acquisition, from before its first byte is sent.

mod errand;

use std::sync::Arc;

use super::{Kind, Request, Shared};
use crate::error::Result;
use crate::model::{HoldId, LeaseTerm, Name, Timestamp, Ttl, WaiterTtl};
use crate::op::count::IdempotencyKey;
use crate::op::mutex::{self, Acquired, Released};
use crate::op::queue::Keys;
use crate::op::renew::{self, Renewal};
use crate::op::{fair, latch, multi, permit, permit_count, plain, rw, rw_whole, semaphore};
use crate::planted::{Fault, planted};
use crate::store::{Binding, InFlight, Outcome, Store};

impl Shared {
    /// Renews one hold, and repeats that while no answer comes. Whether it is held.
    pub(crate) async fn renew(&self, kind: Kind, one: Renewal, until: Timestamp) -> Result<bool> {
        let held = match kind {
            Kind::Mutex | Kind::Fair => self.repeat(&renew::Batch(vec![one]), until).await?,
            Kind::Plain => self.repeat(&plain::Batch(vec![one]), until).await?,
            Kind::Semaphore(_) | Kind::Latch => vec![],
            Kind::Permits(_) => self.repeat(&permit::Batch::new(vec![one]), until).await?,
            Kind::Read => self.repeat(&rw::Batch::new(vec![one]), until).await?,
            Kind::Write => self.repeat(&rw::writers(vec![one]), until).await?,
        };
        Ok(held == [true])
    }
}

/// What is asked for under one hold id, and what of it is still unanswered.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) kind: Kind,
    /// Whether its hold is to have a fencing token.
    pub(crate) fenced: bool,
    pub(crate) name: Name,
    pub(crate) id: HoldId,
    pub(crate) term: LeaseTerm,
    /// How long its place in a queue at the store outlives a sign of life; none if it takes none.
    pub(crate) place: Option<WaiterTtl>,
    pub(crate) in_flight: Arc<InFlight>,
    pub(crate) binding: Option<Binding>,
    /// What is asked for in the same step: all of it or nothing. Each has an id of its own.
    pub(crate) along: Vec<Self>,
}

impl Claim {
    /// Makes the identity known to this machine, where the store ties holds to processes.
    pub(crate) fn arm(store: &Store, request: &Request, name: &Name, id: HoldId) -> Result<Self> {
        let binding = match request.kind.leases() {
            true => store.bind(&id, request.term)?,
            false => None,
        };
        Ok(Self {
            kind: request.kind,
            fenced: request.fenced,
            name: name.clone(),
            id,
            term: request.term,
            place: None,
            in_flight: Arc::default(),
            binding,
            along: vec![],
        })
    }

    /// The claim to a hold that was made elsewhere.
    pub(crate) fn adopted(kind: Kind, name: &Name, id: HoldId, term: LeaseTerm) -> Self {
        Self {
            kind,
            fenced: false,
            name: name.clone(),
            id,
            term,
            place: None,
            in_flight: Arc::default(),
            binding: None,
            along: vec![],
        }
    }

    /// Asks for the lock once; a reader may show a write hold that lets it in.
    pub(crate) async fn acquire(
        &self,
        store: &Store,
        under: Option<HoldId>,
        until: Timestamp,
    ) -> Outcome<Acquired> {
        let (count, ttl) = (1, self.term.ttl());
        let asked = match &under {
            None if !self.along.is_empty() => self.acquire_all(store, until).await,
            None => self.reach(store, count, ttl, until).await,
            under @ Some(_) => {
                let (name, hold) = (self.name.clone(), self.id.clone());
                let op = rw::Read::new(name, hold, (count, ttl), under.as_ref());
                store.run(&op, &self.in_flight, until).await
            }
        };
        match asked {
            Outcome::Unknown(_) if planted(Fault::SilenceIsHeld) => {
                Outcome::Done(Acquired::Held(None))
            }
            outcome => outcome,
        }
    }

    /// Asks once for all that this claim is to.
    async fn acquire_all(&self, store: &Store, until: Timestamp) -> Outcome<Acquired> {
        let all = std::iter::once(self).chain(&self.along);
        let op = multi::Acquire {
            wanted: all.map(|one| (one.name.clone(), one.id.clone())).collect(),
            ttl: self.term.ttl(),
        };
        store.run(&op, &self.in_flight, until).await
    }

    /// From now on each is a claim by itself.
    pub(crate) fn apart(mut self) -> impl Iterator<Item = Self> {
        let along = std::mem::take(&mut self.along);
        if let Some(line) = self.in_flight.unanswered() {
            along.iter().for_each(|one| one.in_flight.sent(line));
        }
        std::iter::once(self).chain(along)
    }

    /// Asks once for a hold count, which is the one of now or one more.
    pub(crate) async fn reach(
        &self,
        store: &Store,
        count: u64,
        ttl: Ttl,
        until: Timestamp,
    ) -> Outcome<Acquired> {
        let (name, hold) = (self.name.clone(), self.id.clone());
        match self.kind {
            Kind::Mutex | Kind::Fair | Kind::Write => {
                let mutex = self.mutex(count, ttl);
                match self.kind {
                    Kind::Write => {
                        store
                            .run(&rw::Write::new(mutex), &self.in_flight, until)
                            .await
                    }
                    Kind::Fair => {
                        let (keys, place) = (
                            Keys::new(&self.name),
                            self.place.map(WaiterTtl::as_duration),
                        );
                        let op = fair::Acquire { keys, mutex, place };
                        store.run(&op, &self.in_flight, until).await
                    }
                    _ => store.run(&mutex, &self.in_flight, until).await,
                }
            }
            Kind::Read => {
                let op = rw::Read::new(name, hold, (count, ttl), None);
                store.run(&op, &self.in_flight, until).await
            }
            Kind::Plain => store.run(&self.plain(ttl), &self.in_flight, until).await,
            Kind::Semaphore(permits) => {
                let (once, permits) = (IdempotencyKey::new(&name, &hold), permits.get());
                let op = semaphore::Acquire {
                    name,
                    once,
                    permits,
                };
                store.run(&op, &self.in_flight, until).await
            }
            // In no flight, since a look leaves nothing to give back.
            Kind::Latch => {
                let (op, in_flight) = (latch::Check(name), InFlight::default());
                store.run(&op, &in_flight, until).await
            }
            Kind::Permits(_) => {
                let keys = permit::Keys::new(name);
                let op = permit::Acquire { keys, hold, ttl };
                store.run(&op, &self.in_flight, until).await
            }
        }
    }

    fn mutex(&self, count: u64, ttl: Ttl) -> mutex::Acquire {
        mutex::Acquire {
            name: self.name.clone(),
            hold: self.id.clone(),
            count,
            ttl,
            token_key: self.token_key(),
        }
    }

    fn plain(&self, ttl: Ttl) -> plain::Acquire {
        plain::Acquire {
            name: self.name.clone(),
            hold: self.id.clone(),
            ttl,
            token_key: self.token_key(),
        }
    }

    fn token_key(&self) -> Option<String> {
        self.fenced.then(|| self.name.token_key())
    }

    /// Gives the lock back once. Touches nothing of another hold.
    pub(crate) async fn release(&self, store: &Store, until: Timestamp) -> Outcome<Released> {
        self.leave(store, 0, self.term.ttl(), until).await
    }

    /// Leaves a hold count once, which is the one of now or one less; or 0, whatever it is.
    pub(crate) async fn leave(
        &self,
        store: &Store,
        leave: u64,
        ttl: Ttl,
        until: Timestamp,
    ) -> Outcome<Released> {
        let (name, hold) = (self.name.clone(), self.id.clone());
        match self.kind {
            Kind::Mutex | Kind::Fair => {
                let mutex = self.mutex_release(leave, ttl);
                if self.kind == Kind::Mutex {
                    return store.run(&mutex, &self.in_flight, until).await;
                }
                let keys = Keys::new(&self.name);
                let op = fair::Release { keys, mutex };
                store.run(&op, &self.in_flight, until).await
            }
            Kind::Plain => {
                store
                    .run(&self.plain_release(), &self.in_flight, until)
                    .await
            }
            Kind::Semaphore(_) => {
                let once = IdempotencyKey::new(&name, &hold);
                let op = semaphore::Undo { name, once };
                store.run(&op, &self.in_flight, until).await
            }
            Kind::Latch => Outcome::Done(Released::Gone),
            Kind::Permits(_) => {
                let keys = permit::Keys::new(name);
                let op = permit::Release { keys, hold };
                store.run(&op, &self.in_flight, until).await
            }
            Kind::Read => {
                let op = rw::Release::reader(name, hold, leave);
                store.run(&op, &self.in_flight, until).await
            }
            Kind::Write => {
                let op = rw::Release::writer(name, &hold, leave);
                store.run(&op, &self.in_flight, until).await
            }
        }
    }

    fn mutex_release(&self, leave: u64, ttl: Ttl) -> mutex::Release {
        mutex::Release {
            name: self.name.clone(),
            hold: self.id.clone(),
            leave,
            ttl,
        }
    }

    fn plain_release(&self) -> plain::Release {
        plain::Release {
            name: self.name.clone(),
            hold: self.id.clone(),
        }
    }

    /// Looks once at the count that the store has; 0 without the hold.
    pub(crate) async fn count(&self, store: &Store, until: Timestamp) -> Outcome<u64> {
        match self.kind {
            Kind::Mutex | Kind::Fair => {
                let name = self.name.clone();
                let op = mutex::Inspect { name };
                let seen = store.run(&op, &self.in_flight, until).await;
                seen.map(|seen| seen.count_of(&self.id))
            }
            Kind::Plain => {
                let op = plain::Inspect {
                    name: self.name.clone(),
                };
                let seen = store.run(&op, &self.in_flight, until).await;
                seen.map(|seen| u64::from(seen.is_held_by(&self.id)))
            }
            Kind::Semaphore(_) | Kind::Latch => Outcome::Done(0),
            Kind::Permits(_) => {
                let op = permit_count::Inspect {
                    keys: permit::Keys::new(self.name.clone()),
                    hold: Some(self.id.clone()),
                };
                let seen = store.run(&op, &self.in_flight, until).await;
                seen.map(|seen| u64::from(seen.is_held()))
            }
            Kind::Read | Kind::Write => {
                let name = self.name.clone();
                let op = rw_whole::Inspect { name };
                let seen = store.run(&op, &self.in_flight, until).await;
                let writes = self.kind == Kind::Write;
                seen.map(|seen| seen.find(&self.id, writes).map_or(0, |seen| seen.count))
            }
        }
    }

    /// Says so if waiters were not told of its release.
    pub(crate) fn freed(&self, published: bool) {
        if !published {
            tracing::warn!(
                lock = self.name.as_str(),
                "cannot publish the release notification, so waiters may be delayed; check the \
                 user's ACL permissions for pub/sub"
            );
        }
    }

    /// Nothing of this claim is left at the store, nor will be.
    pub(crate) fn settle(&self) {
        if let Some(binding) = &self.binding {
            binding.remove();
        }
        self.along.iter().for_each(Self::settle);
    }
}
