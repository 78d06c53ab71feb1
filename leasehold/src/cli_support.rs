//! Calls for `leasehold-cli` of the same version. They are not public API, and may change in any
//! release.

use std::convert::Infallible;
use std::time::Duration;

use crate::client::{Client, ClientBuilder};
use crate::engine;
use crate::error::{Error, Result};
use crate::lock::{ActiveRun, Job, JobOutcome, MutexGuard, RedLock, RedLockGuard};
pub use crate::model::grace::PauseReading;
pub use crate::model::loss_watch::LossWatch;
use crate::model::{ClientId, HoldId, LockKind, Token, Ttl};

/// Makes one attempt to release the hold of a dead process, which expires within `ttl`. Returns
/// `false` if it is gone or has been adopted.
///
/// # Errors
///
/// Returns an error if a request fails.
pub async fn recover_hold(
    client: &Client,
    name: &str,
    kind: LockKind,
    hold: &HoldId,
    ttl: Duration,
) -> Result<bool> {
    let engine = client.engine();
    let ttl = Ttl::from_remaining(ttl);
    engine.recover_hold(name, kind, hold, ttl).await
}

/// Returns `true` if the client has yet to release a dead process's hold of the lock `name`.
#[must_use]
pub fn is_recovering(client: &Client, name: &str) -> bool {
    let engine = client.engine();
    match (&engine.recovery, engine.name(name)) {
        (Some(recovery), Ok(name)) => recovery.is_pending(&name),
        _ => false,
    }
}

/// Like [`Job::try_start_for`], but calls `retry` if the mutex is still busy after `wait`, or with
/// the rest of a failover grace. While that returns a delay, this sleeps and asks for the same
/// period again. A pause that ends early also ends its sleep. Returns the reason for a period that it skips.
///
/// # Errors
///
/// Returns the errors of [`Job::try_start_for`], apart from `Busy`.
pub async fn try_start_job(
    job: &Job,
    wait: Duration,
    retry: impl FnMut(Option<Duration>) -> Option<Duration> + Send + Sync,
) -> Result<Result<(ActiveRun, MutexGuard), JobOutcome<Infallible>>> {
    job.start_with_retry(wait, retry).await
}

/// Returns `true` if a loop on the lock `name` that has worked would retry after the permanent `error`,
/// for a limited time. This also replaces a connection on which that retry could not succeed.
#[must_use]
pub fn prepare_retry(client: &Client, name: &str, error: &Error) -> bool {
    let engine = client.engine();
    let name = engine.name(name);
    name.is_ok_and(|name| engine::prepare_retry(engine, &name, error))
}

/// Waits until the pause that has caused `error` is known to end earlier than
/// [reported](Error::grace_remaining). This sends no request, and may never complete.
pub async fn grace_ends_early(error: &Error) {
    error.grace_ends_early().await;
}

/// Reads for how long a closed roster, or a failover grace of `longest_lease`, keeps clients from acquiring
/// the lock `name`, or else some lock. `client` needs no grace of its own, and this starts none.
///
/// # Errors
///
/// Returns an error if a request fails, or if the server cannot support a grace.
pub async fn read_pause(
    client: &Client,
    name: Option<&str>,
    longest_lease: Option<Duration>,
) -> Result<PauseReading> {
    client.engine().read_pause(name, longest_lease).await
}

/// Returns the ID with which the hold IDs of the client's mutexes start.
#[must_use]
pub fn client_id(client: &Client) -> String {
    client.engine().id.to_string()
}

/// Makes the new client continue the one with this `id`, whose process must exit without closing it. The two share
/// their record and their entry in the roster, so the status of an adopted hold describes the new process. The new
/// client must adopt all `holds` of the other, which have this `lease`, and until then keeps a new era closed.
///
/// # Errors
///
/// Returns [`Error::Config`] if `id` is not from [`client_id`].
pub fn with_client_id(
    mut builder: ClientBuilder,
    id: &str,
    holds: usize,
    lease: Duration,
) -> Result<ClientBuilder> {
    let id = ClientId::parse(id.as_bytes()).ok_or_else(|| Error::config("invalid client ID"))?;
    builder.predecessor = Some((id, engine::Inherited { holds, lease }));
    Ok(builder)
}

/// Takes over the `holds` and the `token` of a guard, for a `lock` whose clients [continue](with_client_id) those of
/// that guard. This waits through an outage. An error or a cancellation releases nothing.
///
/// # Errors
///
/// Returns the error of one server if too few of them confirm the holds.
pub async fn adopt_red_lock(
    lock: &RedLock,
    holds: &[HoldId],
    token: Option<Token>,
) -> Result<RedLockGuard> {
    lock.adopt(holds, token).await
}
