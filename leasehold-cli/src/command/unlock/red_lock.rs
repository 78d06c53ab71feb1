//! `leasehold unlock` on the independent servers of a RedLock.

use leasehold::{Client, RedLock};

use crate::command::unlock;
use crate::config::{LockRef, StoreConfig};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::red_lock::{self, reply_timeout};
use crate::locking::snapshot::Snapshot;
use crate::output::print_stderr;
use crate::view;

pub(crate) async fn force_unlock(
    store: &StoreConfig,
    lock: RedLock,
    target: &LockRef,
) -> Result<Exit, CommandError> {
    // Read first, so that a repeated server or a missing majority leaves the lock unchanged. This
    // also connects to every server, which `force_unlock` would not wait for.
    let lock = lock.answer_timeout(reply_timeout(store));
    let snapshot = Snapshot::read(&lock).await?;
    if !snapshot.has_majority_of_replies() {
        return Err(snapshot.no_quorum().into());
    }
    let was_held = lock.force_unlock().await?;
    // A server can reply to the read and still reject the deletion.
    let after = Snapshot::read(&lock).await?;
    let mut evicted = vec![];
    for (before, server) in snapshot.servers.iter().zip(&after.servers) {
        let [old, new] = [before, server].map(|server| {
            let status = server.held.as_ref()?;
            status.holders.first().map(|holder| &holder.hold)
        });
        if server.has_replied() && (new.is_none() || (before.has_replied() && new != old)) {
            let holder = before.held.as_ref().and_then(view::holders);
            evicted.extend(holder.map(|holder| server.at(&holder)));
            continue;
        }
        let line = server.line(&store.sources);
        print_stderr(&format!("warning: the key may remain on {line}"));
    }
    unlock::print_outcome(target, was_held, &evicted)
}

/// Evicts `holds` from the servers that have them. Fails if their client may keep a majority.
///
/// Its other keys are only listed, because they could belong to a newer hold of the same process.
pub(crate) async fn evict(
    store: &StoreConfig,
    clients: &[Client],
    target: &LockRef,
    holds: &[String],
) -> Result<Exit, CommandError> {
    let lock = red_lock::handle(clients, store, &target.name, target.plain)
        .answer_timeout(reply_timeout(store));
    let snapshot = Snapshot::read(&lock).await?;
    if !snapshot.has_majority_of_replies() {
        return Err(snapshot.no_quorum().into());
    }
    let (mut evicted, mut failure) = (vec![], None);
    for (server, client) in snapshot.servers.iter().zip(clients) {
        let line = match &server.held {
            Some(status) => match unlock::evict(client, status, holds).await {
                Ok(holders) => {
                    evicted.extend(holders.iter().map(|holder| server.at(holder)));
                    continue;
                }
                Err(error) => format!("{}: {}", server.address, failure.insert(error)),
            },
            None if server.has_replied() => continue,
            None => server.line(&store.sources),
        };
        print_stderr(&format!("warning: the key may remain on {line}"));
    }
    if let Some(error) = failure.filter(|_| evicted.is_empty()) {
        return Err(error.into());
    }
    let after = Snapshot::read(&lock).await?;
    let exit = unlock::print_evicted(target, &evicted, Ok(after.verdict()))?;
    let remaining = after.remaining_majority(&snapshot, holds);
    if remaining.is_empty() {
        return Ok(exit);
    }
    print_stderr(&format!(
        "the holder may still have a majority, because each server has its own hold ID; to evict \
         it, repeat the command with --hold {}",
        remaining.join(" --hold ")
    ));
    Ok(Exit::Busy(Exit::BUSY))
}
