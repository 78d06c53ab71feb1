//! Force-unlocks a lock, unless it has a holder that the user has not confirmed.

use leasehold::{Client, Error, Holder, Status};

pub(super) enum Outcome {
    Unlocked,
    Free,
    /// The lock is unchanged, and has this status now.
    NewHolder(Status),
    /// The lock is unchanged, because its holders could not be checked.
    NotRead(Error),
    Failed(Error),
}

/// Returns the name of the lock, and the outcome.
///
/// The check and the force-unlock are separate requests. A client that acquires the lock between
/// them loses it.
pub(super) async fn run(client: Client, confirmed: Status) -> (String, Outcome) {
    let outcome = match client.status(&confirmed.name).await {
        Err(error) => Outcome::NotRead(error),
        Ok(Some(current)) if has_new_holder(&confirmed, &current) => Outcome::NewHolder(current),
        Ok(Some(current)) if !current.is_free() => match client.force_unlock(&current.name).await {
            Ok(true) => Outcome::Unlocked,
            Ok(false) => Outcome::Free,
            Err(error) => Outcome::Failed(error),
        },
        Ok(_) => Outcome::Free,
    };
    (confirmed.name, outcome)
}

fn has_new_holder(confirmed: &Status, current: &Status) -> bool {
    let is_confirmed = |holder: &Holder| confirmed.holders.iter().any(|h| h.hold == holder.hold);
    // A long list of holders is truncated, so compare the totals too.
    current.holding > confirmed.holding || !current.holders.iter().all(is_confirmed)
}
