//! Observing an election: read the leader again whenever it may have changed.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;

use tokio::sync::watch;

use crate::engine::context::repeats::warn_once;
use crate::engine::context::retry::Retry;
use crate::engine::state::Engine;
use crate::engine::wait::slow_poll::Observation;
use crate::engine::wait::subscriptions::{Poller, Subscription, TTL_RESOLUTION, Wake};
use crate::error::Result;
use crate::model::leader::Leader;
use crate::model::{Name, Timestamp};
use crate::op::election::{Keys, Read};
use crate::telemetry::WakeCause;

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

impl LastRead {
    fn observation(&self) -> Observation {
        let mut hasher = DefaultHasher::new();
        if let Some(Leader { value, term, hold }) = &self.leader {
            (value, term, hold).hash(&mut hasher);
        }
        Observation(hasher.finish())
    }
}

impl Observer {
    pub(crate) fn new(engine: Arc<Engine>, name: Name) -> Self {
        let releases = engine.subscribe(&name, name.mutex_channel(), Poller::Itself);
        let records = engine.subscribe(&name, name.leader_channel(), Poller::Group);
        Self {
            releases: releases.polling_with(&records),
            records,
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
                    self.records.share_poll(read.observation());
                }
                let previous = self.last.replace(read);
                if previous.is_none_or(|previous| previous.leader != leader) {
                    return Ok(leader);
                }
            }
        });
        shared.shutdown.watch().while_open(change).await
    }

    /// Reads the leader, and retries for as long as the store is unavailable.
    async fn read(&mut self) -> Result<LastRead> {
        let clock = self.engine.shared.clock;
        let mut retry = Retry::default();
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
                Err(error) if self.engine.shared.store.may_recover_from(&error) => {
                    let lock = self.name.as_str();
                    warn_once!(
                        self.engine.shared,
                        leader_read_failed,
                        "failed to read the leader; retrying",
                        lock,
                        error
                    );
                    retry.back_off(clock, Timestamp::NEVER, error)?.await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Sleeps until the leader may have changed since the `last` read. Returns `true` if the next
    /// read is the slow poll of the client's observers.
    async fn wait(&mut self, last: &LastRead) -> bool {
        let alarm = (last.expires_at, Some(WakeCause::Timer));
        let wake = tokio::select! {
            biased;
            wake = self.releases.wait(alarm, last.observation()) => wake,
            wake = self.records.wait(alarm, last.observation()) => wake,
            Ok(()) = self.reconnects.changed() => Wake::by(Some(WakeCause::Gap)),
        };
        if let Some(cause) = wake.cause {
            self.engine.shared.counters.count_wakeup(cause);
        }
        wake.is_slow_poll
    }
}
