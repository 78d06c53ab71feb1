//! A key that the client writes to test a server, or to find out whether two connections share one.

use crate::model::ClientId;
use crate::store::redis::resp::{Commands, cmd};

/// The lifetime of the temporary key in seconds, in case the client cannot delete it.
const PROBE_KEY_TTL_SECS: &str = "60";

pub(crate) struct TemporaryKey(String);

impl TemporaryKey {
    /// Chooses a new name, optionally with a hash tag.
    pub(crate) fn new(tag: Option<&str>) -> Self {
        // The documented ACL allows this prefix, for client records.
        let tag = tag.map(|tag| format!("{{{tag}}}:")).unwrap_or_default();
        Self(format!("leasehold:client:{tag}{}", ClientId::random()))
    }

    pub(crate) fn create(&self) -> Commands {
        cmd(&["SET", &self.0, "1", "NX", "EX", PROBE_KEY_TTL_SECS])
    }

    pub(crate) fn delete(&self) -> Commands {
        cmd(&["DEL", &self.0])
    }

    pub(crate) fn exists(&self) -> Commands {
        cmd(&["EXISTS", &self.0])
    }
}
