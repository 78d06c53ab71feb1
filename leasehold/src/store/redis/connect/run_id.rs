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
            info => Self::parse(&info),
        }
    }

    /// Extracts the ID from the reply to `INFO server`. An empty one would make all such servers equal.
    pub(super) fn parse(info: &Value) -> Self {
        let id = info_fields(info).remove("run_id");
        id.filter(|id| !id.is_empty())
            .map_or(Self::Unknown, Self::Known)
    }

    pub(crate) fn known(&self) -> Option<&str> {
        match self {
            Self::Known(id) => Some(id),
            Self::Unknown | Self::Refused => None,
        }
    }

    /// Returns `true` if `handle` reaches the process with this ID. Sends nothing unless the ID is known.
    pub(super) async fn is_reported_by(&self, handle: &Handle) -> bool {
        matches!(self, Self::Known(_)) && Self::read(handle).await == *self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_id_identifies_no_server() {
        let parse = |info: &'static str| RunId::parse(&Value::Bytes(info.into()));
        assert_eq!(parse("run_id:a1\r\n").known(), Some("a1"));
        assert_eq!(parse("run_id:\r\n"), RunId::Unknown);
        assert_eq!(parse("tcp_port:6379\r\n"), RunId::Unknown);
    }
}
