//! MultiLock: all-or-nothing acquisition of several locks, with deadlock avoidance.
//!
//! A round waits for one lock while holding none, and then tries the others in concurrent batches.
//! If one of them stays busy, it releases everything, and the next round waits for that lock. Later
//! rounds also wait briefly while holding locks, but only locks that come earlier in name order, so no
//! cycle can form.

mod batches;
mod holds;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};

use self::batches::{MAX_LOCKS, in_batches, release_all};
pub(crate) use self::holds::MultiHolds;
use super::acquire::acquisition::AcquireError;
use super::acquire::call::acquire_in_outage;
use super::acquire::existing_hold::extend;
use super::context::stopped_time::StoppedTime;
use super::release::owned_hold::OwnedHold;
use super::send::budget::{Budget, MIN_ROLLBACK_TIME};
use super::send::dispatch;
use super::spec::kind::Kind;
use super::spec::request::{AcquireRequest, WaitLimit};
use super::stall::Patience;
use super::stall::call::{Caller, Preemptible};
use super::state::Engine;
use crate::engine::context::sync_future::SyncFuture;
use crate::error::{Error, Result};
use crate::model::{Backoff, LeaseTerm, Name, Timestamp, Ttl};
use crate::store::{Clock, Outcome, RequestOptions};

/// How long a round waits for one lock while it holds others. Callers that acquire the locks in
/// another order may be waiting for those, so it is short and random.
const HOLD_AND_WAIT: Backoff =
    Backoff::exponential(Duration::from_millis(50), Duration::from_secs(2), 2);
/// The delay between two rounds, which lets other callers go first.
const ROUND_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(2), Duration::from_millis(100), 2);
/// A busy lock wastes the tries of all later locks in its batch, which also keep other callers from
/// those. So batches start with one lock, also after a busy one, and grow by this factor.
const BATCH_GROWTH: usize = 8;
/// How often a round that cannot wait tries a lock again that was busy in a batch of several.
///
/// Two callers try `c` and `d` at once. One gets `c`, the other gets `d`, and both would fail. The
/// second releases `d` instead, which may arrive after the first one's next try, but not much later.
const RETRIES_AFTER_BATCH: u32 = 2;

/// One lock of a MultiLock, or several mutexes that one request can acquire.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) engine: Arc<Engine>,
    pub(crate) request: AcquireRequest,
    /// The caller's limit. Members can differ in their outage timeout.
    pub(crate) limit: WaitLimit,
}

impl Member {
    fn name(&self) -> &str {
        self.engine.strip_prefix(&self.request.name)
    }

    fn is_same_lock(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.engine, &other.engine) && self.request.name == other.request.name
    }

    /// Compares everything but the metric label, which must not affect locking.
    fn has_settings_of(&self, other: &Self) -> bool {
        let mut request = other.request.clone();
        request.settings.metric_label = self.request.settings.metric_label;
        self.request == request
    }

    fn lock_count(&self) -> usize {
        1 + self.request.extra_locks.len()
    }

    fn must_yield(&self) -> bool {
        let turns = &self.engine.turns;
        self.request.names().any(|name| turns.is_yielding(name))
    }

    /// Returns `None` if this lock needs a request of its own.
    fn group_key(&self) -> Option<GroupKey> {
        let request = &self.request;
        let is_simple =
            request.kind == Kind::Mutex && !request.settings.fenced && request.owner.is_none();
        is_simple.then(|| GroupKey {
            client: id_of(&self.engine),
            slot: self.engine.shared.store.slot(&request.name),
            term: request.term,
            polling: request.polling.clone(),
        })
    }

    async fn acquire(
        &self,
        limit: WaitLimit,
        failing_for: Option<Duration>,
    ) -> Result<Option<Vec<OwnedHold>>, AcquireError> {
        let grant = acquire_in_outage(&self.engine, &self.request, limit, failing_for).await?;
        Ok(grant.map(|grant| std::iter::once(grant.hold).chain(grant.extra).collect()))
    }
}

/// The address of a client's engine.
type ClientId = usize;

fn id_of(engine: &Arc<Engine>) -> ClientId {
    Arc::as_ptr(engine).addr()
}

