//! Releases a hold for a caller that awaits the result.

use std::pin::pin;

use futures_util::FutureExt;

use super::sequence::{Release, return_evicted_permits};
use crate::engine::context::retry::retry;
use crate::engine::context::shared::Shared;
use crate::engine::context::shutdown::CloseWatch;
use crate::engine::hold::Hold;
use crate::engine::owner::state::Releasing;
use crate::engine::send::replaced::is_replaced;
use crate::engine::spec::hold::HoldSpec;
use crate::engine::state::Engine;
use crate::error::Result;
use crate::model::Timestamp;
use crate::op::reply::Released;
use crate::telemetry::{ReleasedBy, in_span};

/// Releases `hold`, retrying until the call timeout. Fails with `Error::Lost` if it was lost.
///
/// Returns the result, and whether the store certainly has nothing left of the hold. If not, the
/// caller must release it [in the background](super::background).
pub(super) async fn release(
    engine: &Engine,
    hold: &Hold,
    releasing: Option<&Releasing>,
) -> (Result<()>, bool) {
    let (shared, spec) = (&*engine.shared, &hold.spec);
    let now = shared.clock.now();
    let mut release = match Release::begin(engine, hold, ReleasedBy::Caller, now) {
        Ok(release) => release,
        Err(loss) => return (Err(loss.into()), false),
    };
    let reply = {
        let close = shared.shutdown.watch();
        let requests = pin!(send(shared, spec, &release, now, &close));
        close
            .while_open(pin!(in_span(&release.span, requests)))
            .await
    };
    let reply = match reply {
        Err(error) => Err(shared.diagnose(error).await),
        reply => reply,
    };
    let client = (shared, &*engine.turns);
    let result = reply.and_then(|reply| Ok(release.on_reply(client, spec, releasing, reply)?));
    let is_last = !spec.in_flight.is_pending();
    (result, release.finish(shared, spec, is_last))
}

async fn send(
    shared: &Shared,
    spec: &HoldSpec,
    release: &Release,
    started_at: Timestamp,
    close: &CloseWatch<'_>,
) -> Result<Released> {
    let call_deadline = started_at.after(shared.call_timeout);
    let mut started_at = Some(started_at);
    let attempt = || {
        let now = started_at.take().unwrap_or_else(|| shared.clock.now());
        let lease_end = release.lease_end(now).unwrap_or(call_deadline);
        let mut options = spec.options(lease_end.min(call_deadline));
        options.is_awaited = true;
        let response = close.reply(release.submit(shared, spec, options, true));
        response.inspect(move |outcome| release.on_outcome(outcome, now))
    };
    match retry(shared.clock, call_deadline, attempt).await {
        Err(error) if is_replaced(shared, spec, &error).await => Ok(Released::Gone),
        Ok(reply) => {
            return_evicted_permits(shared, spec, Some(reply)).await;
            Ok(reply)
        }
        Err(error) => Err(error),
    }
}
