//! Collects a server's role, configuration, statistics and clock offset.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use crate::error::{Error, Result};
use crate::store::Clock;
use crate::store::clock::unix_time;
use crate::store::redis::address::Address;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::identity::is_envoy;
use crate::store::redis::connect::probe::ProbeConnection;
use crate::store::redis::error;
use crate::store::redis::reply::{info_fields, is_online, links, pair_list, replica_field, string};
use crate::store::redis::resp::{Commands, Value, cmd};

/// The parameters to read with `CONFIG GET`.
const SETTINGS: [&str; 12] = [
    "maxmemory-policy",
    "maxmemory",
    "appendonly",
    "appendfsync",
    "save",
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "repl-backlog-ttl",
    "cluster-allow-replica-migration",
    "cluster-migration-barrier",
    "cluster-node-timeout",
    // Only KeyDB has this one.
    "active-replica",
];
/// The `INFO` field with the version of each product. Most also report a `redis_version`.
const PRODUCTS: [(&str, &str); 6] = [
    ("dragonfly_version", "Dragonfly"),
    ("garnet_version", "Garnet"),
    ("kvrocks_version", "Kvrocks"),
    ("upstash_version", "Upstash"),
    ("valkey_version", "Valkey"),
    ("redis_version", "Redis"),
];
/// How many times `TIME` is sent. The fastest round trip gives the best estimate.
const CLOCK_SAMPLES: u32 = 5;

/// What one server reported. Values that it withheld are absent.
pub(super) struct ServerInfo {
    pub(super) server: Endpoint,
    info: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
    pub(super) role: Role,
    pub(super) clock: Option<ClockOffset>,
    /// The replies come from Envoy, which merges or invents some of them.
    pub(super) is_envoy: bool,
    pub(super) rejected_commands: Vec<&'static str>,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// A master, with the addresses of its replicas if known.
    Master(Option<Vec<Address>>),
    /// A replica, with the address of its master if known.
    Replica(Option<Address>),
    /// A KeyDB server that replicates other servers and also accepts writes.
    ActiveReplica,
    /// The server reports no role, or that of a sentinel.
    Unknown,
}

/// How far a server's clock is ahead of the local clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockOffset {
    /// Negative if the server is behind.
    pub(super) millis: i64,
    /// The measurement error in milliseconds.
    pub(super) error: i64,
}

impl ServerInfo {
    /// Queries the server with read-only commands.
    pub(super) async fn collect(connection: &ProbeConnection, server: Endpoint) -> Result<Self> {
        let mut pipeline = Commands::default();
        // An Active-Active database of Redis Enterprise has this additional section.
        pipeline.cmd(&["INFO"]).cmd(&["INFO", "crdt"]);
        pipeline.cmd(&["ROLE"]).cmd(&["TIME"]);
        for setting in SETTINGS {
            pipeline.cmd(&["CONFIG", "GET", setting]);
        }
        let replies = connection.send_pipeline(&pipeline).await?;
        let sections = replies.iter().take(2);
        let mut info = BTreeMap::new();
        info.extend(sections.flat_map(info_fields));
        let settings = parse_settings(replies.iter().skip(4));
        let mut rejected_commands = vec![];
        rejected_commands.extend(info.is_empty().then_some("INFO"));
        rejected_commands.extend(settings.is_empty().then_some("CONFIG GET"));
        let is_envoy = is_envoy(replies.get(2), replies.get(3));
        let mut clock = None;
        // Envoy reports its own time instead of a shard's.
        if !is_envoy {
            clock = measure_clock(connection).await?;
            rejected_commands.extend(clock.is_none().then_some("TIME"));
        }
        Ok(Self {
            role: parse_role(replies.get(2), &info),
            info,
            settings,
            clock,
            is_envoy,
            rejected_commands,
            server,
        })
    }

    pub(super) fn is_master(&self) -> bool {
        matches!(self.role, Role::Master(_))
    }

    /// Returns `true` for a cluster node. Envoy reports cluster mode even for standalone shards,
    /// and routes requests itself.
    pub(super) fn is_cluster_node(&self) -> bool {
        self.field("cluster_enabled") == Some("1") && !self.is_envoy
    }