/// The mutexes that one request can acquire have equal keys.
#[derive(PartialEq, Eq, Hash)]
struct GroupKey {
    client: ClientId,
    slot: u64,
    term: LeaseTerm,
    polling: Option<Backoff>,
}

/// Why a round did not acquire all locks.
enum RoundFailure {
    /// The step with this index is busy.
    Busy(usize),
    /// The request for the step with this index failed for a transient reason.
    Unavailable(usize, Error),
    /// A lease ended before the last lock was acquired.
    Expired,
}

/// Acquires all `members`, or returns `None` if any stays busy. Dropping the future releases them.
///
/// The holds are in name order.
pub(crate) fn acquire(members: Vec<Member>) -> SyncFuture<'static, Result<Option<Vec<OwnedHold>>>> {
    Box::pin(async move {
        let mut started = None;
        loop {
            let run = Preemptible::new(Patience::INITIAL, |caller| {
                let acquisition = MultiAcquisition::new(members.clone(), caller, &mut started);
                async move { acquire_all(acquisition?).await }
            });
            if let Some(result) = run.await {
                return result;
            }
        }
    })
}

async fn acquire_all(mut acquisition: MultiAcquisition) -> Result<Option<Vec<OwnedHold>>> {
    let mut acquired = acquisition.run().await;
    // A sharding proxy or a migrating slot rejects a request for several locks that would each
    // succeed alone. Any other cause recurs, with the right lock's name.
    if let Err(AcquireError::GroupRejected(_)) = acquired {
        acquisition.ungroup(0);
        acquired = acquisition.run().await;
    }
    let mut held = Vec::from_iter(acquisition.held.into_values().flatten());
    held.sort_by(|a, b| a.name().cmp(b.name()));
    Ok(acquired?.then_some(held))
}

/// The holds of each granted step, by its index.
type Held = BTreeMap<usize, Vec<OwnedHold>>;

/// A request of a round that has failed for a transient reason.
#[derive(Clone, Copy)]
struct Outage {
    /// The index of its step.
    step: usize,
    /// When the request was sent, or when it failed if it was a wait.
    since: Timestamp,
}

struct MultiAcquisition {
    /// Each distinct lock, in name order.
    members: Vec<Member>,
    /// The requests of a round. The first round groups the mutexes that can share one.
    steps: Vec<Member>,
    /// The index of the step that the next round waits for first.
    blocked_on: usize,
    clock: Clock,
    caller: Caller,
    /// A series of rounds in which a lease expires counts as an outage.
    budget: Budget,
    failed_rounds: u32,
    /// For each client, the outage that ends first, among the requests that have failed since the last
    /// reply to a try. The next round's wait continues it.
    outages: HashMap<ClientId, Outage>,
    held: Held,
}

impl MultiAcquisition {
    /// Sets `started` unless the call is starting over.
    fn new(
        mut listed: Vec<Member>,
        caller: Caller,
        started: &mut Option<Timestamp>,
    ) -> Result<Self> {
        listed.sort_by(|a, b| a.request.name.cmp(&b.request.name));
        let mut members = Vec::<Member>::new();
        let mut steps = Vec::<Member>::new();
        let mut groups = HashMap::new();
        for member in listed {
            let has_same_name = |other: &&Member| other.request.name == member.request.name;
            let mut same_name = members.iter().rev().take_while(has_same_name);
            match same_name.find(|other| other.is_same_lock(&member)) {
                Some(duplicate) if duplicate.has_settings_of(&member) => continue,
                Some(_) => {
                    return Err(Error::config(format!(
                        "lock {:?} is listed twice with different settings; list each lock once",
                        member.name()
                    )));
                }
                None => members.push(member.clone()),
            }
            let Some(group) = member.group_key() else {
                steps.push(member);
                continue;
            };
            let index = groups.entry(group).or_insert(steps.len());
            match steps.get_mut(*index) {
                Some(step) if step.lock_count() < MAX_LOCKS => {
                    step.request.extra_locks.push(member.request.name);
                }
                _ => {
                    *index = steps.len();
                    steps.push(member);
                }
            }
        }
        let Some(first) = steps.first() else {
            return Err(Error::config("a MultiLock requires at least one lock"));
        };
        let clock = first.engine.shared.clock;
        Ok(Self {
            clock,
            budget: Budget::new(first.limit, *started.get_or_insert_with(|| clock.now())),
            caller,
            // Only the first step waits, so only it can let other clients go first.
            blocked_on: steps.iter().position(Member::must_yield).unwrap_or(0),
            members,
            steps,
            failed_rounds: 0,
            outages: HashMap::new(),
            held: Held::new(),
        })
    }

