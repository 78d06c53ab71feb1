//! Closing a client: flush its releases, then disconnect.

use futures_util::future::BoxFuture;

use super::background::release_in_background;
use crate::engine::context::departure::depart;
use crate::engine::context::reaper::ReleaseStats;
use crate::engine::context::shutdown::ShutdownReason;
use crate::engine::hold::disconnect::disconnect_after_close;
use crate::engine::state::Engine;
use crate::model::lease::LossReason;
use futures_util::future::join;

/// What closing does with the holds that still have a guard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LiveHolds {
    /// Stop renewing them. Their guards can still release them.
    Keep,
    /// Mark them as lost and release them.
    Release,
}

/// Closes the client and waits up to the call timeout for its pending releases. Returns their
/// counts, and the number of holds that were left to their guards.
pub(crate) fn close(engine: &Engine, live: LiveHolds) -> BoxFuture<'_, (ReleaseStats, usize)> {
    Box::pin(async move {
        let shared = &engine.shared;
        let deadline = shared.close_deadline();
        // Keeps a concurrent `close` from disconnecting before the releases below are submitted.
        let submitting = engine.shared.reaper.in_flight();
        let is_first = shared
            .shutdown
            .trigger(ShutdownReason::CloseCalled, &shared.store);
        let mut holds = engine.watchdog.holds();
        if live == LiveHolds::Release {
            for hold in std::mem::take(&mut holds) {
                hold.mark_lost(LossReason::ClientClosed);
                hold.detach();
                release_in_background(engine, &hold);
            }
        }
        drop(submitting);
        for hold in &holds {
            engine.record.keep_for(hold);
            // A concurrent `close` must not hide a hold from the call that disconnects.
            if is_first {
                engine.watchdog.unwatch(hold);
            }
            // On the local store too, the hold now lasts for its TTL, even if the process exits.
            hold.spec.unregister();
        }
        let outstanding = holds.len();
        let _closing = is_first.then(|| disconnect_after_close(shared, holds));
        shared
            .clock
            .timeout_at(deadline, engine.shared.reaper.drained())
            .await;
        shared.reaper.exit.on_flushed(shared.clock.now());
        join(depart(shared, deadline), engine.record.withdraw(deadline)).await;
        (engine.shared.reaper.stats(), outstanding)
    })
}

/// Blocks for a bounded time until no background release is pending, and the client has left its rosters. The client's
/// runtime must have its own thread.
#[cfg(feature = "blocking")]
pub(crate) fn flush_before_exit(engine: &Engine, may_log: bool) {
    use std::sync::Arc;

    use crate::engine::context::exit::Awaited;
    use crate::model::Timestamp;

    let (shared, reaper) = (&engine.shared, &engine.shared.reaper);
    let stats = reaper.stats();
    if stats.pending + stats.other_writes > 0 {
        reaper.exit.wait_for(Awaited::All { may_log }, |exit| {
            let pending = Arc::clone(reaper);
            reaper.spawn(async move {
                pending.drained().await;
                let _ = exit.send(Ok(()));
            });
        });
    }
    if shared.store.grace().is_some_and(|it| it.is_active()) {
        reaper.exit.wait_for(Awaited::Departure, |exit| {
            let (shared, watchdog) = (Arc::clone(shared), Arc::clone(&engine.watchdog));
            reaper.spawn(async move {
                shared.reaper.drained().await;
                // Another thread may still be working under a hold.
                if watchdog.holds().is_empty() {
                    depart(&shared, Timestamp::NEVER).await;
                }
                let _ = exit.send(Ok(()));
            });
        });
    }
}
