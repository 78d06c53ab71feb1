//! What a recovery file contains.

use std::borrow::Cow;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The contents of a file whose holder has died.
pub(crate) struct AbandonedFile {
    pub(crate) delay: Duration,
    pub(crate) holds: Vec<ListedHold<'static>>,
}

/// What another client needs to release a hold. The field names are part of the file's format.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct ListedHold<'a> {
    pub(crate) kind: Cow<'a, str>,
    /// The lock's name, including the prefix.
    pub(crate) name: Cow<'a, str>,
    pub(crate) hold: Cow<'a, str>,
    pub(crate) ttl_ms: u64,
    /// Whether the store may have a writer's intent under this hold ID.
    pub(crate) intent: bool,
}