    /// Makes later rounds acquire each lock separately, starting with the member `blocked_on`.
    fn ungroup(&mut self, blocked_on: usize) {
        self.steps = self.members.clone();
        self.blocked_on = blocked_on;
    }

    /// Returns the stops by the call's clock, which is that of its first member.
    fn stopped_time(&self) -> &StoppedTime {
        &self.members[0].engine.shared.stopped_time
    }

    fn may_wait(&self) -> bool {
        self.budget.may_wait(self.clock.now())
    }

    /// Returns the limit for a wait of up to `wait` that ends by the caller's deadline.
    fn wait_limit(&self, wait: Duration) -> WaitLimit {
        WaitLimit::Timeout(wait.min(self.budget.remaining(self.clock.now())))
    }

    /// Runs rounds until all locks are held. When the caller's time is up, returns `false` if the
    /// last round found a lock busy, and otherwise that round's error.
    async fn run(&mut self) -> Result<bool, AcquireError> {
        let mut _wait = None;
        loop {
            let first = &self.steps[self.blocked_on];
            if self.failed_rounds > 0 {
                let waited = self.clock.now().since(self.budget.started);
                let label = first.request.settings.metric_label;
                _wait = Some(first.engine.waits.measure(label, waited));
            }
            let outage = std::mem::take(&mut self.outages).remove(&id_of(&first.engine));
            let failing_for = outage.map(|outage| self.clock.now().since(outage.since));
            let (limit, failing_for) = match first.limit {
                WaitLimit::Timeout(wait) => (self.wait_limit(wait), None),
                limit => (limit, failing_for),
            };
            match first.acquire(limit, failing_for).await? {
                Some(holds) => {
                    self.held.clear();
                    self.held.insert(self.blocked_on, holds);
                }
                None if !self.may_wait() || first.request.extra_locks.is_empty() => {
                    return Ok(false);
                }
                // The grouped locks are never all free at once.
                None => {
                    self.ungroup(0);
                    self.failed_rounds = self.failed_rounds.max(1);
                    continue;
                }
            }
            let leases = self.steps.iter().map(|step| step.request.term.ttl());
            let lease = leases.fold(first.request.term.ttl(), Ttl::min);
            let unreturned = first
                .engine
                .stalls
                .watch_holds(&self.caller, lease.as_duration());
            let Some(failure) = self.acquire_others().await.transpose() else {
                return Ok(true);
            };
            self.release_from(0).await;
            drop(unreturned);
            let (blocked_on, result) = match failure? {
                RoundFailure::Busy(index) => {
                    self.budget.end_outage();
                    (index, Ok(false))
                }
                // The next round waits for this lock first, and finds out whether its store is
                // down.
                RoundFailure::Unavailable(index, error) => (index, Err(error)),
                RoundFailure::Expired => {
                    let error = Error::unavailable(
                        "a lease expired before all locks were acquired; use a longer lease",
                    );
                    let now = self.clock.now();
                    let since = self.budget.begin_outage(now);
                    if now >= self.budget.outage_end(since, self.stopped_time()) {
                        return Err(error.into());
                    }
                    (self.blocked_on, Err(error))
                }
            };
            if self.may_wait() {
                let delay = ROUND_BACKOFF.delay(self.failed_rounds);
                let next_round = self.budget.within_wait(self.clock.now(), delay);
                self.clock.sleep_until(next_round).await;
            }
            if !self.may_wait() {
                return Ok(result?);
            }
            // An outage would restart if the next round waited for another step first.
            let step = &self.steps[self.first_outage().map_or(blocked_on, |outage| outage.step)];
            let index = self.members.iter().position(|lock| lock.is_same_lock(step));
            self.ungroup(index.unwrap_or(0));
            self.failed_rounds = self.failed_rounds.saturating_add(1);
        }
    }

