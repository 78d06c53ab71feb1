//! Sends a request to every server, and returns once enough have replied.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::node::Nodes;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::state::Engine;
use crate::error::{Answer, Error, Result};
use crate::model::{Timestamp, majority};
use crate::sync::{Runtime, task};

/// How long to wait for further replies once the result is known.
pub(super) const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(50);

/// Finishes the requests that the caller no longer waits for.
///
/// They stay on the caller's runtime, because they have its timers.
pub(super) fn finish_in_background<F>(mut requests: FuturesUnordered<F>)
where
    F: Future<Output: Send> + Send + 'static,
{
    if !requests.is_empty() {
        task::spawn(async move { while requests.next().await.is_some() {} }.boxed());
    }
}

/// Releases one server's hold. The caller may stop waiting for it, so this lists the release for a
/// later vote that overtakes it.
pub(super) async fn release_on_node(held: OwnedHold) -> Result<()> {
    let _listed = held.engine.shared.reaper.delayed.list(held.hold().name());
    held.release().await
}

/// Finishes the releases that the caller no longer waits for.
///
/// If a client has another runtime, the caller's may stand still and delay its `close`. The
/// releases are then dropped, which passes them to the reapers.
pub(super) fn finish_releases<F>(nodes: &Nodes, releases: FuturesUnordered<F>)
where
    F: Future<Output: Send> + Send + 'static,
{
    let caller = Runtime::current();
    if nodes.all.iter().all(|node| *node.runtime() == caller) {
        finish_in_background(releases);
    }
}

/// Runs one request per engine, each of which returns whether the lock was held there. Returns the
/// replies, or [`Error::NoQuorum`] if they are from a minority.
pub(crate) async fn query(
    engines: Vec<&Engine>,
    requests: Vec<BoxFuture<'static, Result<bool>>>,
) -> Result<Vec<bool>> {
    let clock = engines[0].shared.clock;
    let quorum = majority(requests.len());
    let mut answers = vec![Answer::Silent; requests.len()];
    let indexed = |(index, request)| FutureExt::map(request, move |result| (index, result));
    let mut requests: FuturesUnordered<_> = requests.into_iter().enumerate().map(indexed).collect();
    let mut replies = vec![];
    let mut deadline = Timestamp::NEVER;
    while let Some(Some((index, result))) = clock.timeout_at(deadline, requests.next()).await {
        if let Ok(reply) = &result {
            replies.push(*reply);
        }
        answers[index] = match result {
            Ok(true) => Answer::Busy,
            Ok(false) => Answer::Free,
            Err(error) => Answer::Failed(error),
        };
        if replies.len() == quorum {
            deadline = deadline.min(clock.now().after(STRAGGLER_TIMEOUT));
        }
    }
    finish_in_background(requests);
    if replies.len() < quorum {
        let addresses = engines.iter().map(|engine| engine.address());
        return Err(Error::no_quorum(addresses.zip(answers)));
    }
    Ok(replies)
}
