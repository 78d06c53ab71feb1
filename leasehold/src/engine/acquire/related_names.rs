//! Reports a name that shares a key with another name.
//!
//! A program may have such a name for each entity, so each form is reported once while in use.

use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::AcquireRequest;
use crate::engine::state::Engine;
use crate::error::Error;
use crate::model::{Name, SideKey};
use crate::telemetry::config_warning;

/// Warns if the name is `{x}`, and so has the same `record` as `x`.
pub(crate) fn warn_of_alias(engine: &Engine, name: &Name, record: &str) {
    if let Some(alias) = name.without_braces()
        && engine.shared.repeats.is_first(("alias", record))
    {
        config_warning(&describe_aliases(name, alias, record));
    }
}

/// Returns the error for a `name` whose `alias` is using their shared `record`.
pub(in crate::engine) fn alias_in_use(name: &Name, alias: &Name, record: &str) -> Error {
    Error::config(describe_aliases(name, alias.as_str(), record))
}

fn describe_aliases(name: &Name, alias: &str, record: &str) -> String {
    format!(
        "the names {name:?} and {alias:?} are different locks, but share their {record}; use only one of them"
    )
}

/// Warns if the lock of `request` shares a key with its alias.
pub(crate) fn warn_of_shared_key(engine: &Engine, request: &AcquireRequest) {
    let record = match request.kind {
        Kind::Fair => "queue",
        Kind::Read | Kind::Write => "records of readers and waiting writers",
        Kind::Permits(_) => "acquired permits",
        Kind::Mutex | Kind::Plain if request.settings.fenced => "fencing token counter",
        Kind::Mutex | Kind::Plain | Kind::Semaphore(_) | Kind::Latch => return,
    };
    warn_of_alias(engine, &request.name, record);
}

/// Warns if `name` is also a key that another name derives.
pub(crate) fn warn_of_side_key(engine: &Engine, name: &Name) {
    if let Some(side_key) = SideKey::reserved(name)
        && engine.shared.repeats.is_first(("side_key", side_key.role))
    {
        config_warning(&format!(
            "the name {name:?} collides with {side_key}; use only one of them"
        ));
    }
}
