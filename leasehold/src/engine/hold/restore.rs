//! Checks a client's holds when its store may have lost them, and writes the missing ones again.
//!
//! The store decides when to do so, by the [rules of the roster](crate::model::roster).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};

use super::claims::Claims;
use super::granted::Hold;
use super::watchdog::{Watchdog, renewal};
use crate::engine::context::shared::Shared;
use crate::engine::send::dispatch;
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::engine::wait::subscriptions::Subscriptions;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::model::roster::{Checked, EraId, Restore};
use crate::model::{Backoff, ClientId, Timestamp, Ttl, Unlocked, millis};
use crate::op::reply::Acquired;
use crate::op::value;
use crate::store::join::join_all;
use crate::store::{Event, EventHandler, Holder, Master, Purpose, RequestOptions};
use crate::sync::Mutex;

/// For how long a restore is retried, because a rival's grant from within the pause may be in the way.
const RETRY_TIME: Duration = Duration::from_millis(1500);

/// The longest time for which a lost guard delays the locks of other clients.
const MAX_LOST_GUARD_TIME: Duration = Duration::from_secs(30);

/// The holds that a client takes over from its predecessor, which all have one lease.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Inherited {
    pub(crate) holds: usize,
    pub(crate) lease: Duration,
}

pub(crate) struct Restorer {
    client: ClientId,
    /// The holds that only a predecessor can restore yet. Each reading overwrites the entry that both share.
    unadopted: Mutex<Inherited>,
    shared: Arc<Shared>,
    watchdog: Arc<Watchdog>,
    subscriptions: Arc<Subscriptions>,
    claims: Arc<Claims>,
    /// When the latest check of a new era began, in milliseconds since the clock's origin, plus one.
    new_era_at: AtomicU64,
    /// The holds that checks have lost, and until when each may delay other clients.
    lost: Mutex<Vec<(Arc<Hold>, Timestamp)>>,
}

/// The result of one attempt to write a hold again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Restored,
    Refused,
    Failed,
}

impl Holder for Restorer {
    fn has_holds(&self) -> bool {
        self.watchdog.may_have_holds()
    }

    fn missing_holds_in_use_for(&self) -> Duration {
        if let Inherited { holds: 1.., lease } = *self.unadopted.lock() {
            return lease.min(MAX_LOST_GUARD_TIME);
        }
        let (mut lost, now) = (self.lost.lock(), self.shared.clock.now());
        lost.retain(|(hold, until)| now < *until && hold.has_guard());
        let ends = lost.iter().map(|(_, until)| until.since(now));
        ends.max().unwrap_or_default()
    }

    fn on_force_unlock(&self, holds: &[Unlocked]) {
        for hold in self.watchdog.holds() {
            if holds.contains(&Unlocked::new(hold.name(), hold.id())) {
                hold.mark_force_unlocked();
                // The restore may have come between the force-unlock and its note.
                if hold.was_restored() {
                    self.lose(&hold);
                }
            }
        }
    }

    fn on_replica(&self) {
        self.shared.recent_releases.start_recording();
    }

    fn check<'a>(
        &'a self,
        master: Master<'a>,
        restore: Restore,
        may_follow_restart: bool,
    ) -> BoxFuture<'a, Checked> {
        Box::pin(self.run(master, restore, may_follow_restart))
    }

    fn on_new_era<'a>(&'a self, master: Master<'a>, era: EraId) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let mut claims = self.claims.all();
            claims.retain(|it| self.shared.store.may_have(master, &it.name));
            let options = || RequestOptions {
                track: false,
                ..self.options()
            };
            let writes = claims
                .iter()
                .map(|it| it.check_in(&era, &self.shared, options));
            let results = join_all(writes.collect()).await;
            self.subscriptions.wake_all();
            if !claims.is_empty() {
                // Each loop reads its job again.
                self.subscriptions.on_event(Event::Reconnected);
            }
            !results
                .iter()
                .any(|it| it.as_ref().is_err_and(Error::is_retryable))
        })
    }

    fn repeat_releases(&self, master: Master<'_>) -> BoxFuture<'_, ()> {
        let Shared { store, clock, .. } = &*self.shared;
        let mut specs = self.shared.recent_releases.unexpired(clock.now());
        // Another library may use the ID of an adopted hold again.
        specs.retain(|it| {
            ClientId::of(&it.id) == Some(self.client) && store.may_have(master, &it.name)
        });
        let release = |spec| {
            let options = RequestOptions {
                purpose: Purpose::Independent,
                is_recovery: true,
                ..RequestOptions::new(self.shared.call_deadline())
            };
            dispatch::release(store, spec, options)
        };
        join_all(specs.iter().map(release).collect())
            .map(drop)
            .boxed()
    }
}

