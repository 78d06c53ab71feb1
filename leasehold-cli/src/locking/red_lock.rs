//! What `status`, `unlock`, `wait` and `doctor` share when they are given several servers.

use std::time::Duration;

use leasehold::{Answer, Client, Error, RedLock, Wire};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::hints;
use crate::config::{Request, StoreConfig};
use crate::error::CommandError;
use crate::exit::Exit;

/// The default of [`reply_timeout`].
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long closing may take. These subcommands acquire nothing, so it has nothing to release.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// Returns how long a server may take to connect and reply, if the subcommand does not retry.
pub(crate) fn reply_timeout(store: &StoreConfig) -> Duration {
    let reply = store
        .response_timeout
        .unwrap_or_default()
        .max(REPLY_TIMEOUT);
    store.connect_timeout.unwrap_or_default() + reply
}

pub(crate) fn handle(clients: &[Client], store: &StoreConfig, name: &str, plain: bool) -> RedLock {
    let wire = if plain { Wire::Plain } else { Wire::Redisson };
    let mut lock = RedLock::new(clients, name).wire(wire);
    if let Some(timeout) = store.response_timeout {
        lock = lock.answer_timeout(timeout);
    }
    match store.longest_lease {
        Some(longest_lease) => lock.longest_lease(longest_lease),
        None => lock,
    }
}

/// Adds the hints of a single server, such as `--plain`, to each server's error.
pub(crate) async fn add_hints(
    clients: &[Client],
    request: &Request,
    result: Result<Exit, CommandError>,
) -> Result<Exit, CommandError> {
    let Err(CommandError::Library(Error::NoQuorum(failure))) = &result else {
        return result;
    };
    let (names, expected) = hints::expected_by(request);
    let mut answers = failure.answers().to_vec();
    for (answer, client) in answers.iter_mut().zip(clients) {
        if let Answer::Failed(error) = answer
            && let Err(CommandError::Library(hinted)) =
                hints::add_hints::<()>(client, &names, expected, Err(error.clone().into())).await
        {
            *error = hinted;
        }
    }
    let addresses = failure.addresses().iter().cloned();
    Err(Error::no_quorum(addresses.zip(answers)).into())
}

/// Closes the clients concurrently, because some servers may be unresponsive.
pub(crate) async fn close(clients: Vec<Client>) {
    let closing: JoinSet<_> = clients.into_iter().map(Client::close).collect();
    let _ = timeout(CLOSE_TIMEOUT, closing.join_all()).await;
}
