//! Requests to the independent servers of a RedLock.

use std::time::Duration;

use leasehold::{Answer, Client, Error, RedLock, Wire};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{unlock, wait};
use crate::config::{LockRef, Request, StoreConfig, WaitLimit};
use crate::connect::client::too_many_urls;
use crate::connect::connect_all;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::hints;
use crate::locking::snapshot::Snapshot;
use crate::output::{escaped, json_text, notice, print_line, print_stderr};
use crate::view;

/// How long a server may take to connect and reply, if the subcommand does not retry.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long closing may take. These subcommands acquire nothing, so it has nothing to release.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);
/// The name that `doctor` reads. It never creates the key.
const PROBE_NAME: &str = "leasehold:doctor";

pub(super) async fn execute(
    store: &StoreConfig,
    mut request: Request,
) -> Result<Exit, CommandError> {
    if matches!(request, Request::Job(_)) {
        return Err(too_many_urls(store).into());
    }
    let (clients, remaining) = connect_all(store, "", request.wait_limit()).await?;
    if let Request::Wait(task) = &mut request {
        task.wait_limit = remaining;
    }
    let open = |lock: &LockRef| red_lock(&clients, store, &lock.name, lock.plain);
    let result = match &request {
        Request::Status { lock, json } => status(store, open(lock), *json).await,
        Request::Unlock { lock, holds } if holds.is_empty() => {
            force_unlock(store, open(lock), lock).await
        }
        Request::Unlock { lock, holds } => evict(store, &clients, lock, holds).await,
        Request::Wait(task) if !task.semaphore => {
            wait::wait_for_red_lock(&open(&task.lock), task).await
        }
        _ => Err(too_many_urls(store).into()),
    };
    let mut result = add_hints(&clients, &request, result).await;
    if let Some(lock) = request.lock() {
        result = result.map_err(|error| error.with_addresses(&open(lock)));
    }
    close(clients).await;
    result
}

async fn status(store: &StoreConfig, lock: RedLock, json: bool) -> Result<Exit, CommandError> {
    let lock = lock.answer_timeout(REPLY_TIMEOUT);
    let snapshot = Snapshot::read(&lock).await?;
    let exit = if snapshot.is_free() {
        notice::if_pattern(lock.name());
        Exit::Free
    } else if snapshot.held().is_some() {
        Exit::Success
    } else if snapshot.no_quorum().is_retryable() {
        Exit::Unavailable
    } else {
        return Err(snapshot.no_quorum().into());
    };
    if json {
        print_line(&json_text(&snapshot.json(lock.name(), &store.sources)))?;
    } else {
        let mut text = format!("{}: {}", escaped(lock.name()), snapshot.verdict());
        for server in &snapshot.servers {
            text += &format!("\n  {}", escaped(&server.line(&store.sources)));
        }
        print_line(&text)?;
    }
    Ok(exit)
}

async fn force_unlock(
    store: &StoreConfig,
    lock: RedLock,
    target: &LockRef,
) -> Result<Exit, CommandError> {
    // Read first, so that a repeated server or a missing majority leaves the lock unchanged. This
    // also connects to every server, which `force_unlock` would not wait for.
    let lock = lock.answer_timeout(REPLY_TIMEOUT);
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
async fn evict(
    store: &StoreConfig,
    clients: &[Client],
    target: &LockRef,
    holds: &[String],
) -> Result<Exit, CommandError> {
    let lock = red_lock(clients, store, &target.name, target.plain).answer_timeout(REPLY_TIMEOUT);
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

/// Checks for `doctor` whether the servers make a RedLock that tolerates the failure of one.
pub(super) async fn check_servers(store: &StoreConfig) -> Result<(), Error> {
    let (clients, _) = connect_all(store, "", WaitLimit::NoWait).await?;
    let lock = red_lock(&clients, store, PROBE_NAME, false).answer_timeout(REPLY_TIMEOUT);
    let snapshot = Snapshot::read(&lock).await;
    close(clients).await;
    for server in snapshot?.servers {
        if let Answer::Forgetful(_) = server.answer {
            print_stderr(&format!("warning: {}", server.line(&store.sources)));
        }
    }
    if store.urls.len() == 2 {
        print_stderr(
            "warning: a RedLock on two servers needs both; use three to tolerate a failure",
        );
    }
    Ok(())
}

fn red_lock(clients: &[Client], store: &StoreConfig, name: &str, plain: bool) -> RedLock {
    let wire = if plain { Wire::Plain } else { Wire::Redisson };
    let lock = RedLock::new(clients, name).wire(wire);
    match store.longest_lease {
        Some(longest_lease) => lock.longest_lease(longest_lease),
        None => lock,
    }
}

/// Adds the hints of a single server, such as `--plain`, to each server's error.
async fn add_hints(
    clients: &[Client],
    request: &Request,
    result: Result<Exit, CommandError>,
) -> Result<Exit, CommandError> {
    let Err(CommandError::Library(Error::NoQuorum(answers))) = &result else {
        return result;
    };
    let (names, expected) = hints::expected_by(request);
    let mut answers = answers.to_vec();
    for (answer, client) in answers.iter_mut().zip(clients) {
        if let Answer::Failed(error) = answer
            && let Err(CommandError::Library(hinted)) =
                hints::add_hints::<()>(client, &names, expected, Err(error.clone().into())).await
        {
            *error = hinted;
        }
    }
    Err(Error::NoQuorum(answers.into()).into())
}

/// Closes the clients concurrently, because some servers may be unresponsive.
async fn close(clients: Vec<Client>) {
    let closing: JoinSet<_> = clients.into_iter().map(Client::close).collect();
    let _ = timeout(CLOSE_TIMEOUT, closing.join_all()).await;
}
