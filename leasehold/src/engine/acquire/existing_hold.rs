//! Changes to an existing hold: adoption, extension and downgrade.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::call::acquire;
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::hold::holder_records;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::replaced::is_replaced;
use crate::engine::send::{custody, dispatch};
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Error, Loss, Result};
use crate::model::grace::Claim;
use crate::model::lease::{LossReason, Tracker};
use crate::model::{ClientId, HoldId, LeaseTerm, Timestamp, Ttl};
use crate::store::{Purpose, Store};

/// Takes over a hold that another client acquired.
pub(crate) fn adopt<'a>(
    engine: &'a Arc<Engine>,
    request: &'a AcquireRequest,
    id: HoldId,
) -> BoxFuture<'a, Result<OwnedHold>> {
    Box::pin(async move {
        let restorer = engine.restorer.as_ref();
        if restorer.is_some() {
            // A client that has seen no era would take the hold for one from another master, and not restore it.
            engine.shared.era(&request.name, true).await?;
        }
        loop {
            // The lease counts from before the first request, which may be the one that was executed.
            let sent_at = engine.shared.clock.now();
            let hold = watch_verified(engine, request, id.clone(), sent_at).await?;
            // The check of a new era does not restore a hold that the watchdog has got after its start.
            if !restorer.is_some_and(|it| it.has_new_era_since(sent_at)) {
                restorer.inspect(|it| it.on_adopted());
                return Ok(OwnedHold::new(engine, hold));
            }
            engine.watchdog.unwatch(&hold);
        }
    })
}

/// Verifies that the store has the hold, and gives it to the watchdog.
async fn watch_verified(
    engine: &Engine,
    request: &AcquireRequest,
    id: HoldId,
    sent_at: Timestamp,
) -> Result<Arc<Hold>> {
    let shared = &engine.shared;
    let mut spec = HoldSpec::new(request.kind, &request.name, id, request.term);
    spec.settings.metric_label = request.settings.metric_label;
    spec.settings.is_vote = request.settings.is_vote;
    // Recovery releases the hold of a predecessor only once this client has died too.
    spec.needs_custody = shared.store.has_recovery_files()
        && !engine.is_successor
        && ClientId::of(&spec.id).is_some_and(ClientId::is_leasehold);
    spec.term = verify_adopted(shared, &spec).await?;
    let lease = Tracker::granted(spec.term, sent_at);
    let hold = Hold::new(shared, spec, lease, None, shared.clock.now());
    hold.check_not_lost()?;
    if !engine.watchdog.watch_adopted(&hold) {
        return Err(Error::config(format!(
            "this client already has a guard for hold {} of {:?}",
            hold.id(),
            request.name
        )));
    }
    // Check after watching. Then `close` either finds the hold, or this call sees the shutdown.
    if let Err(closed) = shared.shutdown.check() {
        engine.watchdog.unwatch(&hold);
        return Err(closed);
    }
    Ok(hold)
}

/// Renews the hold, or reads the remaining time of a fixed lease. Returns the term that applies.
async fn verify_adopted(shared: &Shared, spec: &HoldSpec) -> Result<LeaseTerm> {
    if matches!(spec.kind, Kind::Mutex | Kind::Fair) {
        // A read hold looks like a mutex's, but releasing it as one would remove the other readers.
        shared
            .execute(|store, options| dispatch::inspect(store, spec.kind, &spec.name, options))
            .await?;
    }
    let term = match spec.term {
        LeaseTerm::Renewed { ttl, .. } => {
            // A renewal must not extend a hold beyond the custody of a recovering client.
            protect(shared, spec, ttl).await?;
            let held = shared.execute(|store, mut options| {
                options.claim = Some(Claim::NewHold);
                dispatch::renew(store, spec, Some(ttl), options)
            });
            held.await?.then_some(spec.term)
        }
        LeaseTerm::Fixed(requested) => {
            let inspect = |announced| {
                shared.execute(move |store, mut options| {
                    options.sets_deadline = true;
                    options.lease = spec.lease(announced, false);
                    options.claim = Some(Claim::NewHold);
                    dispatch::inspect_hold(store, spec, options)
                })
            };
            let stored = inspect(requested).await?;
            // A lock without a TTL is relied on for as long as the caller requested.
            let ttl = stored.remaining.map_or(requested, Ttl::from_remaining);
            if stored.count > 0 {
                shared.check_lease(ttl)?;
                if ttl > requested && shared.store.grace().is_some() {
                    // The roster must cover the whole lease.
                    inspect(ttl).await?;
                }
                protect(shared, spec, ttl).await?;
            }
            (stored.count > 0).then_some(LeaseTerm::Fixed(ttl))
        }
    };
    term.ok_or(Error::lost(
        Some(Loss::Removed),
        "the hold ID does not hold this lock (it expired, was released, or belongs to another \
         lock)",
    ))
}

