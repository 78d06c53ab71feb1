//! Decides whether an adopter or crash recovery gets a hold.
//!
//! Both first acquire the hold's custody key, a string with a TTL. All adopters share one value,
//! and all recovering clients another, so the first side excludes the other for the key's TTL:
//!
//! - An adopter keeps the key for at least as long as it relies on the hold.
//! - A recovering client leaves the key until the hold would have expired, because its release may
//!   arrive at any time.

use std::sync::Arc;

use crate::engine::context::reaper::Work;
use crate::engine::context::retry::retry;
use crate::engine::context::shared::Shared;
use crate::engine::spec::hold::HoldSpec;
use crate::error::{Error, Refusal, Result};
use crate::model::{HoldId, Name, Timestamp, Ttl};
use crate::op::custody::{Custodian, Update};
use crate::store::join::{join_all, try_join_all};
use crate::store::{Outcome, Purpose, RequestOptions};
use crate::telemetry::config_warning;

/// Returns the custody keys of a hold. Each permit has one, because it can be adopted alone.
fn keys(spec: &HoldSpec) -> Vec<Name> {
    match spec.id.permits() {
        Some(permits) => permits
            .map(|permit| spec.name.custody_key(&HoldId::of_permits(permit, 1)))
            .collect(),
        None => vec![spec.name.custody_key(&spec.id)],
    }
}

/// Makes one attempt to take or extend the custody for a `lease`. Returns `false` if the other side
/// has it.
pub(in crate::engine) async fn take(
    shared: &Shared,
    spec: &HoldSpec,
    custodian: Custodian,
    lease: Ttl,
    options: impl Fn() -> RequestOptions,
) -> Result<bool> {
    // The key outlasts a renewal of the lease that fails to extend it.
    let ttl = Some(Ttl::from_remaining(lease.as_duration() * 2));
    let acquire = |key| {
        let take = Update {
            key,
            custodian,
            ttl,
        };
        let response = shared.store.submit(take, options());
        async move {
            match response.await.into_result() {
                // Adopting and releasing must still work on a full server, and with a minimal ACL.
                Err(error @ Error::Refused(Refusal::Permission(_) | Refusal::OutOfMemory(_))) => {
                    warn_of_refusal(shared, &spec.name, &error);
                    Ok(true)
                }
                is_taken => is_taken,
            }
        }
    };
    let taken = try_join_all(keys(spec).into_iter().map(acquire).collect()).await?;
    Ok(!taken.contains(&false))
}

/// Keeps recovery from releasing an adopted hold during the next `lease`. Returns `false` if that
/// is too late.
pub(in crate::engine) async fn protect(
    shared: &Shared,
    spec: &HoldSpec,
    lease: Ttl,
    purpose: Purpose,
    deadline: Timestamp,
) -> Result<bool> {
    if !spec.needs_custody {
        return Ok(true);
    }
    let options = move || RequestOptions {
        purpose,
        ..RequestOptions::new(deadline)
    };
    let attempt = move || async move {
        Outcome::from(take(shared, spec, Custodian::Adopter, lease, options).await)
    };
    retry(shared.clock, deadline, attempt).await
}

/// Extends the custody in the background, after the hold has been renewed for `lease`.
pub(in crate::engine) fn on_renewal(shared: &Arc<Shared>, spec: &HoldSpec, lease: Ttl) {
    if !spec.needs_custody {
        return;
    }
    let (client, spec) = (Arc::clone(shared), spec.clone());
    shared.spawn_renewal(async move {
        // The next renewal makes up for a failure.
        let _ = protect(
            &client,
            &spec,
            lease,
            Purpose::Renewal,
            client.call_deadline(),
        )
        .await;
    });
}

/// Deletes an adopter's keys in the background. They expire if that fails.
pub(in crate::engine) fn on_release(shared: &Shared, spec: &HoldSpec) {
    if !spec.needs_custody {
        return;
    }
    let cleanup = shared
        .reaper
        .begin(Work::OtherWrite, &spec.name, shared.clock.now());
    let deletions = join_all(
        keys(spec)
            .into_iter()
            .map(|key| {
                let options = RequestOptions::new(shared.call_deadline());
                let delete = Update {
                    key,
                    custodian: Custodian::Adopter,
                    ttl: None,
                };
                shared.store.submit(delete, options)
            })
            .collect(),
    );
    shared.reaper.spawn(async move {
        deletions.await;
        drop(cleanup);
    });
}

fn warn_of_refusal(shared: &Shared, name: &Name, error: &Error) {
    if shared.repeats.is_first("custody_refused") {
        config_warning(&format!(
            "crash recovery can release an adopted hold of {name:?}, because the server refuses \
             its custody key: {error}"
        ));
    }
}
