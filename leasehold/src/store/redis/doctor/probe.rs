//! What one server says of itself.

use std::collections::BTreeMap;
use std::time::Duration;

use redis::Value;

use super::acl::{Access, Trial};
use super::talk::{Talk, command};
use crate::error::Result;
use crate::store::Clock;
use crate::store::clock::time_of_day;
use crate::store::redis::dial::{Address, Endpoint};
use crate::store::redis::reply::{lines, pairs, text};

/// The settings that are asked for.
const SETTINGS: [&str; 5] = [
    "maxmemory-policy",
    "maxmemory",
    "appendfsync",
    "save",
    "min-replicas-to-write",
];
/// How often the clock is asked for. The quickest answer tells most.
const LOOKS: u32 = 5;

/// One server, as it was found. What it did not say is missing.
pub(super) struct Visit {
    pub(super) server: Endpoint,
    info: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
    pub(super) role: Role,
    pub(super) clock: Option<Ahead>,
    pub(super) access: Access,
    pub(super) trial: Trial,
    /// The questions that the user may not ask.
    pub(super) unseen: Vec<&'static str>,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// With the addresses of its replicas.
    Master(Vec<Address>),
    /// Of this master.
    Replica(Option<Address>),
}

/// How far the clock of a server is ahead of this machine's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ahead {
    /// Below 0 if it is behind.
    pub(super) millis: i64,
    /// By how much that may be wrong.
    pub(super) error: i64,
}

impl Visit {
    /// Asks everything. Writes nothing but one key of a name of its own, which it deletes.
    pub(super) async fn pay(server: Endpoint, trial: Trial, limit: Duration) -> Result<Self> {
        let mut talk = Talk::begin(&server, limit).await?;
        let mut questions = redis::pipe();
        questions.cmd("INFO").cmd("ROLE");
        for setting in SETTINGS {
            questions.cmd("CONFIG").arg("GET").arg(setting);
        }
        let answers = talk.send_pipeline(&questions).await?;
        let refused = |at: usize| matches!(answers.get(at), None | Some(Value::ServerError(_)));
        let mut unseen = vec![];
        unseen.extend(refused(0).then_some("INFO"));
        unseen.extend(refused(2).then_some("CONFIG GET"));
        let clock = clock(&mut talk).await?;
        unseen.extend(clock.is_none().then_some("TIME"));
        let info = answers.first().map(lines).unwrap_or_default();
        Ok(Self {
            role: role(answers.get(1), &info),
            info,
            settings: answers.iter().skip(2).flat_map(pairs).collect(),
            clock,
            access: Access::try_all(&mut talk, &trial).await?,
            trial,
            unseen,
            server,
        })
    }

    pub(super) fn is_master(&self) -> bool {
        matches!(self.role, Role::Master(_))
    }

    /// A line of `INFO`.
    pub(super) fn info(&self, name: &str) -> Option<&str> {
        self.info.get(name).map(String::as_str)
    }

    /// The same as a number.
    pub(super) fn count(&self, name: &str) -> Option<u64> {
        self.info(name)?.parse().ok()
    }

    pub(super) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// What it is, for people.
    pub(super) fn what(&self) -> String {
        let role = match self.role {
            Role::Master(_) => "master",
            Role::Replica(_) => "replica",
        };
        let software = match (self.info("valkey_version"), self.info("redis_version")) {
            (Some(version), _) => format!(", Valkey {version}"),
            (None, Some(version)) => format!(", Redis {version}"),
            (None, None) => String::new(),
        };
        format!("{role}{software}")
    }
}

/// What a server is, by `ROLE`, or by `INFO` where the user may not ask for that.
fn role(answer: Option<&Value>, info: &BTreeMap<String, String>) -> Role {
    let port = |value: &Value| match value {
        Value::Int(port) => u16::try_from(*port).ok(),
        other => text(other).parse().ok(),
    };
    let address = |host: &Value, at: &Value| {
        let (host, port) = (text(host), port(at)?);
        Some(Address { host, port })
    };
    let Some(Value::Array(items)) = answer else {
        let is_replica = info.get("role").is_some_and(|role| role == "slave");
        return match is_replica {
            true => Role::Replica(None),
            false => Role::Master(vec![]),
        };
    };
    match items.as_slice() {
        [_, _, Value::Array(replicas)] => {
            let replicas = replicas.iter().filter_map(|replica| match replica {
                Value::Array(place) => address(place.first()?, place.get(1)?),
                _ => None,
            });
            Role::Master(replicas.collect())
        }
        [_, host, at, ..] => Role::Replica(address(host, at)),
        _ => Role::Master(vec![]),
    }
}

/// Compares the server's clock with this machine's; none if the user may not ask for it.
async fn clock(talk: &mut Talk) -> Result<Option<Ahead>> {
    let mut best: Option<Ahead> = None;
    for _ in 0..LOOKS {
        let (begun, before) = (Clock::Boot.now(), time_of_day());
        let answer = talk.ask(&command("TIME", "")).await?;
        let round = Clock::Boot.now().since(begun);
        let Value::Array(parts) = &answer else {
            return Ok(None);
        };
        let part = |at: usize| parts.get(at).and_then(|part| text(part).parse().ok());
        let (Some(seconds), Some(micros)) = (part(0), part(1)) else {
            return Ok(None);
        };
        let theirs = Duration::from_secs(seconds) + Duration::from_micros(micros);
        // It was read somewhere on the way, most likely in the middle.
        let ours = before + round / 2;
        let found = Ahead {
            millis: millis(theirs) - millis(ours),
            error: millis(round / 2) + 1,
        };
        if best.is_none_or(|best| found.error < best.error) {
            best = Some(found);
        }
    }
    Ok(best)
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_says_what_it_is_and_who_belongs_to_it() {
        let word = |word: &str| Value::BulkString(word.into());
        let place = Value::Array(vec![word("10.0.0.2"), word("7"), word("99")]);
        let replicas = Value::Array(vec![place]);
        let at = |host: &str| Address {
            host: host.to_owned(),
            port: 7,
        };
        let none = BTreeMap::new();
        let master = Value::Array(vec![word("master"), Value::Int(99), replicas]);
        assert_eq!(
            role(Some(&master), &none),
            Role::Master(vec![at("10.0.0.2")])
        );
        let of = [word("slave"), word("::1"), Value::Int(7), word("connected")];
        let replica = Value::Array(of.into());
        assert_eq!(role(Some(&replica), &none), Role::Replica(Some(at("::1"))));
        let info = lines(&word("# Replication\r\nrole:slave\r\n"));
        assert_eq!(role(None, &info), Role::Replica(None));
    }
}