impl Restorer {
    pub(in crate::engine) fn new(
        (client, inherited): (ClientId, Option<Inherited>),
        shared: &Arc<Shared>,
        watchdog: &Arc<Watchdog>,
        subscriptions: &Arc<Subscriptions>,
        claims: &Arc<Claims>,
    ) -> Arc<Self> {
        let restorer = Arc::new(Self {
            client,
            unadopted: Mutex::new(inherited.unwrap_or_default()),
            shared: Arc::clone(shared),
            watchdog: Arc::clone(watchdog),
            subscriptions: Arc::clone(subscriptions),
            claims: Arc::clone(claims),
            new_era_at: AtomicU64::new(0),
            lost: Mutex::default(),
        });
        subscriptions.set_holder(Arc::<Self>::downgrade(&restorer));
        restorer
    }

    pub(in crate::engine) fn on_adopted(&self) {
        let holds = &mut self.unadopted.lock().holds;
        *holds = holds.saturating_sub(1);
    }

    /// Returns `true` if the check of a new era may have missed a hold whose request was sent at
    /// `sent_at`. Call this once the watchdog has the hold.
    pub(in crate::engine) fn has_new_era_since(&self, sent_at: Timestamp) -> bool {
        self.new_era_at.load(Ordering::SeqCst) > millis(sent_at.since_origin())
    }

    async fn run(&self, master: Master<'_>, restore: Restore, may_follow_restart: bool) -> Checked {
        let Shared { store, clock, .. } = &*self.shared;
        if may_follow_restart {
            self.new_era_at
                .store(millis(clock.now().since_origin()) + 1, Ordering::SeqCst);
        }
        let mut holds = self.watchdog.holds();
        holds.retain(|hold| !hold.spec.settings.is_vote && store.may_have(master, hold.name()));
        let batches = self.watchdog.batches(holds.clone());
        let searches = batches.iter().map(async |(kind, batch)| {
            let missing = self.find_missing(*kind, batch, may_follow_restart).await;
            // The slot may be moving to a master that has lost nothing. A batch has only one slot.
            let unconfirmed = missing.as_ref().unwrap_or(batch).iter();
            if let Some(hold) = unconfirmed.max_by_key(|hold| hold.remaining())
                && let Some(grace) = store.grace().filter(|_| restore.is_in_pause())
            {
                grace.on_restore_needed(hold.name(), hold.remaining());
            }
            missing
        });
        let results = join_all(searches.collect()).await;
        let mut found = Checked {
            is_incomplete: results.iter().any(Option::is_none),
            ..Checked::default()
        };
        let mut missing = Vec::from_iter(results.into_iter().flatten().flatten());
        for hold in missing.extract_if(.., |hold| hold.is_force_unlocked()) {
            self.lose(&hold);
        }
        if restore == Restore::Never {
            // The other master of a migration may allow a restore. The hold's renewal asks both.
            missing.retain(|hold| !store.grace().is_some_and(|it| it.is_migrating(hold.name())));
        } else {
            self.restore_all(&mut missing, &holds, restore, &mut found)
                .await;
        }
        missing.retain(|hold| hold.is_active());
        found.has_missing = !missing.is_empty();
        if restore != Restore::Once {
            for hold in missing {
                let until = hold.deadline().min(clock.now().after(MAX_LOST_GUARD_TIME));
                self.lose(&hold);
                self.lost.lock().push((hold, until));
            }
        }
        if found.has_restored && may_follow_restart {
            // The records of the client and of its elections are gone too.
            self.subscriptions.on_event(Event::Reconnected);
        }
        found
    }