async fn protect(shared: &Shared, spec: &HoldSpec, lease: Ttl) -> Result<()> {
    let deadline = shared.call_deadline();
    let requests = custody::protect(shared, spec, lease, Purpose::Independent, deadline);
    if shared.call(pin!(requests)).await? {
        return Ok(());
    }
    Err(Error::lost(
        Some(Loss::Removed),
        "the process that acquired the hold has died, and crash recovery is releasing it",
    ))
}

/// Extends a fixed lease so that it lasts for at least `lease` from now.
///
/// The future does not borrow `owned`, so that RedLock can finish it in the background.
pub(crate) fn extend(owned: &OwnedHold, lease: Duration) -> BoxFuture<'static, Result<()>> {
    let engine = Arc::clone(&owned.engine);
    let hold = Arc::clone(owned.hold());
    Box::pin(async move {
        let shared = &engine.shared;
        let ttl = Ttl::fixed(lease)?;
        if matches!(hold.term(), LeaseTerm::Renewed { .. }) {
            return Err(Error::config(format!(
                "cannot extend lock {:?}: its lease is renewed automatically; acquire it with \
                 `fixed_lease` to extend it manually",
                hold.name()
            )));
        }
        shared.check_lease(ttl)?;
        hold.check_not_lost()?;
        hold.raise_max_ttl(ttl);
        let sent_at = shared.clock.now();
        let deadline = shared.call_deadline().min(hold.deadline());
        let submit =
            |store: &Store, options| dispatch::renew(store, &hold.spec, Some(ttl), options);
        let renewal = pin!(async {
            let custody = custody::protect(shared, &hold.spec, ttl, Purpose::Call, deadline);
            Ok(custody.await?
                && shared
                    .execute_until(deadline, Purpose::Call, submit)
                    .await?)
        });
        let result = shared.call(renewal).await;
        match result {
            Ok(true) => hold.confirm(sent_at, Some(ttl)),
            Ok(false) => hold.mark_lost(LossReason::NotInStore),
            Err(_) => hold.mark_uncertain(Duration::ZERO),
        }
        engine.watchdog.reschedule(&hold);
        hold.check_not_lost()?;
        result?;
        if let Some(record) = holder_records::renewal(shared, &mut std::iter::once((&*hold, ttl))) {
            Box::pin(shared.clock.timeout_at(hold.deadline(), record)).await;
        }
        hold.check_not_lost()
    })
}

/// Returns the request for the other side of a read-write lock, with the settings of `owned`.
pub(super) fn request_beside(owned: &OwnedHold, kind: Kind) -> AcquireRequest {
    let hold = owned.hold();
    let term = match hold.term() {
        LeaseTerm::Fixed(_) => LeaseTerm::Fixed(hold.remaining_ttl()),
        renewed @ LeaseTerm::Renewed { .. } => renewed,
    };
    let mut request = AcquireRequest::new(kind, hold.name().clone(), term);
    request.owner = owned.owner().cloned();
    request.settings.metric_label = hold.spec.settings.metric_label;
    // A reader keeps this for a later upgrade.
    request.settings.expiry = hold.spec.settings.expiry;
    request
}

/// Acquires a read hold under the write hold `writer`, and then releases this reference to it.
pub(crate) fn downgrade(writer: Arc<OwnedHold>) -> BoxFuture<'static, Result<OwnedHold>> {
    Box::pin(async move {
        let engine = &writer.engine;
        let hold = writer.hold();
        hold.check_not_lost()?;
        let mut request = request_beside(&writer, Kind::Read);
        request.downgrades = Some(hold.id().clone());
        let grant = acquire(engine, &request, WaitLimit::NO_WAIT).await;
        let grant = match grant.map_err(Error::from) {
            Err(error) if is_replaced(&engine.shared, &hold.spec, &error).await => None,
            grant => grant?,
        };
        let Some(reader) = grant.map(|grant| grant.hold) else {
            hold.mark_lost(LossReason::NotInStore);
            return Err(LossReason::NotInStore.into());
        };
        // The read request also succeeds on a free lock, so it does not prove that the write hold
        // lasted until then. The release does, but it sends no request while other guards share the
        // hold. The same proof lets the read count as a renewal in a failover grace.
        if Arc::strong_count(&writer) > 1 {
            let check = |store: &Store, options| dispatch::renew(store, &hold.spec, None, options);
            if !engine.shared.execute(check).await? {
                hold.mark_lost(LossReason::NotInStore);
            }
            hold.check_not_lost()?;
        }
        if let Some(writer) = Arc::into_inner(writer)
            && let Err(lost @ Error::Lost(_)) = writer.release().await
        {
            return Err(lost);
        }
        // The release may have taken longer than the reader's lease.
        reader.hold().check_not_lost()?;
        Ok(reader)
    })
}
