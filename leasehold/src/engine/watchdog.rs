//! The watchdog: one task per client that renews every hold in batches, and tells of losses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Notify;
use tracing::{Instrument, Span};

use super::{Hold, Kind, Shared, presence};
use crate::error::Error;
use crate::model::lease::MISSING_AT_RENEWAL;
use crate::model::{Timestamp, Ttl};
use crate::op::renew::Renewal;
use crate::planted::{Fault, planted};
use crate::store::{InFlight, Outcome};
use crate::sync::task::{self, JoinSet};
use crate::sync::{Mutex, MutexGuard};

/// How many holds go in one command.
const BATCH: usize = 100;
/// Holds that would be due this soon go along with those that are.
const ALONG: Duration = Duration::from_secs(5);

/// The holds that are watched, by when something is to be done about them.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    schedule: Mutex<Schedule>,
    sooner: Notify,
}

#[derive(Debug)]
struct Schedule {
    due: BTreeMap<(Timestamp, Key), Arc<Hold>>,
    /// Every watched hold with its key in `due`; no key while a batch with it is out.
    watched: BTreeMap<Key, (Arc<Hold>, Option<Timestamp>)>,
    /// None while nothing is watched.
    held: Option<Held>,
    /// When the task looks next. It is woken only for what comes sooner, so that a lock which is
    /// given back at once does not cost a change of tasks.
    alarm: Timestamp,
}

/// A time in which something was watched at every moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) since: Timestamp,
    /// The longest lease of all that were watched.
    pub(super) longest: Ttl,
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            due: BTreeMap::new(),
            watched: BTreeMap::new(),
            held: None,
            alarm: Timestamp::NEVER,
        }
    }
}

/// Which hold: its address, which nothing else has while it is watched. Its id does not tell, since
/// an adopted one may be a Java thread's, which has the same for every lock.
type Key = usize;

fn key(hold: &Hold) -> Key {
    std::ptr::from_ref(hold).addr()
}

impl Shared {
    /// Watches a hold from `now` until [`Watchdog::forget`] or its loss.
    pub(crate) fn watch(&self, hold: &Arc<Hold>, now: Timestamp) {
        let mut schedule = self.watchdog.lock();
        schedule.put(hold, now);
        self.wake_for(schedule, now);
    }

    /// Watches an adopted hold. False if this client watches it already.
    pub(crate) fn watch_new(&self, hold: &Arc<Hold>) -> bool {
        let now = self.clock.now();
        let mut schedule = self.watchdog.lock();
        let same =
            |seen: &Hold| seen.claim.id == hold.claim.id && seen.claim.name == hold.claim.name;
        if schedule.watched.values().any(|(seen, _)| same(seen)) {
            return false;
        }
        schedule.put(hold, now);
        self.wake_for(schedule, now);
        true
    }

    /// The lease of a watched hold has changed.
    pub(crate) fn look_again(&self, hold: &Arc<Hold>) {
        let now = self.clock.now();
        let mut schedule = self.watchdog.lock();
        schedule.put_back(hold, now);
        self.wake_for(schedule, now);
    }

    /// Wakes the watchdog's task if it would sleep too long.
    fn wake_for(&self, mut schedule: MutexGuard<'_, Schedule>, now: Timestamp) {
        let next = schedule.next().min(self.presence.due(schedule.held, now));
        if next < schedule.alarm {
            schedule.alarm = next;
            drop(schedule);
            self.watchdog.sooner.notify_one();
        }
    }
}

impl Watchdog {
    /// Stops watching. A batch that is out may still carry the hold, but changes nothing.
    pub(crate) fn forget(&self, hold: &Hold) {
        self.lock().remove(key(hold));
    }

    /// How many holds are watched.
    #[cfg(feature = "test-util")]
    pub(crate) fn len(&self) -> usize {
        self.lock().watched.len()
    }

