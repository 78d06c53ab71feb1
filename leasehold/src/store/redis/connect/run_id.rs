//! The ID that tells one server process from another, without a write.

use crate::store::redis::error;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::reply::info_fields;
use crate::store::redis::resp::{Value, cmd};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RunId {
    Known(String),
    Unknown,
    /// The server has denied `INFO`, and added an entry to its ACL log.
    Refused,
}

impl RunId {
    pub(crate) async fn read(handle: &Handle) -> Self {
        match handle
            .send(&cmd(&["INFO", "server"]))
            .await
            .unwrap_or_default()
        {
            Value::ServerError(rejection) if error::refuses_command(&rejection) => Self::Refused,
            info => info_fields(&info)
                .remove("run_id")
                .map_or(Self::Unknown, Self::Known),
        }
    }

    /// Returns `true` if `handle` reaches the process with this ID. Sends nothing unless the ID is known.
    pub(super) async fn is_reported_by(&self, handle: &Handle) -> bool {
        matches!(self, Self::Known(_)) && Self::read(handle).await == *self
    }
}
