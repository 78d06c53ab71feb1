//! Force-unlocks a lock, unless it has a holder that the user has not confirmed.

use leasehold::{Client, Error, Holder, Status};

use crate::command::unlock::sole_holder;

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
pub(super) async fn run(client: Client, confirmed: Status) -> (String, Outcome) {
    let outcome = match client.status(&confirmed.name).await {
        Err(error) => Outcome::NotRead(error),
        Ok(Some(current)) if has_new_holder(&confirmed, &current) => Outcome::NewHolder(current),
        Ok(Some(current)) if !current.is_free() => match evict(&client, &current).await {
            Ok(true) => Outcome::Unlocked,
            Ok(false) => match client.status(&current.name).await {
                Ok(Some(newer)) if !newer.is_free() => Outcome::NewHolder(newer),
                Ok(_) => Outcome::Free,
                Err(error) => Outcome::NotRead(error),
            },
            Err(error) => Outcome::Failed(error),
        },
        Ok(_) => Outcome::Free,
    };
    (confirmed.name, outcome)
}

/// A client that has joined a shared lock since `status` was read loses it too.
async fn evict(client: &Client, status: &Status) -> Result<bool, Error> {
    match sole_holder(status) {
        Some(holder) => client.force_unlock_hold(&status.name, &holder.hold).await,
        None => client.force_unlock(&status.name).await,
    }
}

fn has_new_holder(confirmed: &Status, current: &Status) -> bool {
    let is_confirmed = |holder: &Holder| confirmed.holders.iter().any(|h| h.hold == holder.hold);
    // A long list of holders is truncated, so compare the totals too.
    current.holding > confirmed.holding || !current.holders.iter().all(is_confirmed)
}