    /// Every hold that is watched.
    pub(crate) fn holds(&self) -> Vec<Arc<Hold>> {
        self.lock()
            .watched
            .values()
            .map(|(hold, _)| Arc::clone(hold))
            .collect()
    }

    /// The longest lease of all that are watched, counted anew.
    pub(crate) fn longest(&self) -> Option<Ttl> {
        let mut schedule = self.lock();
        let leases = schedule.watched.values().map(|(hold, _)| hold.longest());
        let longest = leases.max()?;
        schedule.held.as_mut()?.longest = longest;
        Some(longest)
    }

    fn lock(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock()
    }
}

impl Schedule {
    fn put(&mut self, hold: &Arc<Hold>, now: Timestamp) {
        let (key, at, longest) = (key(hold), hold.due(), hold.longest());
        let since = now;
        let held = self.held.get_or_insert(Held { since, longest });
        held.longest = held.longest.max(longest);
        let before = self.watched.insert(key, (Arc::clone(hold), Some(at)));
        if let Some((_, Some(before))) = before {
            self.due.remove(&(before, key));
        }
        self.due.insert((at, key), Arc::clone(hold));
    }

    fn remove(&mut self, key: Key) {
        if let Some((_, Some(at))) = self.watched.remove(&key) {
            self.due.remove(&(at, key));
        }
        if self.watched.is_empty() {
            self.held = None;
        }
    }

    /// Puts a hold back after a batch, unless it was forgotten meanwhile.
    fn put_back(&mut self, hold: &Arc<Hold>, now: Timestamp) {
        if self.watched.contains_key(&key(hold)) {
            self.put(hold, now);
        }
    }

    /// Sets when to look next: for what is due then, and no later than `also`.
    ///
    /// An alarm that is ahead stays, although its hold may be gone: else each lock that is taken
    /// and given back would have to set it, which wakes the watchdog.
    fn set_alarm(&mut self, now: Timestamp, also: Timestamp) -> Timestamp {
        let next = self.next().min(also);
        self.alarm = match self.alarm > now {
            true => next.min(self.alarm),
            false => next,
        };
        self.alarm
    }

    fn next(&self) -> Timestamp {
        self.due
            .keys()
            .next()
            .map_or(Timestamp::NEVER, |(at, _)| *at)
    }

    /// Takes what is due at `now`, and what may as well go along.
    fn take(&mut self, now: Timestamp) -> Vec<Arc<Hold>> {
        let along = |hold: &Hold| ALONG.min(hold.term().ttl().period() / 2);
        let upto = (now.after(ALONG), Key::MAX);
        let ready = self
            .due
            .range(..=upto)
            .filter(|((at, _), hold)| *at <= now.after(along(hold)));
        let keys: Vec<_> = ready.map(|(key, _)| *key).collect();
        if keys.first().is_none_or(|(at, _)| *at > now) {
            return vec![];
        }
        let taken = keys.into_iter().filter_map(|key| {
            let hold = self.due.remove(&key)?;
            self.watched.insert(key.1, (Arc::clone(&hold), None));
            Some(hold)
        });
        taken.collect()
    }
}

/// Starts the watchdog's task.
#[track_caller]
pub(crate) fn start(shared: &Arc<Shared>) {
    // Made here: a runtime may end before it has polled the task even once.
    task::spawn(watch(Ended(Arc::clone(shared))));
}

