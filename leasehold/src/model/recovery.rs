//! What a recovery file contains.

use std::borrow::Cow;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The contents of a file whose holder has died.
pub(crate) struct AbandonedFile {
    /// How long the holder has been dead at least.
    pub(crate) age: Duration,
    pub(crate) delay: Duration,
    pub(crate) holds: Vec<ListedHold<'static>>,
}

impl AbandonedFile {
    pub(crate) fn remaining_delay(&self) -> Duration {
        self.delay.saturating_sub(self.age)
    }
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
