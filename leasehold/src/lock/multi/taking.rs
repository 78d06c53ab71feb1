//! All-or-nothing acquisition of a `MultiLock`, with deadlock avoidance.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::{Held, Member};
use crate::engine::chance::random;
use crate::engine::{Claim, Kind, Patience, Request};
use crate::error::{Error, Result};
use crate::model::{Backoff, LeaseTerm, Timestamp};
use crate::store::{Clock, Outcome};

/// How long what it has is kept while it waits for the rest. Others would call it a deadlock, if
/// they wait for what is kept here; so it is short, and never the same for two.
const KEEP: Backoff = Backoff::exponential(Duration::from_millis(50), Duration::from_secs(2), 2);
/// How long to let others go first after giving back.
const PAUSE: Backoff =
    Backoff::exponential(Duration::from_millis(2), Duration::from_millis(100), 2);

/// What one step can take: a lock, or several mutexes.
#[derive(Clone, Debug)]
struct Part<'a> {
    member: &'a Member,
    request: Request,
}

/// One call that takes several locks.
pub(super) struct Taking<'a> {
    /// Each lock by itself, in the order of their names.
    single: Vec<Part<'a>>,
    /// The same, with those in one that one step can take.
    parts: Vec<Part<'a>>,
    clock: Clock,
    /// For ever, if none.
    wait: Option<Duration>,
    limit: Timestamp,
    /// Which part is waited for with nothing in hand: the one that was busy last.
    front: usize,
    /// How often it was in vain.
    tries: u32,
    held: Vec<Held>,
}

impl<'a> Part<'a> {
    fn is_same_lock(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.member.handle().core, &other.member.handle().core)
            && self.request.name == other.request.name
    }

    /// Whether one step can take both.
    fn goes_with(&self, other: &Self) -> bool {
        let plain = |request: &Request| {
            request.kind == Kind::Mutex && !request.fenced && request.owner.is_none()
        };
        let (core, one, two) = (&self.member.handle().core, &self.request, &other.request);
        let slot = |request: &Request| core.shared.store.slot(&request.name);
        Arc::ptr_eq(core, &other.member.handle().core)
            && (plain(one) && plain(two))
            && (one.term == two.term && one.polls == two.polls)
            && slot(one) == slot(two)
    }

    async fn acquire(&self, patience: Patience) -> Result<Option<Vec<Held>>> {
        let handle = self.member.handle();
        let grant = handle.acquire(&self.request, patience).await?;
        Ok(grant.map(|grant| Held::each(&handle.core, grant)))
    }
}

