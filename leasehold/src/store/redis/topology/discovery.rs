//! A [`Topology`] that may still be connecting.
//!
//! A sentinel or a seed node must reply before the masters are known. A lazy client waits for that
//! in a task.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::router::Topology;
use crate::error::{Error, Result};
use crate::store::redis::connect::backoff::{IdleBackoff, ReconnectBackoff};
use crate::store::redis::connect::settings::Settings;
use crate::store::url::StoreUrl;
use crate::store::{Clock, Event, EventHandler, RequestOptions};
use crate::sync::Mutex;
use crate::telemetry::ConnectionKind;

/// Dropping it closes all connections, once their pending responses are dropped too.
pub(crate) struct Discovery {
    state: Arc<State>,
    /// The result of the latest attempt, if that is recent. Closed when the task ends.
    attempts: watch::Receiver<Option<Result<()>>>,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct State {
    topology: OnceLock<Arc<Topology>>,
    /// The channels to subscribe to once the topology is known.
    channels: Mutex<HashSet<String>>,
    /// Notified when a request waits for the topology.
    needed: Arc<Notify>,
}

impl Discovery {
    pub(crate) fn ready(topology: Topology) -> Self {
        let state = State::default();
        state.complete(topology);
        Self {
            state: Arc::new(state),
            attempts: watch::channel(Some(Ok(()))).1,
            _task: JoinSet::new(),
        }
    }

    /// Connects in a task, retrying until it succeeds.
    pub(crate) fn start(url: StoreUrl, settings: Settings, events: Arc<dyn EventHandler>) -> Self {
        let (state, (sender, attempts)) = (Arc::<State>::default(), watch::channel(None));
        let (task_state, mut task) = (Arc::clone(&state), JoinSet::new());
        let discover = async move {
            let mut backoff = ReconnectBackoff::default();
            let mut idle = IdleBackoff::new(&task_state.needed);
            let mut has_failed = false;
            let topology = loop {
                match Topology::connect(&url, &settings, Arc::clone(&events)).await {
                    Ok(topology) => break topology,
                    Err(error) => {
                        sender.send_replace(Some(Err(error.clone())));
                        if !std::mem::replace(&mut has_failed, true) {
                            ConnectionKind::Commands.unreachable(&url.target.addresses(), &error);
                        }
                    }
                }
                backoff.sleep().await;
                let has_waiting_requests = sender.receiver_count() > 1;
                let discard_result = || sender.send_modify(|result| *result = None);
                idle.sleep(has_waiting_requests, discard_result).await;
            };
            if !settings.lazy {
                // A lazy node reports its first connection itself.
                events.on_event(Event::Reconnected);
            }
            task_state.complete(topology);
            sender.send_replace(Some(Ok(())));
        };
        task.spawn(discover.boxed());
        Self {
            state,
            attempts,
            _task: task,
        }
    }

    pub(crate) fn get(&self) -> Option<&Arc<Topology>> {
        self.state.topology.get()
    }

    /// Returns `true` if the latest attempt has failed.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(*self.attempts.borrow(), Some(Err(_)))
    }

    /// Waits for the topology until the request's deadline, unless discovery fails permanently.
    pub(crate) fn wait(
        &self,
        options: &RequestOptions,
    ) -> impl Future<Output = Result<Arc<Topology>>> + use<> {
        let (state, mut attempts) = (Arc::clone(&self.state), self.attempts.clone());
        let (deadline, fail_fast) = (options.deadline, options.fail_fast);
        async move {
            if let Some(topology) = state.topology.get() {
                return Ok(Arc::clone(topology));
            }
            state.needed.notify_one();
            let is_final = |attempt: &Option<Result<()>>| match attempt {
                Some(Err(error)) => fail_fast || !error.is_retryable(),
                other => other.is_some(),
            };
            let decided = async { attempts.wait_for(is_final).await.is_ok() };
            let is_running = Clock::Boot.timeout_at(deadline, decided).await != Some(false);
            if let Some(topology) = state.topology.get() {
                return Ok(Arc::clone(topology));
            }
            Err(match &*attempts.borrow() {
                _ if !is_running => Error::Closed("the runtime that created it has shut down"),
                Some(Err(error)) => error.clone(),
                _ => Error::unavailable("not connected to the server yet"),
            })
        }
    }

    pub(crate) fn subscribe(&self, channel: &str) {
        let mut channels = self.state.channels.lock();
        match self.get() {
            Some(topology) => topology.subscribe(channel),
            None => drop(channels.insert(channel.to_owned())),
        }
    }

    pub(crate) fn unsubscribe(&self, channel: &str) {
        let mut channels = self.state.channels.lock();
        match self.get() {
            Some(topology) => topology.unsubscribe(channel),
            None => drop(channels.remove(channel)),
        }
    }
}

impl State {
    fn complete(&self, topology: Topology) {
        let mut channels = self.channels.lock();
        let topology = self.topology.get_or_init(|| Arc::new(topology));
        for channel in channels.drain() {
            topology.subscribe(&channel);
        }
    }
}
