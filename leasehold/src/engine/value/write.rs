//! Writes a value, and tells a refused write from one whose outcome is unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;

use crate::engine::context::retry::retry_write;
use crate::engine::send::replaced::is_replaced;
use crate::engine::spec::hold::HoldSpec;
use crate::engine::state::Engine;
use crate::error::{Error, Loss, Result, UnavailableKind};
use crate::model::{HoldId, Name};
use crate::op::reply::Released;
use crate::op::value::{Origin, Update, Write};
use crate::store::RequestOptions;

const NOT_HOLDER: Error = Error::lost(
    Some(Loss::Removed),
    "the hold does not have the lock exclusively, so the value was not changed",
);

/// Changes the value for a hold that any client may have acquired.
pub(crate) fn store_as<'a>(
    engine: &'a Engine,
    name: &'a Name,
    hold: &'a HoldId,
    update: Update,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let options = RequestOptions::new(engine.shared.call_deadline());
        store(
            engine,
            &new(engine, name, hold, update, Origin::Manual),
            None,
            options,
            || (),
        )
        .await
    })
}

/// Sends a write that keeps the lock. Closing the client waits for it, so that its outcome is
/// known.
pub(super) async fn store(
    engine: &Engine,
    op: &Write,
    own_hold: Option<&HoldSpec>,
    options: RequestOptions,
    on_lost: impl FnOnce(),
) -> Result<()> {
    let _in_flight = engine.shared.reaper.in_flight();
    engine.shared.shutdown.check()?;
    send(engine, op, own_hold, options, || (), on_lost)
        .await
        .map(drop)
}

pub(super) fn new(
    engine: &Engine,
    name: &Name,
    hold: &HoldId,
    update: Update,
    origin: Origin,
) -> Write {
    Write::new(name, hold, origin.mark(engine.new_write_id(hold)), update)
}

/// Retries `op` until the deadline.
pub(super) async fn send(
    engine: &Engine,
    op: &Write,
    own_hold: Option<&HoldSpec>,
    mut options: RequestOptions,
    on_submitted: impl Fn(),
    on_lost: impl FnOnce(),
) -> Result<Released> {
    let shared = &*engine.shared;
    options.is_irrevocable = true;
    let may_have_written = AtomicBool::new(false);
    let attempt = || async {
        let mut op = op.clone();
        op.is_retry = may_have_written.load(Ordering::Relaxed);
        let response = shared.store.submit(op, options.clone());
        on_submitted();
        let outcome = response.await;
        if outcome.is_in_doubt() {
            may_have_written.store(true, Ordering::Relaxed);
        }
        outcome
    };
    let mut reply = retry_write(&shared.store, options.deadline, attempt).await;
    if let (Err(error), Some(spec)) = (&reply, own_hold)
        && is_replaced(shared, spec, error).await
    {
        reply = Ok(Released::Gone);
    }
    let error = match reply {
        Ok(Released::Gone) => {
            on_lost();
            NOT_HOLDER
        }
        Ok(reply) => return Ok(reply),
        Err(error) => shared.diagnose(error).await,
    };
    if !may_have_written.load(Ordering::Relaxed) || error.outcome_is_unknown() {
        return Err(error);
    }
    // A later holder may have read the value of an earlier attempt, and then replaced it.
    Err(Error::Unavailable {
        kind: UnavailableKind::Outage,
        message: "the value may have been written: a request got no reply, and its retry failed"
            .to_owned(),
        source: (!matches!(error, Error::Lost(_))).then(|| Arc::new(error) as _),
        outcome_unknown: true,
    })
}
