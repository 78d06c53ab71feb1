//! Observing an election: read the leader again whenever it may have changed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::engine::state::Engine;
use crate::engine::wait::slow_poll::{PollEvent, PollMode, PollResult};
use crate::engine::wait::subscriptions::Subscription;
use crate::error::Result;
use crate::model::leader::Leader;
use crate::model::{Backoff, Name, Timestamp};
use crate::op::election::{Keys, Read};
use crate::telemetry::WakeCause;
use crate::telemetry::log;

/// Servers round a TTL down to milliseconds.
pub(crate) const TTL_RESOLUTION: Duration = Duration::from_millis(1);

/// Follows the leader of one election.
pub(crate) struct Observer {
    engine: Arc<Engine>,
    name: Name,
    /// Reports a resignation or a force-unlock.
    releases: Subscription,
    /// Reports a new leader or value. A channel of its own, so that it wakes no candidate.
    records: Subscription,
    reconnects: watch::Receiver<()>,
    /// `None` before the first read.
    last: Option<LastRead>,
}

#[derive(Clone)]
struct LastRead {
    leader: Option<Leader>,
    /// When the leader's lock expires unless it is renewed. Nothing is published then.
    expires_at: Timestamp,
}

impl Observer {
    pub(crate) fn new(engine: Arc<Engine>, name: Name) -> Self {
        let subscribe =
            |channel| Subscription::new(&engine.shared, &engine.subscriptions, &name, channel);
        Self {
            releases: subscribe(name.mutex_channel()),
            records: subscribe(name.leader_channel()),
            reconnects: engine.subscriptions.reconnects(),
            last: None,
            engine,
            name,
        }
    }

    /// Returns the leader: at once in the first call, and then when it differs from the last one.
    ///
    /// This is not cancel safe: a notification may be consumed without a read.
    pub(crate) async fn next(&mut self) -> Result<Option<Leader>> {
        let shared = Arc::clone(&self.engine.shared);
        let change = pin!(async {
            loop {
                let is_slow_poll = match self.last.clone() {
                    Some(last) => self.wait(&last).await,
                    None => false,
                };
                let read = self.read().await?;
                let leader = read.leader.clone();
                if is_slow_poll {
                    (self.records.slow_poll).share(PollResult::Leader(leader.clone()));
                }
                let previous = self.last.replace(read);
                if previous.is_none_or(|previous| previous.leader != leader) {
                    return Ok(leader);
                }
            }
        });
        shared.shutdown.while_open(change).await
    }

    /// Reads the leader, and retries for as long as the store is unavailable.
    async fn read(&mut self) -> Result<LastRead> {
        let (clock, mut failures) = (self.engine.shared.clock, 0_u32);
        loop {
            self.releases.mark_seen();
            self.records.mark_seen();
            self.reconnects.mark_unchanged();
            let sent_at = clock.now();
            match self.engine.execute(Read(Keys::new(&self.name))).await {
                // The caller stopped polling while the request was in flight.
                Ok(_) if clock.now().since(sent_at) > self.engine.shared.call_timeout => continue,
                Ok(current) => {
                    let remaining = current.as_ref().and_then(|current| current.remaining);
                    let expiry = |ttl| sent_at.after(ttl + TTL_RESOLUTION);
                    return Ok(LastRead {
                        leader: current.map(|current| current.leader),
                        expires_at: remaining.map_or(Timestamp::NEVER, expiry),
                    });
                }
                Err(error) if self.engine.may_recover_from(&error) => {
                    let lock = self.name.as_str();
                    log!(warn, "failed to read the leader; retrying", lock, error);
                }
                Err(error) => return Err(error),
            }
            let delay = Backoff::RETRY.delay(failures);
            failures = failures.saturating_add(1);
            clock.sleep_until(clock.now().after(delay)).await;
        }
    }

    /// Sleeps until the leader may have changed since the `last` read. Returns `true` if the next
    /// read is the slow poll of the client's observers.
    async fn wait(&mut self, last: &LastRead) -> bool {
        let shared = &self.engine.shared;
        let mode = if self.releases.was_active() && self.records.was_active() {
            PollMode::Subscribed
        } else {
            PollMode::Unsubscribed
        };
        let differs = |result: &PollResult| match result {
            PollResult::Leader(leader) => *leader != last.leader,
            PollResult::Available => false,
        };
        let slow_poll = self.records.slow_poll.clone().wait(shared, mode, differs);
        let (cause, is_slow_poll) = tokio::select! {
            biased;
            cause = next_event(&mut self.releases) => (cause, false),
            cause = next_event(&mut self.records) => (cause, false),
            Ok(()) = self.reconnects.changed() => (Some(WakeCause::Gap), false),
            () = shared.clock.sleep_until(last.expires_at) => (Some(WakeCause::Timer), false),
            event = slow_poll => (Some(WakeCause::Poll), event == PollEvent::Due),
        };
        if let Some(cause) = cause {
            shared.stats.count_wakeup(cause);
        }
        is_slow_poll
    }
}

/// Waits for a notification. Returns `None` when the subscription becomes active, because it has
/// missed whatever was published between the last read and then.
pub(crate) async fn next_event(subscription: &mut Subscription) -> Option<WakeCause> {
    if subscription.was_active() {
        return Some(subscription.notified().await);
    }
    subscription.active().await;
    None
}