    /// Acquires the steps other than `blocked_on`. Returns `None` if all locks are then held.
    async fn acquire_others(&mut self) -> Result<Option<RoundFailure>, AcquireError> {
        let (mut next, mut size, mut retries) = (0, 1, 0);
        while next < self.steps.len() {
            if next == self.blocked_on {
                next += 1;
                continue;
            }
            let batch = self.batch(next, size);
            let waits = size == 1 && self.may_hold_and_wait(next);
            if batch.len() > 1 {
                retries = RETRIES_AFTER_BATCH;
            }
            (next, size) = (batch.end, (size * BATCH_GROWTH).min(MAX_LOCKS));
            let index = match self.acquire_steps(batch, waits).await? {
                None => continue,
                Some(RoundFailure::Busy(index)) => index,
                failure => return Ok(failure),
            };
            self.check_not_held_here(index).await?;
            let goes_on = self.may_hold_and_wait(index) || (retries > 0 && index > self.blocked_on);
            if waits || !goes_on {
                return Ok(Some(RoundFailure::Busy(index)));
            }
            self.release_from(index).await;
            // Another try would take its whole time, whatever is left of the outage limit.
            if !self.outages.is_empty() {
                return Ok(Some(RoundFailure::Busy(index)));
            }
            (next, size, retries) = (index, 1, retries.saturating_sub(1));
        }
        if self.failed_rounds > 0 {
            self.extend_fixed_leases().await;
        }
        let has_expired = self.holds().any(|held| held.hold().has_ended());
        Ok(has_expired.then_some(RoundFailure::Expired))
    }

    /// Returns `true` if the round may wait for the step `index` once it has released the later ones.
    fn may_hold_and_wait(&self, index: usize) -> bool {
        self.failed_rounds > 0 && index > self.blocked_on && self.may_wait()
    }

    fn holds(&self) -> impl Iterator<Item = &OwnedHold> {
        self.held.values().flatten()
    }

    /// Returns the steps from `start` on that have at most `size` locks together, but at least one.
    fn batch(&self, start: usize, size: usize) -> Range<usize> {
        let mut locks = 0;
        let steps = self.steps[start..].iter().take_while(|step| {
            locks += step.lock_count();
            locks <= size
        });
        start..start + steps.count().max(1)
    }

    /// Acquires the missing steps of `batch` concurrently. Returns the failure of the first that was
    /// not granted, once the others have replied. Only a batch of one step `waits`, and only briefly.
    async fn acquire_steps(
        &mut self,
        batch: Range<usize>,
        waits: bool,
    ) -> Result<Option<RoundFailure>, AcquireError> {
        let limit = if waits {
            debug_assert_eq!(batch.len(), 1);
            self.wait_limit(HOLD_AND_WAIT.delay(self.failed_rounds - 1))
        } else {
            let retry = self.budget.remaining(self.clock.now());
            WaitLimit::NoWait { retry }
        };
        let sent_at = self.clock.now();
        let acquire = |index: usize| {
            let result = self.steps[index].acquire(limit, None);
            result.map(move |result| (index, result))
        };
        let missing = batch.filter(|index| *index != self.blocked_on);
        let mut results = FuturesOrdered::from_iter(missing.map(acquire));
        let (mut first_failure, mut deadline) = (None, Timestamp::NEVER);
        while let Some(Some((index, result))) =
            self.clock.timeout_at(deadline, results.next()).await
        {
            let failure = match result {
                Ok(Some(holds)) => {
                    self.held.insert(index, holds);
                    continue;
                }
                Ok(None) => Ok(RoundFailure::Busy(index)),
                Err(AcquireError::Other(error)) if error.is_retryable() => {
                    Ok(RoundFailure::Unavailable(index, error))
                }
                Err(error) => Err(error),
            };
            first_failure.get_or_insert(failure);
            // The store of a later step may be down. Dropping its try rolls it back.
            deadline = deadline.min(self.clock.now().after(MIN_ROLLBACK_TIME));
        }
        drop(results);
        if let Some(Ok(RoundFailure::Unavailable(index, error))) = &first_failure
            && error.grace_remaining().is_none()
        {
            // A wait may have had replies until just before it failed.
            let since = if waits { self.clock.now() } else { sent_at };
            self.on_failure(*index, since);
        } else {
            self.outages.clear();
        }
        first_failure.transpose()
    }

