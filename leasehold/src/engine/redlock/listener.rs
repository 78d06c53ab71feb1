//! Turns a waiter's subscriptions and reads into the machine's events.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{self, BoxStream, FuturesUnordered, SelectAll, StreamExt};

use super::machine::Event;
use super::node::{Node, Nodes};
use crate::engine::wait::quorum_lock::Inbox;
use crate::engine::wait::slow_poll::Observation;
use crate::engine::wait::subscriptions::{Poller, Subscription};
use crate::model::Timestamp;

/// How long a holder that had to wait stays subscribed. Tools count it as a waiter meanwhile.
const SUBSCRIBED_WHILE_HOLDING: Duration = Duration::from_millis(750);
/// How long it stays subscribed for its next call, once a majority has confirmed its release.
const SUBSCRIBED_AFTER_RELEASE: Duration = Duration::from_millis(1);

/// Subscribes at every server, with one slow poll for all.
fn subscribe(nodes: &Nodes) -> Vec<Subscription> {
    let mut subscriptions = vec![];
    for node in &nodes.all {
        let name = &node.request.name;
        let channel = node.request.kind.channel(name, None);
        let subscription = node.engine.subscribe(name, channel, Poller::Itself);
        subscriptions.push(match subscriptions.first() {
            Some(first) => subscription.polling_with(first),
            None => subscription,
        });
    }
    subscriptions
}

/// Returns the subscriptions that consecutive calls share, unless this one polls.
pub(super) fn open_inbox(nodes: &Nodes) -> Option<Arc<Inbox>> {
    if nodes.all[0].request.polling.is_some() {
        return None;
    }
    let mut shared = nodes.lock.inbox.lock();
    let inbox = shared
        .upgrade()
        .unwrap_or_else(|| Arc::new(Inbox::new(subscribe(nodes))));
    *shared = Arc::downgrade(&inbox);
    Some(inbox)
}

pub(super) struct Listener<'a> {
    nodes: &'a Nodes,
    inbox: Option<Arc<Inbox>>,
    wakeups: SelectAll<BoxStream<'a, Event>>,
    reads: FuturesUnordered<BoxFuture<'a, Event>>,
    /// The holder has published nothing since the last read, so it may be another library's.
    has_read: Vec<bool>,
}

impl<'a> Listener<'a> {
    pub(super) fn new(nodes: &'a Nodes) -> Self {
        let inbox = open_inbox(nodes);
        let mut wakeups = SelectAll::new();
        let own_releases = stream::unfold(nodes.lock.released.subscribe(), async |mut released| {
            released.changed().await.ok()?;
            Some((Event::OwnRelease, released))
        });
        wakeups.push(own_releases.boxed());
        if inbox.is_some() {
            for (node, mut subscription) in nodes.all.iter().zip(subscribe(nodes)) {
                // Every wait begins with a read.
                subscription.mark_seen();
                wakeups.push(stream::unfold((&**node, subscription), next_wakeup).boxed());
            }
        }
        for node in &nodes.all {
            let closed = node.engine.shared.shutdown.triggered();
            wakeups.push(closed.map(|_| Event::PollDue).into_stream().boxed());
        }
        Self {
            nodes,
            inbox,
            wakeups,
            reads: FuturesUnordered::new(),
            has_read: vec![false; nodes.len()],
        }
    }

    /// Stays subscribed across a short hold. Otherwise the release could overtake the unsubscribe and
    /// count this client as a waiter, and the next call could miss releases while it subscribes.
    pub(super) fn on_acquired(&mut self) {
        let Some(inbox) = self.inbox.take() else {
            return;
        };
        let clock = self.nodes.clock;
        let deadline = clock.now().after(SUBSCRIBED_WHILE_HOLDING);
        let mut released = self.nodes.lock.released.subscribe();
        self.nodes.all[0].engine.shared.reaper.spawn(async move {
            clock.timeout_at(deadline, released.changed()).await;
            clock.sleep(SUBSCRIBED_AFTER_RELEASE).await;
            drop(inbox);
        });
    }

    pub(super) fn read(&mut self, server: usize, timeout: Duration) {
        let node = &self.nodes.all[server];
        let track = std::mem::replace(&mut self.has_read[server], true);
        let read = node.read(timeout, track);
        self.reads
            .push(read.map(move |found| Event::Read(server, found)).boxed());
    }

    pub(super) fn cancel_reads(&mut self) {
        self.reads.clear();
        self.has_read.fill(false);
    }

    pub(super) fn poll(&mut self, context: &mut Context<'_>, events: &mut Vec<Event>) {
        while let Poll::Ready(Some(event)) = self.reads.poll_next_unpin(context) {
            events.push(event);
        }
        while let Poll::Ready(Some(event)) = self.wakeups.poll_next_unpin(context) {
            events.push(event);
        }
        if let Some(inbox) = &self.inbox {
            for (server, subscription) in inbox.lock().iter_mut().enumerate() {
                events.extend((0..subscription.take_messages()).map(|_| Event::Notified(server)));
            }
        }
    }
}

impl Drop for Listener<'_> {
    fn drop(&mut self) {
        self.nodes
            .lock
            .rotation
            .lock()
            .on_wait_ended(self.nodes.clock.now());
    }
}

type Source<'a> = (&'a Node, Subscription);

async fn next_wakeup((node, mut subscription): Source<'_>) -> Option<(Event, Source<'_>)> {
    let wake = subscription
        .wait((Timestamp::NEVER, None), Observation::BUSY)
        .await;
    subscription.mark_seen();
    if let Some(cause) = wake.cause {
        let shared = &node.engine.shared;
        shared.counters.count_wakeup(cause);
        shared.telemetry.woken(&node.request.name, cause);
    }
    let event = if wake.is_slow_poll {
        Event::PollDue
    } else {
        Event::Changed
    };
    Some((event, (node, subscription)))
}
