//! Getting to the store, with the patience that the wait for the lock has.

use std::time::Duration;

use leasehold::{Client, Error};
use tokio::time::{Instant, sleep};

use super::{builder, connect};
use crate::config::Patience;
use crate::config::Place;
use crate::output::{complain, span};

/// Between two tries. A server that is down answers at once, and would be asked without an end.
const PAUSE: Duration = Duration::from_millis(250);

/// Connects to all servers, of which some may be away. One alone is waited for.
pub(super) async fn reach_all(
    place: &Place,
    label: &str,
    patience: Patience,
) -> Result<(Vec<Client>, Patience), Error> {
    if place.urls.len() < 2 {
        let (client, left) = reach(place, label, patience).await?;
        return Ok((vec![client], left));
    }
    let mut clients = vec![];
    for url in &place.urls {
        clients.push(builder(place, label)?.lazy().connect(url).await?);
    }
    Ok((clients, patience))
}

/// Connects, and says what is left of the patience. Only a time that was named is spent on a server
/// that cannot be reached: without one, a wrong address would be waited for.
pub(super) async fn reach(
    place: &Place,
    label: &str,
    patience: Patience,
) -> Result<(Client, Patience), Error> {
    let Patience::For(wait) = patience else {
        return Ok((connect(place, label).await?, patience));
    };
    let start = Instant::now();
    let mut told = false;
    loop {
        let tried = connect(place, label).await;
        let left = wait.saturating_sub(start.elapsed());
        match tried {
            Ok(client) => return Ok((client, Patience::For(left))),
            Err(error) if left.is_zero() || !error.is_retryable() => return Err(error),
            Err(error) if !told => {
                let error = place.sources.describe(&error);
                complain(&format!("{error}; retrying for {}", span(left)));
            }
            Err(_) => {}
        }
        told = true;
        sleep(PAUSE.min(left)).await;
    }
}
