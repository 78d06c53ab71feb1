//! Checks what a server publishes. The stores may differ here, because a shortcut can publish more
//! or less than the scripts that it replaces.

use futures_util::StreamExt;
use leasehold::testing::{Call, RwCall};
use leasehold_test::Server;
use leasehold_test::server::query;
use redis::aio::{MultiplexedConnection, PubSub};

use crate::inputs::tagged;

/// The channel of the message that follows those of a step.
const END: &str = "end";

pub(super) struct Notifications {
    subscriber: PubSub,
    publisher: MultiplexedConnection,
    names: Vec<String>,
}

impl Notifications {
    pub(super) async fn new(server: &Server, names: Vec<String>) -> Self {
        let client = redis::Client::open(server.url()).unwrap();
        let mut subscriber = client.get_async_pubsub().await.unwrap();
        subscriber.psubscribe("*").await.unwrap();
        Self {
            subscriber,
            publisher: server.connection().await,
            names,
        }
    }

    /// Checks that the messages since the last call are on channels of the names, and that each of
    /// `required` has one.
    pub(super) async fn check(&mut self, required: &[String]) -> Result<(), String> {
        query::<u64>(&mut self.publisher, &["PUBLISH", END, ""]).await;
        let (mut messages, mut channels) = (self.subscriber.on_message(), vec![]);
        loop {
            match messages.next().await.unwrap().get_channel_name() {
                END => break,
                channel => channels.push(channel.to_owned()),
            }
        }
        let is_known = |channel: &&String| self.names.iter().any(|name| belongs_to(channel, name));
        if let Some(channel) = channels.iter().find(|channel| !is_known(channel)) {
            return Err(format!("{channel:?} is not a channel of any name"));
        }
        match required.iter().find(|channel| !channels.contains(channel)) {
            Some(channel) => Err(format!("no message on {channel:?}, only on {channels:?}")),
            None => Ok(()),
        }
    }
}

fn belongs_to(channel: &str, name: &str) -> bool {
    let prefixes = [
        "redisson_lock__channel",
        "leasehold_plain",
        "redisson_rwlock",
        "redisson_sc",
    ];
    // The channels of fair waiters and of leader records extend that of the mutex.
    let has_prefix = |prefix| channel.starts_with(&format!("{prefix}:{}", tagged(name)));
    prefixes.into_iter().any(has_prefix)
        || channel == format!("redisson_countdownlatch__channel__{{{name}}}")
}

/// Returns the name and the channel of a release that may take a shortcut.
pub(super) fn channel_of(call: &Call) -> Option<(&String, String)> {
    let (name, prefix) = match call {
        Call::Release { name, .. } => (name, "redisson_lock__channel"),
        Call::PlainRelease { name, .. } => (name, "leasehold_plain"),
        Call::Rw(RwCall::Release { name, .. }) => (name, "redisson_rwlock"),
        _ => return None,
    };
    Some((name, format!("{prefix}:{}", tagged(name))))
}
