//! The key in which a master records its era, and the script that reads it.

use std::sync::LazyLock;
use std::time::Duration;

use crate::error::{Error, Refusal};
use crate::model::grace::direct_scope;
use crate::store::redis::error::{self, ErrorClass};
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, ServerError, Value};
use crate::store::redis::script::{self, ScriptMode, Source};
use crate::store::redis::slots::{SLOTS, hash_tag, slot_of, stable_slots};

const SCRIPT: &str = include_str!("era.lua");
static HASH: LazyLock<String> = LazyLock::new(|| script::hash(SCRIPT));

pub(super) fn source() -> Source<'static> {
    Source {
        text: SCRIPT,
        hash: &HASH,
    }
}

/// Returns the form of the key `untagged` that the node with this reply to `CLUSTER NODES` serves, in a slot that is not migrating.
///
/// The tags have a fixed order, so that all clients choose the same one.
pub(crate) fn key_in_cluster(untagged: String, nodes: &str) -> Option<String> {
    let slots = stable_slots(nodes);
    if hash_tag(&untagged) != untagged {
        // All of the client's locks are in the slot of its prefix.
        return slots.contains(&slot_of(&untagged)).then_some(untagged);
    }
    if slots.is_empty() {
        return None;
    }
    // Several tags hash to the same slot, so the search needs more tags than there are slots. Every
    // slot has at least one of the numbers below `SLOTS * 7`.
    let mut keys = (0..u32::from(SLOTS) * 7).map(|tag| format!("{untagged}{{{tag}}}"));
    keys.find(|key| slots.contains(&slot_of(key)))
}

/// Returns commands that run the script on the marker `key` in both ways, but start no era.
pub(crate) fn trial(key: &str) -> Commands {
    let mut commands = source().load();
    for scripts in [ScriptMode::Hash, ScriptMode::Text] {
        let args = QueryArgs {
            epoch: 0,
            may_start: false,
            scripts,
        };
        commands.append(&args.encode(Some(key), Scope::Direct { replicas: 0 }));
    }
    commands
}

/// The clients that share the start of an era.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// Those that wait for this many replicas, and have no sentinels.
    Direct {
        replicas: u32,
    },
    Sentinel {
        service: &'a str,
    },
}

/// The arguments of a query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct QueryArgs {
    /// It is 0 without sentinels.
    pub(super) epoch: u64,
    pub(super) may_start: bool,
    pub(super) scripts: ScriptMode,
}

impl QueryArgs {
    pub(super) fn encode(self, key: Option<&str>, scope: Scope<'_>) -> Commands {
        let epoch = self.epoch.to_string();
        let scope = match scope {
            Scope::Direct { replicas } => direct_scope(replicas),
            Scope::Sentinel { service } => format!("sentinel:{service}:{epoch}"),
        };
        let mut call = Commands::default();
        source().call(self.scripts, key.as_slice(), &mut call);
        let may_start = if self.may_start { "1" } else { "0" };
        call.args(&[scope.as_str(), may_start, &epoch]);
        call
    }
}

/// The script's reply.
pub(super) struct Reply<'a> {
    /// The epoch of the [`QueryArgs`].
    pub(super) epoch: u64,
    pub(super) replication_id: &'a [u8],
    /// `None` without a marker, or if the era has not started.
    pub(super) era: Option<Era>,
    /// The number of replicas that are online, if the era cannot start with so few.
    pub(super) too_few_replicas: Option<i64>,
}

#[derive(Clone, Copy)]
pub(super) struct Era {
    /// In milliseconds on the server's clock.
    pub(super) start: i64,
    pub(super) age: Duration,
    pub(super) cause: &'static str,
}

impl<'a> Reply<'a> {
    pub(super) fn parse(reply: &'a Value) -> Option<Self> {
        let Value::Array(items) = reply else {
            return None;
        };
        let [Value::Int(epoch), Value::Bytes(replication_id), era @ ..] = &items[..] else {
            return None;
        };
        let too_few_replicas = match era {
            [Value::Int(online)] => Some(*online),
            _ => None,
        };
        let era = match era {
            [] | [Value::Int(_)] => None,
            [Value::Int(start), Value::Int(age), cause] => Some(Era {
                start: *start,
                age: Duration::from_millis(u64::try_from(*age).ok()?),
                cause: describe_cause(cause),
            }),
            _ => return None,
        };
        Some(Self {
            epoch: u64::try_from(*epoch).ok()?,
            replication_id,
            era,
            too_few_replicas,
        })
    }
}

fn describe_cause(code: &Value) -> &'static str {
    match string(code).as_str() {
        "missing" => "first use, or the server has lost its data",
        "replid" => "a restart or failover, or a new replication ID",
        "scope" => "a new Sentinel epoch, or first use with this kind of URL or number of replicas",
        "clock" => "the server's clock was set back",
        _ => "an unknown cause",
    }
}

/// Classifies the rejection of a command for the marker `key`, and names what the setting needs.
pub(super) fn refused(rejection: &ServerError, server: &str, key: &str) -> ErrorClass {
    let mut class = error::classify(rejection, key);
    let problem = format!(
        "`failover_grace` cannot use its marker {key:?} on {server} ({})",
        error::server_message(rejection)
    );
    class.error = match class.error {
        // The marker's slot has moved.
        _ if class.redirect.is_some() => Error::unavailable(problem),
        Error::Refused(Refusal::Permission(_)) => Error::Refused(Refusal::Permission(format!(
            "{problem}; allow that key, and the commands INFO, TIME, HGET, HLEN, HSET, HDEL and DEL"
        ))),
        Error::Protocol(_) | Error::Refused(Refusal::ScriptsDisabled(_)) => Error::invalid(
            &["failover_grace"],
            format!(
                "{problem}; scripts must be able to call INFO and TIME, the server needs a \
                 replication ID that changes at each restart, and the key must have no other use"
            ),
        ),
        other => other,
    };
    class
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(claims: &str) -> String {
        format!(
            "1 a:1@2 master - 0 0 1 connected 1\n2 b:1@2 myself,master - 0 0 2 connected {claims}"
        )
    }

    #[test]
    fn the_marker_of_a_node_has_the_first_tag_whose_slot_it_keeps() {
        let key = |claims: &str| key_in_cluster("app:leasehold:era".to_owned(), &nodes(claims));
        assert_eq!(key("0-16383").unwrap(), "app:leasehold:era{0}");
        let migrating = format!("0-16383 [{}->-1]", slot_of("0"));
        assert_eq!(key(&migrating).unwrap(), "app:leasehold:era{1}");
        assert_eq!(key("[5-<-1]"), None);
    }

    #[test]
    fn every_slot_has_a_marker() {
        let tags = (0..u32::from(SLOTS) * 7).map(|tag| slot_of(&tag.to_string()));
        let slots: std::collections::BTreeSet<_> = tags.collect();
        assert_eq!(slots.len(), usize::from(SLOTS));
    }

    #[test]
    fn the_tag_of_a_prefix_applies_to_its_marker() {
        let key = |claims: &str| key_in_cluster("{app}:leasehold:era".to_owned(), &nodes(claims));
        assert_eq!(key("0-16383").unwrap(), "{app}:leasehold:era");
        assert_eq!(key(&format!("0-16383 [{}->-1]", slot_of("app"))), None);
    }
}
