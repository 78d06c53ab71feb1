//! The commands that publish and subscribe to release notifications.

use crate::model::Name;

/// The pub/sub mode of release notifications.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum PubSubMode {
    /// Messages are broadcast to every node.
    #[default]
    Global,
    /// Messages stay on the shard that owns the channel's slot.
    Sharded,
}

impl PubSubMode {
    /// Returns the mode for `channel`. A channel outside its lock's slot cannot be sharded.
    pub(crate) fn for_channel(self, channel: &str) -> Self {
        if Name::is_cross_slot(channel) {
            Self::Global
        } else {
            self
        }
    }

    /// Returns the command that scripts publish with.
    pub(crate) fn publish(self) -> &'static str {
        match self {
            Self::Global => "PUBLISH",
            Self::Sharded => "SPUBLISH",
        }
    }

    /// Returns the subscribe and unsubscribe commands.
    pub(crate) fn commands(self) -> [&'static str; 2] {
        match self {
            Self::Global => ["SUBSCRIBE", "UNSUBSCRIBE"],
            Self::Sharded => ["SSUBSCRIBE", "SUNSUBSCRIBE"],
        }
    }
}