    /// Returns a field of `INFO`.
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.info.get(name).map(String::as_str)
    }

    /// Returns a numeric field of `INFO`.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    pub(super) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// Returns the entries of a master's replicas in `INFO`, including those that are syncing.
    pub(super) fn replica_entries(&self) -> impl Iterator<Item = &str> {
        replica_entries(&self.info)
    }

    /// Returns the entries of everything that can acknowledge the server's writes, including tools.
    pub(super) fn links(&self) -> impl Iterator<Item = &str> {
        links(&self.info)
    }

    /// Describes the server's role and version for the report.
    pub(super) fn description(&self) -> String {
        let role = match self.role {
            Role::Master(_) => "master",
            Role::Replica(_) => "replica",
            Role::ActiveReplica => "active replica",
            Role::Unknown if self.is_sentinel() => "sentinel",
            Role::Unknown => "unknown role",
        };
        match self.product() {
            Some((product, version)) => format!("{role}, {product} {version}"),
            None => role.to_owned(),
        }
    }

    /// Returns the name and the version of the server's software.
    pub(super) fn product(&self) -> Option<(&'static str, &str)> {
        let mut products = PRODUCTS.into_iter();
        products.find_map(|(field, product)| Some((product, self.field(field)?)))
    }

    pub(super) fn is_sentinel(&self) -> bool {
        self.field("sentinel_masters").is_some()
    }
}

/// Reads the replies to `CONFIG GET`. Envoy sends one value per shard, and the least safe counts.
fn parse_settings<'a>(replies: impl Iterator<Item = &'a Value>) -> BTreeMap<String, String> {
    let mut settings = HashMap::<_, Vec<_>>::new();
    for (name, value) in replies.flat_map(pair_list) {
        // Only `save` can be empty.
        if !value.is_empty() || name == "save" {
            settings.entry(name).or_default().push(value);
        }
    }
    let least_safe = |(name, values): (String, Vec<String>)| {
        let safety = |value: &String| match (name.as_str(), value.as_str()) {
            ("maxmemory", "0") | (_, "noeviction" | "always") | ("appendonly", "yes") => 2,
            ("active-replica", "yes") | ("appendfsync", "no") | (_, "0" | "") => 0,
            _ => 1,
        };
        let value = values.into_iter().min_by_key(safety)?;
        Some((name, value))
    };
    let mut values = BTreeMap::new();
    values.extend(settings.into_iter().filter_map(least_safe));
    values
}

/// Parses the reply to `ROLE`, falling back to `INFO` if the server rejected it.
fn parse_role(reply: Option<&Value>, info: &BTreeMap<String, String>) -> Role {
    let port = |value: &Value| match value {
        Value::Int(port) => u16::try_from(*port).ok(),
        other => string(other).parse().ok(),
    };
    let address = |host: &Value, port_value: &Value| {
        let (host, port) = (string(host), port(port_value)?);
        Some(Address { host, port })
    };
    let Some(Value::Array(items)) = reply else {
        return role_from_info(info);
    };
    let role = items.first().map(string).unwrap_or_default();
    match (role.as_str(), items.as_slice()) {
        // KeyDB replies with one role per master if it has several, and Envoy with one per shard.
        (_, [first @ Value::Array(_), ..]) => parse_role(Some(first), info),
        ("master", [_, _, Value::Array(replicas)]) => {
            let replicas = replicas.iter().filter_map(|replica| match replica {
                Value::Array(fields) => address(fields.first()?, fields.get(1)?),
                _ => None,
            });
            // Like `replica_entries`, this omits tools.
            Role::Master(Some(replicas.filter(|it| it.port != 0).collect()))
        }
        // Dragonfly has no offsets. It lists every replica with its state instead.
        ("master", [_, Value::Array(replicas)]) => {
            let replicas = replicas.iter().filter_map(|replica| match replica {
                Value::Array(fields) if is_online(&string(fields.get(2)?)) => {
                    address(fields.first()?, fields.get(1)?)
                }
                _ => None,
            });
            Role::Master(Some(replicas.collect()))
        }
        ("master", _) => Role::Master(replicas_from_info(info)),
        ("slave" | "replica", [_, host, port, ..]) => Role::Replica(address(host, port)),
        ("active-replica", _) => Role::ActiveReplica,
        _ => role_from_info(info),
    }
}

fn role_from_info(info: &BTreeMap<String, String>) -> Role {
    let field = |name: &str| info.get(name).map(String::as_str);
    match field("role") {
        Some("master") => Role::Master(replicas_from_info(info)),
        Some("slave" | "replica") => {
            Role::Replica(parse_address(field("master_host"), field("master_port")))
        }
        Some("active-replica") => Role::ActiveReplica,
        _ => Role::Unknown,
    }
}

