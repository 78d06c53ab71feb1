//! A key that the client writes to test a server, or to find out whether two connections share one.

use crate::model::ClientId;
use crate::store::redis::resp::{Commands, cmd};

/// The lifetime of the temporary key in seconds, in case the client cannot delete it.
const PROBE_KEY_TTL_SECS: &str = "60";

/// Returns the commands that create and delete a new key, optionally with a hash tag.
pub(crate) fn temporary_key(tag: Option<&str>) -> (Commands, Commands) {
    // The documented ACL allows this prefix, for client records.
    let tag = tag.map(|tag| format!("{{{tag}}}:")).unwrap_or_default();
    let key = format!("leasehold:client:{tag}{}", ClientId::random());
    let create = cmd(&["SET", &key, "1", "NX", "EX", PROBE_KEY_TTL_SECS]);
    (create, cmd(&["DEL", &key]))
}