async fn watch(ended: Ended) {
    let shared = &ended.0;
    let mut resets = shared.hub.resets();
    let (mut batches, mut introducing) = (JoinSet::new(), JoinSet::new());
    loop {
        let next = {
            let now = shared.clock.now();
            let mut schedule = shared.watchdog.lock();
            let introduce = shared.presence.due(schedule.held, now);
            if introducing.is_empty() && introduce <= now {
                introducing.spawn(presence::refresh(Arc::clone(shared)));
            }
            let introduce = match introducing.is_empty() {
                true => introduce,
                false => Timestamp::NEVER,
            };
            schedule.set_alarm(now, introduce)
        };
        tokio::select! {
            _ = shared.life.ended() => return,
            () = shared.clock.sleep_until(next), if next < Timestamp::NEVER => {}
            () = shared.watchdog.sooner.notified() => {}
            Some(_) = batches.join_next() => {}
            Some(_) = introducing.join_next() => {}
            Ok(()) = resets.changed() => {
                shared.presence.reconnected(shared.clock.now());
                if !planted(Fault::NoDistrust) {
                    distrust_all(shared);
                }
            }
        }
        let due = shared.watchdog.lock().take(shared.clock.now());
        for (kind, batch) in into_batches(shared, due) {
            let span = shared.observer.renewing(batch.len());
            let renewal = renew(Arc::clone(shared), kind, batch, span.clone());
            batches.spawn(renewal.instrument(span));
        }
    }
}

/// Ends the client when its runtime drops this task.
struct Ended(Arc<Shared>);

impl Drop for Ended {
    fn drop(&mut self) {
        self.0.life.end("the runtime that created it has shut down");
    }
}

fn distrust_all(shared: &Shared) {
    let now = shared.clock.now();
    let mut schedule = shared.watchdog.lock();
    let watched: Vec<_> = schedule.watched.values().cloned().collect();
    for (hold, at) in watched {
        hold.distrust();
        // A batch that is out puts its holds back itself.
        if at.is_some() {
            schedule.put(&hold, now);
        }
    }
}

/// Groups holds by kind and slot, and lets go of those that are over.
fn into_batches(shared: &Shared, due: Vec<Arc<Hold>>) -> Vec<(Kind, Vec<Arc<Hold>>)> {
    let mut groups: BTreeMap<(Kind, u64, u32), Vec<Arc<Hold>>> = BTreeMap::new();
    for hold in due {
        if hold.over().is_some() || hold.is_detached() {
            shared.watchdog.forget(&hold);
        } else {
            let slot = shared.store.slot(&hold.claim.name);
            let group = (hold.claim.kind, slot, length(&hold));
            groups.entry(group).or_default().push(hold);
        }
    }
    let chunks = groups.iter().flat_map(|((kind, ..), holds)| {
        let chunks = holds.chunks(BATCH);
        chunks.map(|chunk| (*kind, chunk.to_vec()))
    });
    chunks.collect()
}

/// The order of length of a lease. A batch waits for its answer as long as its shortest lease lets
/// it, so that a long one among short ones would lose its renewals on a slow way to the server.
fn length(hold: &Hold) -> u32 {
    let period = hold.term().ttl().period().min(hold.remaining()).min(ALONG);
    period.as_millis().max(1).ilog2()
}

/// Renews one batch, and schedules its holds again.
///
/// A sharding proxy, a half-migrated slot or one bad key can fail a batch whose holds would each
/// succeed alone. Servers word that differently, so any error reply splits the batch.
async fn renew(shared: Arc<Shared>, kind: Kind, holds: Vec<Arc<Hold>>, span: Span) {
    let errors = match send_batch(&shared, kind, &holds).await {
        Ok(()) => vec![],
        Err(failure) if failure.rejected && holds.len() > 1 => {
            tracing::debug!(error = %failure.error, "batch renewal rejected; retrying each lock");
            let singles = holds.chunks(1).map(|hold| renew_alone(&shared, kind, hold));
            join_all(singles).await.into_iter().flatten().collect()
        }
        Err(failure) => {
            doubt(&shared, &holds, &failure.error);
            vec![failure.error; holds.len()]
        }
    };
    let answered = errors.is_empty();
    span.record("outcome", if answered { "answered" } else { "unknown" });
    if let Some(error) = errors.first() {
        shared.observer.uncertain(errors.len(), &error.to_string());
    }
    // The watchdog's task sees that when this one ends.
    let now = shared.clock.now();
    let mut schedule = shared.watchdog.lock();
    for hold in &holds {
        if hold.over().is_some() {
            schedule.remove(key(hold));
        } else if answered || !planted(Fault::FailedRenewalIsTheLast) {
            schedule.put_back(hold, now);
        }
    }
}