/// Returns the replicas that are online, as `ROLE` does, or `None` if `INFO` does not list them.
fn replicas_from_info(info: &BTreeMap<String, String>) -> Option<Vec<Address>> {
    let has_none = info
        .get("connected_slaves")
        .is_some_and(|count| count == "0");
    let replicas = replica_entries(info).filter_map(|entry| {
        let field = |name| replica_field(entry, name);
        parse_address(field("ip"), field("port")).filter(|_| field("state").is_some_and(is_online))
    });
    (has_none || info.contains_key("slave0")).then(|| replicas.collect())
}

fn parse_address(host: Option<&str>, port: Option<&str>) -> Option<Address> {
    let (host, port) = (host?.to_owned(), port?.parse().ok()?);
    Some(Address { host, port })
}

/// Omits tools, which cannot replace the master.
fn replica_entries(info: &BTreeMap<String, String>) -> impl Iterator<Item = &str> {
    links(info).filter(|entry| !is_tool(entry))
}

/// Returns `true` for the entry of a tool such as `redis-cli --replica`, which has no port.
pub(super) fn is_tool(entry: &str) -> bool {
    replica_field(entry, "port") == Some("0")
}

/// Measures the clock offset. Returns `None` if the server rejects `TIME`.
async fn measure_clock(connection: &ProbeConnection) -> Result<Option<ClockOffset>> {
    let mut best: Option<ClockOffset> = None;
    for _ in 0..CLOCK_SAMPLES {
        let (started, before) = (Clock::Boot.now(), unix_time());
        let reply = connection.send(&command("TIME", "")).await?;
        let round_trip = Clock::Boot.now().since(started);
        let Value::Array(parts) = &reply else {
            return Ok(None);
        };
        let part = |index: usize| parts.get(index).and_then(|part| string(part).parse().ok());
        let (Some(seconds), Some(micros)) = (part(0), part(1)) else {
            return Ok(None);
        };
        let server_time = Duration::from_secs(seconds) + Duration::from_micros(micros);
        // Assume that the server read its clock halfway through the round trip.
        let local_time = before + round_trip / 2;
        let sample = ClockOffset {
            millis: millis(server_time) - millis(local_time),
            error: millis(round_trip / 2) + 1,
        };
        if best.is_none_or(|best| sample.error < best.error) {
            best = Some(sample);
        }
    }
    Ok(best)
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// Builds a command from a space-separated template, substituting `key` for `KEY`.
pub(super) fn command(template: &str, key: &str) -> Commands {
    let substitute = |word| if word == "KEY" { key } else { word };
    cmd(&template.split(' ').map(substitute).collect::<Vec<_>>())
}

/// Returns the message of an error reply.
pub(super) fn error_message(reply: &Value) -> Option<String> {
    match reply {
        Value::ServerError(error) => Some(error::server_message(error)),
        _ => None,
    }
}

/// Picks the error to report when every server failed, preferring one that is not retryable.
pub(super) fn most_relevant_error(errors: impl Iterator<Item = Error>) -> Error {
    let error = errors.min_by_key(Error::is_retryable);
    error.unwrap_or_else(|| Error::unavailable("found no server to check"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_role_and_replication_peers() {
        let bulk = |text: &str| Value::Bytes(text.into());
        let fields = Value::Array(vec![bulk("10.0.0.2"), bulk("7"), bulk("99")]);
        let replicas = Value::Array(vec![fields]);
        let at = |host: &str| Address {
            host: host.to_owned(),
            port: 7,
        };
        let no_info = BTreeMap::new();
        let master = Value::Array(vec![bulk("master"), Value::Int(99), replicas]);
        assert_eq!(
            parse_role(Some(&master), &no_info),
            Role::Master(Some(vec![at("10.0.0.2")]))
        );
        let fields = [bulk("slave"), bulk("::1"), Value::Int(7), bulk("connected")];
        let replica = Value::Array(fields.into());
        assert_eq!(
            parse_role(Some(&replica), &no_info),
            Role::Replica(Some(at("::1")))
        );
        let info = info_fields(&bulk("# Replication\r\nrole:slave\r\n"));
        assert_eq!(parse_role(None, &info), Role::Replica(None));
        let info = info_fields(&bulk(
            "role:master\r\nslave0:ip=a,port=7,state=wait_bgsave\r\n\
             slave1:ip=::1,port=7,state=online\r\n",
        ));
        assert_eq!(parse_role(None, &info), Role::Master(Some(vec![at("::1")])));
        assert_eq!(parse_role(None, &no_info), Role::Unknown);
    }
}
