//! The [`Operation`] trait, and the writer for script arguments.

use super::keyspace::Keyspace;
use super::reply::Raw;
use super::scripts::Script;
use crate::error::Result;
use crate::model::{Name, Now};

/// One atomic request to a store.
pub(crate) trait Operation: Clone + Send + Sync + 'static {
    /// The script that a server runs.
    const SCRIPT: Script;
    /// The parsed result.
    type Reply: Send + Sync + 'static;
    /// Whether the request may be retried when its reply is missing.
    const IDEMPOTENT: bool = true;

    /// Returns the script's `KEYS`, which are all in one hash slot.
    fn keys(&self) -> Vec<&str>;
    /// Writes the script's `ARGV`.
    fn args(&self, out: &mut Args<'_>);
    /// Parses the script's reply.
    fn parse(raw: Raw) -> Result<Self::Reply>;
    /// Writes a Redis command that covers the script's common case at a lower cost, if there is
    /// one. The reply `OK` must mean that the script would have had the same effect and replied
    /// nil. After any other reply, the store runs the script, which must therefore be idempotent.
    fn native_command(&self, _out: &mut Args<'_>) {}
    /// Returns `true` if this write must reach the configured replicas before success is reported.
    fn needs_replication(&self, _reply: &Self::Reply) -> bool {
        false
    }
    /// Returns `true` if the reply says that a hold is lost. Only a master is trusted with that.
    fn reports_loss(&self, _reply: &Self::Reply) -> bool {
        false
    }
    /// Applies the script's effect to an in-memory keyspace.
    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<Self::Reply>;
}

/// Writes the arguments of a script call in order.
pub(crate) struct Args<'a> {
    write: &'a mut dyn FnMut(&[u8]),
    publish: &'static str,
}

impl<'a> Args<'a> {
    /// Creates a writer for a store that publishes with the command `publish`.
    pub(crate) fn new(publish: &'static str, write: &'a mut dyn FnMut(&[u8])) -> Self {
        Self { write, publish }
    }

    /// Writes the publish command.
    pub(crate) fn publish(&mut self) -> &mut Self {
        self.text(self.publish)
    }

    /// Writes the publish command for `channel`. A script cannot `SPUBLISH` outside its own slot,
    /// so such a channel needs `PUBLISH`.
    pub(crate) fn publish_on(&mut self, channel: &str) -> &mut Self {
        if Name::is_cross_slot(channel) {
            self.text("PUBLISH")
        } else {
            self.publish()
        }
    }

    pub(crate) fn text(&mut self, value: impl AsRef<str>) -> &mut Self {
        self.bytes(value.as_ref().as_bytes())
    }

    pub(crate) fn bytes(&mut self, value: &[u8]) -> &mut Self {
        (self.write)(value);
        self
    }

    pub(crate) fn number(&mut self, value: u64) -> &mut Self {
        self.text(itoa::Buffer::new().format(value))
    }
}