    fn on_failure(&mut self, step: usize, since: Timestamp) {
        let client = id_of(&self.steps[step].engine);
        let outage = Outage { step, since };
        let ends_later = |known: &Outage| self.end_of(*known) > self.end_of(outage);
        if self.outages.get(&client).is_none_or(ends_later) {
            self.outages.insert(client, outage);
        }
    }

    /// Returns when `outage` ends the call.
    fn end_of(&self, outage: Outage) -> Timestamp {
        let step = &self.steps[outage.step];
        match step.limit {
            WaitLimit::NoWait { .. } => outage.since.after(step.engine.shared.call_timeout),
            limit => self.stopped_time().deadline(outage.since, limit.outage()),
        }
    }

    /// Returns the outage that ends the call first. None does if the call has a timeout.
    fn first_outage(&self) -> Option<Outage> {
        let outages = self.outages.values().copied();
        let first = outages.min_by_key(|outage| (self.end_of(*outage), outage.step));
        first.filter(|_| !matches!(self.budget.limit, WaitLimit::Timeout(_)))
    }

    /// Fails if the busy step `index` is held by this very call, through another client of the same
    /// store. Further rounds could then never succeed.
    async fn check_not_held_here(&mut self, index: usize) -> Result<()> {
        let busy = &self.steps[index];
        let shared = &busy.engine.shared;
        let names = HashSet::<&Name>::from_iter(busy.request.names());
        let same_names = Vec::from_iter(self.holds().filter(|it| names.contains(it.hold().name())));
        for held in same_names {
            let spec = &held.hold().spec;
            let (sent_at, options) = (
                self.clock.now(),
                RequestOptions::new(shared.call_deadline()),
            );
            let stored = dispatch::inspect_hold(&shared.store, spec, options).await;
            if matches!(&stored, Outcome::NotExecuted(it) | Outcome::Unknown(it) if it.is_retryable())
            {
                self.on_failure(index, sent_at);
                break;
            }
            if matches!(stored, Outcome::Done(stored) if stored.count > 0) {
                return Err(Error::config(format!(
                    "lock {:?} is listed for two clients of the same store; list each lock once",
                    busy.engine.strip_prefix(&spec.name)
                )));
            }
        }
        Ok(())
    }

    /// Restores the time that the fixed leases lost while the round waited for other locks. A
    /// failure shows in the state of the lease.
    async fn extend_fixed_leases(&mut self) {
        let (mut steps, mut extensions) = (vec![], vec![]);
        for (step, holds) in &self.held {
            for held in holds {
                if let LeaseTerm::Fixed(lease) = held.hold().term() {
                    steps.push(*step);
                    extensions.push(extend(held, lease.as_duration()));
                }
            }
        }
        let sent_at = self.clock.now();
        let results = in_batches(extensions).await;
        // An extension that times out at the end of its lease reports a loss, so every error counts.
        for (step, result) in steps.into_iter().zip(results) {
            if result.is_err() {
                self.on_failure(step, sent_at);
            }
        }
    }

    /// Releases the steps from `index` on, in reverse order, so that a waiter for the first lock finds
    /// the others free. At the end of the wait, or of an outage's limit, the releases continue in the
    /// background.
    async fn release_from(&mut self, index: usize) {
        let (mut steps, mut holds) = (vec![], vec![]);
        for (step, of_step) in self.held.split_off(&index).into_iter().rev() {
            steps.extend(std::iter::repeat_n(step, of_step.len()));
            holds.extend(of_step.into_iter().rev());
        }
        let sent_at = self.clock.now();
        let deadline = match self.first_outage() {
            Some(outage) => {
                // The other stores get the time for a reply.
                let times = holds.iter().map(|held| held.engine.shared.min_request_time);
                let minimum = times.max().unwrap_or_default();
                self.end_of(outage).max(sent_at.after(minimum))
            }
            None => self.budget.rollback_deadline(sent_at),
        };
        let results = self.clock.timeout_at(deadline, release_all(holds)).await;
        for (step, result) in steps.into_iter().zip(results.unwrap_or_default()) {
            if result.is_err_and(|error| error.is_retryable()) {
                self.on_failure(step, sent_at);
            }
        }
    }
}