/// Renews one hold of a rejected batch. Returns the error if that fails too.
async fn renew_alone(shared: &Shared, kind: Kind, hold: &[Arc<Hold>]) -> Option<Error> {
    // It may have been released or forgotten while the batch was in flight.
    if hold
        .iter()
        .any(|hold| hold.over().is_some() || hold.is_detached())
    {
        return None;
    }
    let failure = send_batch(shared, kind, hold).await.err()?;
    doubt(shared, hold, &failure.error);
    Some(failure.error)
}

/// Why a renewal request failed.
struct Failure {
    error: Error,
    /// The store replied with an error, as opposed to a timeout or an I/O failure.
    rejected: bool,
}

/// Sends one renewal request, and applies its reply to the holds.
async fn send_batch(shared: &Shared, kind: Kind, holds: &[Arc<Hold>]) -> Result<(), Failure> {
    shared
        .counts
        .renewal_batches
        .fetch_add(1, Ordering::Relaxed);
    let asked = shared.clock.now();
    let renewals: Vec<_> = holds
        .iter()
        .map(|hold| Renewal {
            name: hold.claim.name.clone(),
            hold: hold.claim.id.clone(),
            ttl: hold.renewal(),
        })
        .collect();
    let ttls: Vec<_> = renewals.iter().map(|renewal| renewal.ttl).collect();
    // No longer than a third of the shortest TTL: a later batch is as good. And no renewal past
    // its deadline: it would keep a lock that nobody has any more.
    let patience = |(hold, ttl): (&Arc<Hold>, &Option<Ttl>)| {
        let end = asked.after(hold.term().ttl().period());
        ttl.map_or(end, |_| end.min(hold.deadline()))
    };
    let until = holds.iter().zip(&ttls).map(patience).min();
    let until = until.unwrap_or(asked);
    let in_flight = InFlight::default();
    let outcome = kind.renew(&shared.store, renewals, &in_flight, until).await;
    let (error, rejected) = match outcome {
        Outcome::Done(held) if held.len() == holds.len() => {
            for ((hold, held), ttl) in holds.iter().zip(held).zip(ttls) {
                if held {
                    let margin = hold.remaining();
                    if ttl.is_some() && !margin.is_zero() {
                        shared.observer.renewed(&hold.claim, margin);
                    }
                    hold.confirmed(asked, ttl);
                } else {
                    hold.lose(MISSING_AT_RENEWAL);
                }
            }
            return Ok(());
        }
        Outcome::Done(_) => (
            Error::protocol("the renewal reply does not have one result per lock"),
            false,
        ),
        Outcome::NotExecuted(error)
        | Outcome::Unknown(error @ Error::Unavailable { source: None, .. }) => {
            (error, shared.clock.is_before(until))
        }
        Outcome::Unknown(error) => (error, false),
    };
    Err(Failure { error, rejected })
}

fn doubt(shared: &Shared, holds: &[Arc<Hold>], error: &Error) {
    for hold in holds {
        hold.renewal_failed(error);
        if planted(Fault::SilenceRenews) {
            hold.confirmed(shared.clock.now(), Some(hold.term().ttl()));
        }
        let pause = hold.term().ttl().period() / 8;
        hold.doubt(pause.min(Duration::from_millis(500)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_that_is_ahead_stays_and_one_that_rang_is_gone() {
        let at = |seconds| Timestamp::from_origin(Duration::from_secs(seconds));
        let mut schedule = Schedule {
            alarm: at(10),
            ..Schedule::default()
        };
        assert_eq!(schedule.set_alarm(at(1), Timestamp::NEVER), at(10));
        assert_eq!(schedule.set_alarm(at(2), at(5)), at(5));
        assert_eq!(
            schedule.set_alarm(at(5), Timestamp::NEVER),
            Timestamp::NEVER
        );
    }
}
