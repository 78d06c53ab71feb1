//! Releases or extends a held RedLock on its servers.

use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::fan_out::{STRAGGLER_TIMEOUT, finish_in_background, finish_releases, release_on_node};
use super::maintain::QuorumHold;
use crate::engine::acquire::existing_hold;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::model::lease::LossReason;

/// Releases the lock on every server. Returns once another client can acquire it, and a majority
/// has confirmed that it was held or the stragglers have had their time.
pub(crate) fn release(lock: &QuorumHold) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let loss = lock.leases().loss();
        let holds = lock.take_holds();
        if let Some(reason) = loss {
            return Err(reason.into());
        }
        let clock = lock.nodes.clock;
        let quorum = lock.nodes.quorum();
        let minority = lock.nodes.len() - quorum;
        let mut releases: FuturesUnordered<_> = holds.into_iter().map(release_on_node).collect();
        let total = releases.len();
        let mut freed = 0;
        let mut lost = 0;
        let mut last_error = None;
        let started = clock.now();
        let mut deadline = Timestamp::NEVER;
        while let Some(Some(result)) = clock.timeout_at(deadline, releases.next()).await {
            match result {
                Ok(()) => freed += 1,
                Err(Error::Lost(_)) => lost += 1,
                Err(error) => last_error = Some(error),
            }
            if freed >= quorum || total - lost < quorum {
                // Stop waiting, but still poll the other releases so that their requests are sent.
                deadline = started;
            } else if total - freed - lost <= minority {
                deadline = deadline.min(clock.now().after(STRAGGLER_TIMEOUT));
            }
        }
        finish_releases(&lock.nodes, releases);
        if total - lost < quorum {
            Err(LossReason::NoMajority.into())
        } else if total - freed - lost <= minority {
            Ok(())
        } else {
            Err(last_error.unwrap_or_else(|| Error::timeout(clock.now().since(started))))
        }
    })
}

/// Extends a fixed lease on every server that has the lock. Returns once a majority has replied.
pub(crate) fn extend(lock: &QuorumHold, duration: Duration) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let mut extensions = FuturesUnordered::new();
        let mut seen = vec![];
        let mut extended = 0;
        let mut last_error = None;
        while extended < lock.nodes.quorum() {
            // A server that joins during the call needs the longer lease too.
            let joined = lock.leases().added();
            lock.for_each_hold(|held| {
                if !seen.contains(held.hold().id()) {
                    seen.push(held.hold().id().clone());
                    extensions.push(existing_hold::extend(held, duration));
                }
            });
            tokio::select! {
                () = joined => {}
                result = extensions.next() => match result {
                    Some(Ok(())) => extended += 1,
                    Some(Err(error)) => last_error = Some(error),
                    None => {
                        let error = lock.leases().loss().map(Error::from).or(last_error);
                        return Err(error.unwrap_or_else(|| LossReason::NoMajority.into()));
                    }
                },
            }
        }
        finish_in_background(extensions);
        Ok(())
    })
}