impl<'a> Taking<'a> {
    /// Checks every setting.
    pub(super) fn new(members: &'a [Member], wait: Option<Duration>) -> Result<Self> {
        let part = |member: &'a Member| {
            let request = member.request(wait.is_none())?;
            Ok(Part { member, request })
        };
        let mut all = members.iter().map(part).collect::<Result<Vec<_>>>()?;
        // The same order for everybody, so that few get in each other's way.
        all.sort_by(|one, two| one.request.name.cmp(&two.request.name));
        let (mut single, mut parts) = (Vec::<Part<'a>>::new(), Vec::<Part<'a>>::new());
        for part in all {
            let name = &part.request.name;
            let mut equal = single
                .iter()
                .rev()
                .take_while(|have| have.request.name == *name);
            if let Some(have) = equal.find(|have| have.is_same_lock(&part)) {
                if have.request != part.request {
                    return Err(Error::config(format!(
                        "lock {:?} is listed twice with different settings; list each lock once",
                        part.member.handle().name
                    )));
                }
                continue;
            }
            single.push(part.clone());
            match parts.iter_mut().find(|have| have.goes_with(&part)) {
                Some(have) => have.request.along.push(part.request.name),
                None => parts.push(part),
            }
        }
        let Some(first) = parts.first() else {
            return Err(Error::config("a MultiLock requires at least one lock"));
        };
        let clock = first.member.handle().core.shared.clock;
        let limit = match wait {
            Some(wait) if !wait.is_zero() => clock.now().after(wait),
            _ => Timestamp::NEVER,
        };
        let (front, tries, held) = (0, 0, vec![]);
        Ok(Self {
            single,
            parts,
            clock,
            wait,
            limit,
            front,
            tries,
            held,
        })
    }

    /// All locks, or none if they were busy. What is held when this is dropped is given back.
    pub(super) async fn run(mut self) -> Result<Option<Vec<Held>>> {
        match self.acquire_parts().await {
            // A sharding proxy or a migrating slot refuses a request for several locks that
            // would each succeed alone. Any other cause recurs, with the right lock's name.
            Err(Error::Protocol(_)) if self.parts.len() < self.single.len() => {
                (self.parts, self.front) = (self.single.clone(), 0);
                self.acquire_parts().await
            }
            result => result,
        }
    }

    async fn acquire_parts(&mut self) -> Result<Option<Vec<Held>>> {
        loop {
            let part = &self.parts[self.front];
            match part.acquire(self.patience()).await? {
                Some(guards) => self.held.extend(guards),
                None if self.is_over() || part.request.along.is_empty() => return Ok(None),
                None => {
                    // They are never free at one time.
                    (self.parts, self.front) = (self.single.clone(), 0);
                    self.tries = self.tries.max(1);
                    continue;
                }
            }
            let rest = self.rest().await;
            if matches!(rest, Ok(None)) && self.held.iter().all(Held::is_held) {
                return Ok(Some(std::mem::take(&mut self.held)));
            }
            self.give_back().await;
            let busy = &self.parts[rest?.unwrap_or(self.front)];
            let number = self.single.iter().position(|one| one.is_same_lock(busy));
            (self.parts, self.front) = (self.single.clone(), number.unwrap_or(0));
            if self.is_over() {
                return Ok(None);
            }
            let pause = PAUSE.pause(self.tries, random());
            let end = self.clock.now().after(pause).min(self.limit);
            self.clock.sleep_until(end).await;
            self.tries = self.tries.saturating_add(1);
        }
    }

    /// How long to wait with nothing in hand.
    fn patience(&self) -> Patience {
        match self.wait {
            None => self.parts[self.front].member.handle().patience(),
            Some(wait) if wait.is_zero() => Patience::Once,
            Some(_) => Patience::For(self.limit.since(self.clock.now())),
        }
    }

    fn is_over(&self) -> bool {
        self.wait.is_some_and(|wait| wait.is_zero()) || !self.clock.is_before(self.limit)
    }

    /// Takes the parts that are not held yet. Which of them is busy.
    async fn rest(&mut self) -> Result<Option<usize>> {
        for number in (0..self.parts.len()).filter(|number| *number != self.front) {
            let patience = match self.tries.checked_sub(1) {
                // With something in hand it waits only for what comes later in the order. Of all
                // who do so, no two wait for each other.
                Some(tries) if number > self.front => Patience::For(KEEP.pause(tries, random())),
                Some(_) | None => Patience::Once,
            };
            let part = &self.parts[number];
            let taken = self
                .clock
                .timeout_at(self.limit, part.acquire(patience))
                .await;
            match taken {
                Some(Ok(Some(guards))) => self.held.extend(guards),
                Some(Err(error)) if self.is_over() || !error.is_retryable() => return Err(error),
                Some(Ok(None)) => {
                    self.check_busy(part).await?;
                    return Ok(Some(number));
                }
                // Who waits for it with nothing in hand hears whether it is busy or away.
                Some(Err(_)) | None => return Ok(Some(number)),
            }
        }
        if self.tries > 0 {
            self.refresh().await;
        }
        Ok(None)
    }

    /// Two clients may have the same store. Then the lock is busy because it is held here, and
    /// will be so for ever.
    async fn check_busy(&self, part: &Part<'a>) -> Result<()> {
        let core = &part.member.handle().core;
        for guard in &self.held {
            let hold = &guard.hold().claim;
            if hold.name != part.request.name {
                continue;
            }
            let here = Claim::adopted(hold.kind, &hold.name, hold.id.clone(), hold.term);
            let count = here.count(&core.shared.store, core.call_limit()).await;
            if matches!(count, Outcome::Done(1..)) {
                return Err(Error::config(format!(
                    "lock {:?} is listed for two clients of the same store; list each lock once",
                    part.member.handle().name
                )));
            }
        }
        Ok(())
    }

    /// The wait for the others has used up some of each fixed lease.
    async fn refresh(&self) {
        let fixed = self
            .held
            .iter()
            .filter_map(|guard| match guard.hold().term() {
                LeaseTerm::Fixed(lease) => Some(guard.extend(lease.as_duration())),
                LeaseTerm::Renewed { .. } => None,
            });
        // What came of it is seen by the leases.
        join_all(fixed).await;
    }

    /// The first that is waited for goes last, and finds the others free.
    async fn give_back(&mut self) {
        let guards = std::mem::take(&mut self.held).into_iter().rev();
        let releases = join_all(guards.map(Held::release));
        // What is not answered in time is finished in the background.
        let _ = self.clock.timeout_at(self.limit, releases).await;
    }
}