    fn lose(&self, hold: &Hold) {
        hold.mark_lost(LossReason::MissingAtRenewal);
        self.watchdog.unwatch(hold);
    }

    fn options(&self) -> RequestOptions {
        RequestOptions {
            is_recovery: true,
            ..self.shared.renewal_options(self.shared.call_deadline())
        }
    }

    /// Returns the holds of a batch that the store lacks, or `None` if it has not told.
    async fn find_missing(
        &self,
        kind: Kind,
        holds: &[Arc<Hold>],
        raises_ttl: bool,
    ) -> Option<Vec<Arc<Hold>>> {
        let mut results = vec![self.check_batch(kind, holds, raises_ttl).await];
        if holds.len() > 1 && results[0].as_ref().is_err_and(Error::may_depend_on_keys) {
            let singles = holds
                .chunks(1)
                .map(|hold| self.check_batch(kind, hold, raises_ttl));
            results = join_all(singles.collect()).await;
        }
        let mut missing = vec![];
        for result in results {
            match result {
                Ok(holds) => missing.extend(holds),
                Err(error) if error.is_retryable() => return None,
                // The hold's next renewal gets the same error, and reports it.
                Err(_) => {}
            }
        }
        Some(missing)
    }

    async fn check_batch(
        &self,
        kind: Kind,
        holds: &[Arc<Hold>],
        raises_ttl: bool,
    ) -> Result<Vec<Arc<Hold>>> {
        let check = |hold: &Arc<Hold>| renewal(hold, raises_ttl.then(|| self.key_ttl(hold)));
        let checks = holds.iter().map(check).collect();
        let response = dispatch::renew_all(&self.shared.store, kind, checks, self.options());
        let missing = holds
            .iter()
            .zip(response.await.into_result()?)
            .filter(|(_, is_held)| !is_held);
        Ok(missing.map(|(hold, _)| Arc::clone(hold)).collect())
    }

    /// Returns the TTL with which a key outlasts the lease of `hold`.
    fn key_ttl(&self, hold: &Hold) -> Ttl {
        Ttl::from_remaining(hold.expires_at().since(self.shared.clock.now()))
    }

    /// Leaves in `missing` the holds that the store has refused. `all` are the holds of this check.
    async fn restore_all(
        &self,
        missing: &mut Vec<Arc<Hold>>,
        all: &[Arc<Hold>],
        restore: Restore,
        found: &mut Checked,
    ) {
        let clock = self.shared.clock;
        let retry_end = clock.now().after(RETRY_TIME);
        for failures in 0.. {
            let is_last = restore == Restore::Once || !clock.is_before(retry_end);
            let mut refused = vec![];
            // A write hold goes first, because its own reader would exclude it.
            let (readers, others): (Vec<_>, _) = missing
                .drain(..)
                .partition(|hold| hold.spec.kind == Kind::Read);
            for holds in [others, readers] {
                let attempts = join_all(
                    holds
                        .iter()
                        .map(|hold| self.restore(hold, all, restore))
                        .collect(),
                )
                .await;
                for (hold, attempt) in holds.into_iter().zip(attempts) {
                    match attempt {
                        Attempt::Restored => found.has_restored = true,
                        Attempt::Refused => refused.push(hold),
                        Attempt::Failed => found.is_incomplete = true,
                    }
                }
            }
            refused.retain(|hold| hold.is_active());
            *missing = refused;
            if is_last || missing.is_empty() {
                break;
            }
            clock
                .sleep_until(
                    clock
                        .now()
                        .after(Backoff::RETRY.delay(failures))
                        .min(retry_end),
                )
                .await;
        }
    }

