//! The rounds of one call of a MultiLock.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};

use super::batches::{MAX_LOCKS, in_batches, release_all};
use super::member::{EngineAddress, Member, address_of, distinct, group};
use super::outages::Outage;
use crate::engine::acquire::acquisition::AcquireError;
use crate::engine::acquire::existing_hold::extend;
use crate::engine::context::suspension::StoppedTime;
use crate::engine::incident::waits::MeasuredWait;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::budget::{Budget, MIN_ROLLBACK_TIME};
use crate::engine::send::dispatch;
use crate::engine::spec::request::WaitLimit;
use crate::engine::stall::call::Caller;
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

/// Why a round did not acquire all locks.
enum RoundFailure {
    /// The step with this index is busy.
    Busy(usize),
    /// The request for the step with this index failed for a transient reason.
    Unavailable(usize, Error),
    /// A lease ended before the last lock was acquired.
    Expired,
}

/// The holds of each granted step, by its index.
pub(super) type Held = BTreeMap<usize, Vec<OwnedHold>>;

pub(super) struct MultiAcquisition {
    /// Each distinct lock, in name order.
    members: Vec<Member>,
    /// The requests of a round. The first round groups the mutexes that can share one.
    pub(super) steps: Vec<Member>,
    /// The index of the step that the next round waits for first.
    blocked_on: usize,
    clock: Clock,
    caller: Caller,
    /// A series of rounds in which a lease expires counts as an outage.
    pub(super) budget: Budget,
    failed_rounds: u32,
    /// For each client, the outage that ends first, among the requests that have failed since the last
    /// reply to a non-waiting acquire. The next round's waiting acquire continues it.
    pub(super) outages: HashMap<EngineAddress, Outage>,
    pub(super) held: Held,
}

impl MultiAcquisition {
    /// Sets `started` unless the call is starting over.
    pub(super) fn new(
        listed: Vec<Member>,
        caller: Caller,
        started: &mut Option<Timestamp>,
    ) -> Result<Self> {
        let members = distinct(listed)?;
        let steps = group(&members);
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
    pub(super) fn ungroup(&mut self, blocked_on: usize) {
        self.steps = self.members.clone();
        self.blocked_on = blocked_on;
    }

    /// Returns the stops by the call's clock, which is that of its first member.
    pub(super) fn stopped_time(&self) -> &StoppedTime {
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
    pub(super) async fn run(&mut self) -> Result<bool, AcquireError> {
        let mut _wait = None;
        loop {
            if self.failed_rounds > 0 {
                _wait = Some(self.measure_wait());
            }
            if !self.acquire_first().await? {
                if !self.may_wait() || self.steps[self.blocked_on].lock_count() == 1 {
                    return Ok(false);
                }
                // The grouped locks are never all free at once.
                self.ungroup(0);
                self.failed_rounds = self.failed_rounds.max(1);
                continue;
            }
            let Some(failure) = self.complete_or_roll_back().await? else {
                return Ok(true);
            };
            let (blocked_on, result) = self.on_failed_round(failure)?;
            self.back_off().await;
            if !self.may_wait() {
                return Ok(result?);
            }
            self.plan_next_round(blocked_on);
        }
    }

    fn measure_wait(&self) -> MeasuredWait {
        let first = &self.steps[self.blocked_on];
        let waited = self.clock.now().since(self.budget.started);
        let label = first.request.settings.metric_label;
        first.engine.waits.measure(label, waited)
    }

    /// Starts a round: waits for the step `blocked_on`. Returns `false` if it stays busy.
    async fn acquire_first(&mut self) -> Result<bool, AcquireError> {
        let first = &self.steps[self.blocked_on];
        let outage = std::mem::take(&mut self.outages).remove(&address_of(&first.engine));
        let failing_for = outage.map(|outage| self.clock.now().since(outage.since));
        let (limit, failing_for) = match first.limit {
            WaitLimit::Timeout(wait) => (self.wait_limit(wait), None),
            limit => (limit, failing_for),
        };
        let Some(holds) = first.acquire(limit, failing_for).await? else {
            return Ok(false);
        };
        self.held.clear();
        self.held.insert(self.blocked_on, holds);
        Ok(true)
    }

    /// Acquires the other steps, or else releases everything and returns the reason.
    async fn complete_or_roll_back(&mut self) -> Result<Option<RoundFailure>, AcquireError> {
        let first = &self.steps[self.blocked_on];
        let leases = self.steps.iter().map(|step| step.request.term.ttl());
        let lease = leases.fold(first.request.term.ttl(), Ttl::min);
        let stalls = &first.engine.stalls;
        let _unreturned = stalls.watch_holds(&self.caller, lease.as_duration());
        let result = self.acquire_others().await;
        if !matches!(result, Ok(None)) {
            self.release_from(0).await;
        }
        result
    }

    /// Returns the step that has failed, and the call's result if no further round follows. Fails if
    /// leases have kept expiring for the whole outage limit.
    fn on_failed_round(&mut self, failure: RoundFailure) -> Result<(usize, Result<bool>)> {
        match failure {
            RoundFailure::Busy(index) => {
                self.budget.end_outage();
                Ok((index, Ok(false)))
            }
            // The next round waits for this lock first, and finds out whether its store is down.
            RoundFailure::Unavailable(index, error) => Ok((index, Err(error))),
            RoundFailure::Expired => {
                let error = Error::unavailable(
                    "a lease expired before all locks were acquired; use a longer lease",
                );
                let now = self.clock.now();
                let since = self.budget.begin_outage(now);
                if now >= self.budget.outage_end(since, self.stopped_time()) {
                    return Err(error);
                }
                Ok((self.blocked_on, Err(error)))
            }
        }
    }

    async fn back_off(&mut self) {
        if self.may_wait() {
            let delay = ROUND_BACKOFF.delay(self.failed_rounds);
            let next_round = self.budget.within_wait(self.clock.now(), delay);
            self.clock.sleep_until(next_round).await;
        }
    }

    /// Chooses the lock that the next round waits for, after the step `failed` has ended this one.
    fn plan_next_round(&mut self, failed: usize) {
        // An outage would restart if the next round waited for another step first.
        let step = &self.steps[self.first_outage().map_or(failed, |outage| outage.step)];
        let index = self.members.iter().position(|lock| lock.is_same_lock(step));
        self.ungroup(index.unwrap_or(0));
        self.failed_rounds = self.failed_rounds.saturating_add(1);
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
            // A non-waiting acquire is one request, so its outage began when it was sent. A waiting
            // one sends several, and the store may have answered all but the last. Counting from its
            // start would end the call early.
            let since = if waits { self.clock.now() } else { sent_at };
            self.on_failure(*index, since);
        } else {
            self.outages.clear();
        }
        first_failure.transpose()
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
