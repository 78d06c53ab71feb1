//! Tells a client's own waiters about its release, and learns from the reply who else is waiting.

use crate::engine::base::kind::Kind;
use crate::engine::base::shared::Shared;
use crate::engine::state::Engine;
use crate::engine::wait::subscriptions::OwnRelease;
use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::op::reply::Released;
use crate::op::semaphore;

/// Accompanies the release of a granted lock, from before its first request until the reply.
#[derive(Debug)]
pub(super) struct HandOff {
    sent_at: Timestamp,
    /// Exists if local waiters are subscribed to the lock's channel.
    own_release: Option<OwnRelease>,
    wakes_local_waiters: bool,
}

impl HandOff {
    /// Returns `None` for a kind whose waiters do not queue locally, and so have no advantage.
    pub(super) fn begin(
        engine: &Engine,
        kind: Kind,
        name: &Name,
        sent_at: Timestamp,
    ) -> Option<Self> {
        let shared = &engine.shared;
        kind.queues_locally().then(|| {
            let has_turn = shared.turns.on_release(name, sent_at);
            let channel = || kind.channel(name, None);
            Self {
                sent_at,
                own_release: engine.subscriptions.expect_own_release(channel, sent_at),
                wakes_local_waiters: has_turn && shared.store.preserves_order(),
            }
        })
    }

    /// Returns `true` if other clients need no notification, provided that a local waiter acquires.
    pub(super) fn may_be_silent(&self) -> bool {
        self.wakes_local_waiters && (self.own_release.as_ref()).is_some_and(|own| own.may_be_silent)
    }

    /// Wakes the local waiters, so that the next acquire shares the release's round trip.
    pub(super) fn on_submitted(&self) {
        if let Some(release) = self
            .own_release
            .as_ref()
            .filter(|_| self.wakes_local_waiters)
        {
            release.wake_waiters();
        }
    }

    pub(super) fn on_reply(self, shared: &Shared, name: &Name, reply: Released) {
        if reply == Released::HandedOff {
            return self
                .own_release
                .into_iter()
                .for_each(OwnRelease::confirm_silent);
        }
        let subscribers = reply.subscribers();
        let other_clients = subscribers.saturating_sub(self.own_release.is_some().into());
        (shared.turns).on_notified(name, other_clients, self.sent_at, || shared.clock.now());
        if let Some(release) = self.own_release.filter(|_| subscribers > 0) {
            release.confirm_published();
        }
    }
}

/// Adds permits without a lease to a semaphore. Returns `false` if it does not exist.
pub(crate) async fn add_permits(engine: &Engine, op: semaphore::Add) -> Result<bool> {
    let name = op.name.clone();
    let hand_off = HandOff::begin(engine, Kind::Semaphore(1), &name, engine.shared.clock.now());
    let reply = engine.execute_detached(op).await?;
    if let Some(hand_off) = hand_off {
        hand_off.on_reply(&engine.shared, &name, reply);
    }
    Ok(reply != Released::Gone)
}