    async fn restore(&self, hold: &Arc<Hold>, all: &[Arc<Hold>], restore: Restore) -> Attempt {
        let (shared, spec) = (&*self.shared, &hold.spec);
        let has_lost_value = match self.has_lost_value(hold).await {
            Err(error) if error.is_retryable() => return Attempt::Failed,
            result => result.unwrap_or(true),
        };
        if !hold.is_active() {
            return Attempt::Refused;
        }
        let other_side = match spec.kind {
            Kind::Read => Some(Kind::Write),
            Kind::Write => Some(Kind::Read),
            _ => None,
        };
        let partner = other_side.and_then(|kind| {
            all.iter()
                .find(|it| it.spec.kind == kind && it.name() == hold.name() && it.is_active())
        });
        let options = || RequestOptions {
            in_flight: Arc::clone(&spec.in_flight),
            ..self.options()
        };
        let write = async |count, partner: Option<&Arc<Hold>>| {
            let lease = (count, self.key_ttl(hold));
            dispatch::restore(
                &shared.store,
                spec,
                lease,
                partner.map(|it| it.id()),
                restore,
                options(),
            )
            .await
            .into_result()
        };
        let mut reply = write(1, None).await;
        if partner.is_some() && matches!(reply, Ok(Acquired::Busy(_))) {
            reply = write(1, partner).await;
        }
        match reply {
            Ok(Acquired::Held(_)) => {}
            Err(error) if error.is_retryable() => return Attempt::Failed,
            Ok(_) | Err(_) => {
                if restore == Restore::Displacing {
                    let _ = self.displace_rivals(hold, all).await;
                }
                return Attempt::Refused;
            }
        }
        hold.mark_restored();
        if hold.has_guard() {
            shared.telemetry.restored(hold.name(), hold.id());
        }
        if has_lost_value {
            // A commit would revive a value that the flush was meant to remove.
            self.lose(hold);
        }
        // The owner reads the count again if it is not the one that it expects.
        for count in 2..=hold.stored_count() {
            if !matches!(write(count, None).await, Ok(Acquired::Held(_))) {
                break;
            }
        }
        if !hold.has_guard() && !hold.is_detached() {
            // The release may have overtaken the restore.
            dispatch::release(&shared.store, spec, options()).await;
        }
        Attempt::Restored
    }

    /// Releases the holds that exclude `hold`, if their clients are in the roster. None of them can be valid.
    async fn displace_rivals(&self, hold: &Hold, all: &[Arc<Hold>]) -> Result<()> {
        let (store, name, kind) = (&self.shared.store, hold.name(), hold.spec.kind);
        let Some(grace) = store.grace().filter(|_| kind.permits().is_none()) else {
            return Ok(());
        };
        let lock = dispatch::inspect(store, kind, name, self.options())
            .await
            .into_result()?;
        for rival in lock
            .holds
            .into_iter()
            .filter(|it| it.exclusive || kind.is_exclusive())
        {
            let is_own = all.iter().any(|it| *it.id() == rival.id && it.is_active());
            let Some(client) = ClientId::of(&rival.id).filter(|_| !is_own) else {
                continue;
            };
            if grace
                .has_entry(name, client, self.shared.call_deadline())
                .await?
            {
                let kind = match kind {
                    Kind::Read | Kind::Write if rival.exclusive => Kind::Write,
                    Kind::Write => Kind::Read,
                    kind => kind,
                };
                let spec = HoldSpec::new(kind, name, rival.id, hold.term());
                dispatch::release(store, &spec, self.options())
                    .await
                    .into_result()?;
            }
        }
        Ok(())
    }

    /// Returns `true` if the guard of `hold` has seen a value, and the store has none.
    async fn has_lost_value(&self, hold: &Hold) -> Result<bool> {
        if !hold
            .spec
            .value
            .as_ref()
            .is_some_and(|it| it.has_value.load(Ordering::Relaxed))
        {
            return Ok(false);
        }
        let read = value::Read {
            keys: value::Keys::new(hold.name()),
            mode: value::ReadMode::Inspect,
        };
        let current = self.shared.store.submit(read, self.options()).await;
        Ok(current.into_result()?.stored.value.is_none())
    }
}
