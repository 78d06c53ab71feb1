//! The events that a store reports without a request.

use std::sync::Arc;

use super::Holder;

/// A notification, or a change in the state of a subscription or connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event<'a> {
    /// The subscription is active: every later notification on the channel will be delivered.
    Subscribed(&'a str),
    /// A client published a notification on the channel.
    Message(&'a str),
    /// The subscription is down. Notifications may be lost until the next `Subscribed`.
    Interrupted(&'a str),
    /// A notification may have been lost, but the subscription is still active.
    Lagged(&'a str),
    /// The store has a new connection. The server may have restarted or failed over, and lost data.
    Reconnected,
    /// A [tracked](super::RequestOptions::track) key may have changed, and is no longer tracked.
    Invalidated(&'a str),
    /// The same for every key.
    InvalidatedAll,
}

/// Receives a store's events. The store calls it from its own tasks, so it must not block.
pub(crate) trait EventHandler: Send + Sync + 'static {
    fn on_event(&self, event: Event<'_>);

    /// Returns the client's holds, for as long as it can have any.
    fn holder(&self) -> Option<Arc<dyn Holder>> {
        None
    }
}
