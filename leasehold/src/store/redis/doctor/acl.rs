//! Probes ACL permissions and command support by running each command on a temporary key.

use std::collections::{BTreeMap, BTreeSet};

use super::probe::{command, error_message};
use super::scripts::{EMPTY_SCRIPT, TIME_SCRIPT, try_call};
use crate::error::{Error, Refusal, Result};
use crate::model::finding::priced;
use crate::model::hold::RECORD_PREFIX;
use crate::model::{Finding, Name, Severity, Topic};
use crate::store::redis::connect::probe::ProbeConnection;
use crate::store::redis::error;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::script::ScriptMode;

/// The parameters for probing one server.
#[derive(Clone, Debug)]
pub(super) struct AclProbe {
    /// An unused lock name.
    pub(super) name: Name,
    /// The pattern that matches every name the client may use.
    pub(super) wildcard: Name,
    /// The pub/sub mode of release notifications.
    pub(super) kind: PubSubMode,
    pub(super) in_cluster: bool,
    /// Whether the server is a cluster node without slots, which stores no locks.
    pub(super) has_no_slots: bool,
}

/// The result of probing one server.
#[derive(Default, Debug)]
pub(super) struct Access {
    /// `None` if the server rejected `ACL WHOAMI`.
    user: Option<String>,
    /// The missing ACL rules, in `ACL SETUSER` syntax.
    denied: BTreeSet<String>,
    /// Commands that the server does not support, each with its error message.
    unknown: BTreeMap<String, String>,
    /// The server rejects even basic commands outside a script, so they were not probed.
    pub(super) is_script_only: bool,
    /// How the server accepts scripts, if at all.
    script_mode: Option<ScriptMode>,
    /// The server executed a `DEL` of the probe key.
    can_delete: bool,
    /// The server's error message, if it rejects writes.
    pub(super) write_error: Option<String>,
}

impl Access {
    /// Probes every command, key and channel in [`REQUIREMENTS`].
    pub(super) async fn probe(connection: &ProbeConnection, probe: &AclProbe) -> Result<Self> {
        let key = probe.name.as_str();
        let user = connection.send(&command("ACL WHOAMI", key)).await?;
        let mut access = Self {
            user: Some(string(&user)).filter(|user| !user.is_empty()),
            ..Self::default()
        };
        access.probe_scripts(connection, key).await?;
        if connection.dialect() == Dialect::Minimal {
            access.is_script_only = true;
            return Ok(access);
        }
        // Check `DEL` first, so that no key is created that cannot be deleted.
        let deleted = connection.send(&command("DEL KEY", key)).await?;
        if is_unsupported(&deleted) {
            let exists = connection.send(&command("EXISTS KEY", key)).await?;
            access.is_script_only = is_unsupported(&exists);
        }
        if access.is_script_only {
            return Ok(access);
        }
        access.can_delete = matches!(deleted, Value::Int(_));
        access.record_command("del", &deleted);
        access.record_pattern(&format!("~{}", probe.wildcard.as_str()), &deleted);
        if !is_denied(&deleted) && !is_unsupported(&deleted) {
            access.probe_commands(connection, probe).await?;
            access.probe_patterns(connection, probe).await?;
            access.probe_subscriptions(connection, probe).await;
        }
        Ok(access)
    }

    /// Returns how to send a script that writes the probe key and deletes it again, unless the
    /// server is known to reject that.
    pub(super) fn write_script_mode(&self) -> Option<ScriptMode> {
        let may_write = self.is_script_only || (self.can_delete && self.write_error.is_none());
        self.script_mode.filter(|_| may_write)
    }

    async fn probe_commands(
        &mut self,
        connection: &ProbeConnection,
        probe: &AclProbe,
    ) -> Result<()> {
        let key = probe.name.as_str();
        let mut pipeline = Commands::default();
        for (_, template) in PROBE_COMMANDS {
            pipeline.append(&command(template, key));
        }
        pipeline.append(&command("DEL KEY", key));
        let replies = connection.send_pipeline(&pipeline).await?;
        for ((rule, _), reply) in PROBE_COMMANDS.iter().zip(&replies) {
            self.record_command(rule, reply);
        }
        if self.denied.contains("+client|tracking") {
            // `CLIENT CACHING` has then failed because tracking is off.
            self.unknown.remove("client|caching");
        }
        if let Some(Value::ServerError(error)) = replies.first()
            && !["NOPERM", "MOVED", "ASK", "ERR"].contains(&error.code())
        {
            self.write_error = Some(error::server_message(error));
        }
        if probe.in_cluster {
            let reply = connection.send(&command("ASKING", key)).await?;
            self.record_command("asking", &reply);
        }
        Ok(())
    }

    /// Probes key and channel patterns by deleting unused keys and publishing to unused channels.
    async fn probe_patterns(
        &mut self,
        connection: &ProbeConnection,
        probe: &AclProbe,
    ) -> Result<()> {
        let publish = probe.kind.publish();
        let (mut pipeline, mut rules) = (Commands::default(), vec![]);
        for requirement in &REQUIREMENTS {
            rules.extend(requirement.patterns(&probe.wildcard));
            for pattern in requirement.patterns(&probe.name) {
                // Any suffix matches a trailing wildcard.
                let pattern = pattern.replace('*', "0");
                let template = match pattern.strip_prefix('&') {
                    Some(_) => format!("{publish} KEY x"),
                    None => "DEL KEY".to_owned(),
                };
                pipeline.append(&command(&template, &pattern[1..]));
            }
        }
        let replies = connection.send_pipeline(&pipeline).await?;
        for (rule, reply) in rules.iter().zip(&replies) {
            self.record_pattern(rule, reply);
            if rule.starts_with('&') {
                self.record_command(&publish.to_ascii_lowercase(), reply);
            }
        }
        Ok(())
    }

    /// Must be the last probe: a RESP2 connection that stays subscribed accepts no other command.
    async fn probe_subscriptions(&mut self, connection: &ProbeConnection, probe: &AclProbe) {
        let channel = probe.name.mutex_channel();
        for name in ["subscribe", "unsubscribe"].map(|name| command_for(name, probe.kind)) {
            let request = command(&format!("{name} KEY"), &channel);
            // Only a rejection counts. The live check shows whether a subscription works.
            let Ok(reply) = connection.send(&request).await else {
                return;
            };
            self.record_command(&name, &reply);
        }
    }

    async fn probe_scripts(&mut self, connection: &ProbeConnection, key: &str) -> Result<()> {
        let is_rejected = |reply: &Value| is_unsupported(reply) || is_command_denied(reply);
        let replies = try_call(ScriptMode::Hash, EMPTY_SCRIPT, connection, key).await?;
        for (rule, reply) in ["script|load", "evalsha"].iter().zip(&replies) {
            self.record_command(rule, reply);
        }
        self.script_mode = if replies.iter().any(is_rejected) {
            let replies = try_call(ScriptMode::Text, EMPTY_SCRIPT, connection, key).await?;
            (!replies.iter().any(is_rejected)).then_some(ScriptMode::Text)
        } else {
            Some(ScriptMode::Hash)
        };
        // A server may accept `TIME` from a client, but not from a script.
        if let Some(mode) = self.script_mode
            && let Some(reply) = try_call(mode, TIME_SCRIPT, connection, key).await?.last()
        {
            self.record_command("time", reply);
        }
        Ok(())
    }

    /// Records that the client cannot use a command, although the server may accept it.
    pub(super) fn record_unusable(&mut self, rule: &str, reason: &str) {
        self.unknown.insert(rule.to_owned(), reason.to_owned());
    }

    /// Records whether `reply` shows that a command is unsupported or denied.
    fn record_command(&mut self, rule: &str, reply: &Value) {
        if is_unsupported(reply) {
            let message = error_message(reply).unwrap_or_default();
            self.unknown.insert(rule.to_owned(), message);
        } else if is_command_denied(reply) && !rule.contains(' ') {
            self.denied.insert(format!("+{rule}"));
        }
    }

    /// Records whether `reply` shows that access to a key or channel is denied.
    fn record_pattern(&mut self, rule: &str, reply: &Value) {
        if is_denied(reply) && !is_command_denied(reply) {
            self.denied.insert(rule.to_owned());
        }
    }

    /// Returns, per severity, one finding for missing permissions and one for unsupported commands.
    pub(super) fn findings(&self, probe: &AclProbe) -> Vec<Finding> {
        let denied = |requirement: &Requirement| {
            let commands = requirement
                .commands(probe.kind)
                .map(|command| format!("+{command}"));
            let all = commands.chain(requirement.patterns(&probe.wildcard));
            all.filter(|rule| self.denied.contains(rule)).collect()
        };
        let unknown = |requirement: &Requirement| {
            let commands = requirement.commands(probe.kind);
            commands
                .filter(|name| self.unknown.contains_key(name))
                .collect()
        };
        let mut findings = vec![];
        for severity in [Severity::Error, Severity::Warning, Severity::Note] {
            if let Some((rules, impact)) = self.missing(severity, denied) {
                findings.push(self.acl_finding(severity, &rules, impact));
            }
            if let Some((commands, impact)) = self.missing(severity, unknown) {
                findings.push(self.command_finding(severity, &commands, impact));
            }
        }
        findings
    }

    /// Builds the finding for a server that does not support `commands`.
    fn command_finding(&self, severity: Severity, commands: &[String], impact: String) -> Finding {
        let reason = commands.iter().find_map(|name| self.unknown.get(name));
        let seen = format!(
            "the server does not support {} ({})",
            commands.join(", ").to_ascii_uppercase().replace('|', " "),
            reason.map_or("", String::as_str)
        );
        let fix = "enable these commands if the server, proxy or provider allows it (see \
                   rename-command), or use Redis 6.2 or later, or Valkey";
        // A script may be able to call a command that a client cannot.
        let finding =
            Finding::new("missing_commands", severity, Topic::Commands, seen, impact).predicted();
        let cost =
            "either change needs a restart, and other users of the server get these commands too";
        finding.with_costly_fix(fix, cost)
    }

    /// Builds the finding for a user that lacks the ACL `rules`.
    fn acl_finding(&self, severity: Severity, rules: &[String], impact: String) -> Finding {
        let list = rules.join(" ");
        let seen = match &self.user {
            Some(user) => format!("ACL user {user:?} lacks {list}"),
            None => format!("the ACL user lacks {list}"),
        };
        let user = self.user.as_deref().unwrap_or("<username>");
        let fix = format!("ACL SETUSER {user} {list}, and the same in the server's stored ACL");
        let mut fix = priced(
            &fix,
            "every program with this user's password gets these permissions",
        );
        // Without a prefix, the probe key is outside the key patterns of any restricted user.
        if rules.iter().any(|rule| rule == "~*") {
            fix.push_str(
                ", including all keys; or set `prefix` to a key prefix that the user may access",
            );
        }
        Finding::new("missing_permissions", severity, Topic::Rights, seen, impact).with_fix(fix)
    }

    /// Returns what the requirements of this severity lack, and the impact.
    fn missing(
        &self,
        severity: Severity,
        lacks: impl Fn(&Requirement) -> Vec<String>,
    ) -> Option<(Vec<String>, String)> {
        let scripts = match self.script_mode {
            Some(_) => &SCRIPT_CACHE,
            None => &SCRIPTING,
        };
        let requirements = std::iter::once(scripts).chain(&REQUIREMENTS);
        let (mut all, mut features) = (BTreeSet::new(), vec![]);
        for requirement in requirements.filter(|requirement| requirement.severity == severity) {
            let lacking = lacks(requirement);
            if !lacking.is_empty() {
                all.extend(lacking);
                features.push(requirement.feature);
            }
        }
        let all: Vec<_> = all.into_iter().collect();
        let impact = format!("these features fail or degrade: {}", features.join("; "));
        (!all.is_empty()).then_some((all, impact))
    }
}

/// Returns `true` if the error message of `reply` contains `phrase`, which must be in lowercase.
fn mentions(reply: &Value, phrase: &str) -> bool {
    error_message(reply).is_some_and(|message| message.to_ascii_lowercase().contains(phrase))
}

/// Returns `true` if the ACL denied a command, key or channel.
fn is_denied(reply: &Value) -> bool {
    mentions(reply, "noperm") || mentions(reply, "no permissions")
}

fn is_command_denied(reply: &Value) -> bool {
    is_denied(reply) && !mentions(reply, "to access")
}

/// Returns `true` if the server rejected a probe for no known reason. Every probe is a valid
/// command, so this does not depend on how a server says that it lacks one.
fn is_unsupported(reply: &Value) -> bool {
    let Value::ServerError(rejection) = reply else {
        return false;
    };
    let is_unexplained = matches!(
        error::classify(rejection, "").error,
        Error::Protocol(_) | Error::Refused(Refusal::ScriptsDisabled(_))
    );
    // Kvrocks puts the code into the message.
    let is_expected = error::server_message(rejection).contains("WRONGTYPE");
    is_unexplained && !is_expected && !is_denied(reply)
}

/// The commands, keys and channels that one feature requires.
struct Requirement {
    severity: Severity,
    /// The feature that fails or degrades without them.
    feature: &'static str,
    /// Comma-separated command names, in ACL syntax.
    commands: &'static str,
    patterns: fn(&Name) -> Vec<String>,
}

impl Requirement {
    /// Returns the required commands for the given pub/sub mode.
    fn commands(&self, kind: PubSubMode) -> impl Iterator<Item = String> {
        self.commands
            .split(", ")
            .map(move |command| command_for(command, kind))
    }

    /// Returns the ACL patterns (`~key`, `&channel`) required for `name`. A trailing `*` is a
    /// wildcard.
    fn patterns(&self, name: &Name) -> Vec<String> {
        (self.patterns)(name)
    }
}

/// Returns the sharded variant of a pub/sub command if `kind` calls for it.
fn command_for(command: &str, kind: PubSubMode) -> String {
    let is_pubsub = command.to_ascii_lowercase().ends_with("publish")
        || command.to_ascii_lowercase().ends_with("subscribe");
    match kind {
        PubSubMode::Sharded if is_pubsub => format!("s{command}"),
        PubSubMode::Sharded => command.replace("numsub", "shardnumsub"),
        PubSubMode::Global => command.to_owned(),
    }
}

/// Applies to a server that rejects `EVAL` too.
const SCRIPTING: Requirement = Requirement {
    severity: Severity::Error,
    feature: "Lua scripts, which every kind of lock needs",
    commands: "evalsha, script|load",
    patterns: |_| vec![],
};

/// Applies to a server that accepts `EVAL`.
const SCRIPT_CACHE: Requirement = Requirement {
    severity: Severity::Note,
    feature: "script caching (EVAL sends the whole script with each request)",
    ..SCRIPTING
};

const REQUIREMENTS: [Requirement; 19] = [
    Requirement {
        severity: Severity::Error,
        feature: "acquiring, renewing and releasing most kinds of lock",
        commands: "hdel, hget, hset, exists, pttl, pexpire, del",
        patterns: |name| vec![format!("~{}", name.as_str())],
    },
    Requirement {
        severity: Severity::Error,
        feature: "waiting for a held lock",
        commands: "hlen, hgetall",
        patterns: |_| vec![],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "locks in a migrating hash slot",
        // Only probed in a cluster.
        commands: "asking",
        patterns: |_| vec![],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "release notifications (waiters notice a release within about two seconds)",
        commands: "publish, subscribe, unsubscribe",
        patterns: |name| {
            let channels = [
                name.mutex_channel(),
                name.rw_channel(),
                name.semaphore_channel(),
                name.latch_channel(),
                name.plain_channel(),
            ];
            channels.map(|channel| format!("&{channel}")).into()
        },
    },
    Requirement {
        severity: Severity::Warning,
        feature: "fencing tokens",
        commands: "incr, get, set, time",
        patterns: |name| vec![format!("~{}", name.token_key())],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "leader election",
        commands: "incr, get, set, time",
        patterns: |name| {
            vec![
                format!("~{}", name.token_key()),
                format!("~{}*", name.lease_key_prefix()),
            ]
        },
    },
    Requirement {
        severity: Severity::Warning,
        feature: "fair mutexes",
        commands: "lindex, lrange, rpush, lrem, ltrim, zscore, zcard, zcount, zrangebyscore, zadd, \
                   zrem, time",
        patterns: |name| {
            let keys = [name.queue_key(), name.timeouts_key(), name.heartbeats_key()];
            keys.map(|key| format!("~{key}")).into()
        },
    },
    Requirement {
        severity: Severity::Warning,
        feature: "read locks",
        commands: "set",
        patterns: |name| vec![format!("~{}*", name.lease_key_prefix())],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "permit semaphores",
        commands: "get, set, time, incrby, decrby, zadd, zadd gt, zcard, zcount, zscore, zrem, \
                   zrangebyscore, zremrangebyrank",
        patterns: |name| vec![format!("~{}", name.permits_key())],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "the plain key format",
        commands: "get, getex, set",
        patterns: |_| vec![],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "semaphores, latches and counters",
        commands: "get, getex, set, incrby",
        patterns: |name| vec![format!("~{}:*", name.prefixed("leasehold_once"))],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "protecting adopted holds from crash recovery",
        commands: "get, set",
        patterns: |name| vec![format!("~{}:*", name.prefixed("leasehold_once"))],
    },
    Requirement {
        severity: Severity::Warning,
        feature: "jobs",
        commands: "getex, set, time",
        // The same rule as for read locks. It covers `Name::job_key`.
        patterns: |name| vec![format!("~{}*", name.lease_key_prefix())],
    },
    Requirement {
        severity: Severity::Note,
        feature: "lock status and listing",
        commands: "scan, llen, lrange, getrange, hscan, zcard, zcount, zrangebyscore",
        patterns: |name| vec![format!("~{}", name.queue_key())],
    },
    Requirement {
        severity: Severity::Note,
        feature: "detecting a lost lock before its next renewal",
        commands: "client|tracking, client|caching",
        patterns: |_| vec![],
    },
    Requirement {
        severity: Severity::Note,
        feature: "detecting evictions and restarts from a snapshot",
        commands: "info",
        patterns: |_| vec![],
    },
    Requirement {
        severity: Severity::Note,
        feature: "ending the pause after a flush early",
        commands: "client|list",
        patterns: |_| vec![],
    },
    Requirement {
        severity: Severity::Note,
        feature: "the number of waiting clients",
        commands: "pubsub|numsub",
        patterns: |_| vec![],
    },
    Requirement {
        severity: Severity::Note,
        feature: "holder details, early detection of a demoted or unresponsive server, closing \
               stale connections, and making other clients wait for this one after a flush",
        commands: "role, ping, time, client|info, client|setname, client|kill",
        patterns: |_| vec![format!("~{RECORD_PREFIX}*")],
    },
];

/// The probe for each command. The first one stores a number at the key, so the others either fail
/// with `WRONGTYPE` or succeed and leave no other data behind.
const PROBE_COMMANDS: [(&str, &str); 42] = [
    ("set", "SET KEY 1 PX 5000"),
    ("hset", "HSET KEY x x"),
    ("pexpire", "PEXPIRE KEY 5000"),
    ("hdel", "HDEL KEY x"),
    ("hget", "HGET KEY x"),
    ("hlen", "HLEN KEY"),
    ("hgetall", "HGETALL KEY"),
    ("hscan", "HSCAN KEY 0"),
    ("exists", "EXISTS KEY"),
    ("pttl", "PTTL KEY"),
    ("get", "GET KEY"),
    ("getex", "GETEX KEY"),
    ("getrange", "GETRANGE KEY 0 0"),
    ("incr", "INCR KEY"),
    ("incrby", "INCRBY KEY 1"),
    ("decrby", "DECRBY KEY 1"),
    ("time", "TIME"),
    // `CLIENT CACHING` needs this mode. It covers only the next command, which reads no key.
    ("client|tracking", "CLIENT TRACKING ON OPTIN"),
    ("client|caching", "CLIENT CACHING YES"),
    ("ping", "PING"),
    ("llen", "LLEN KEY"),
    ("lindex", "LINDEX KEY 0"),
    ("lrange", "LRANGE KEY 0 0"),
    ("rpush", "RPUSH KEY x"),
    ("lrem", "LREM KEY 0 x"),
    ("ltrim", "LTRIM KEY 0 0"),
    ("zadd", "ZADD KEY 1 x"),
    ("zadd gt", "ZADD KEY GT 1 x"),
    ("zscore", "ZSCORE KEY x"),
    ("zcard", "ZCARD KEY"),
    ("zcount", "ZCOUNT KEY 0 0"),
    ("zrangebyscore", "ZRANGEBYSCORE KEY 0 0"),
    ("zrem", "ZREM KEY x"),
    ("zremrangebyrank", "ZREMRANGEBYRANK KEY 0 0"),
    ("scan", "SCAN 0 MATCH KEY COUNT 1"),
    ("pubsub|numsub", "PUBSUB NUMSUB KEY"),
    ("role", "ROLE"),
    ("client|info", "CLIENT INFO"),
    ("client|setname", "CLIENT SETNAME leasehold"),
    ("info", "INFO cluster"),
    ("client|list", "CLIENT LIST TYPE master"),
    // No client has this ID.
    ("client|kill", "CLIENT KILL ID 9223372036854775807"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::op::SCRIPTS;

    #[test]
    fn every_script_command_is_required_and_probed() {
        let calls = SCRIPTS
            .iter()
            .flat_map(|script| script.text.split("call('").skip(1));
        let commands = calls.filter_map(|rest| rest.split('\'').next());
        // `command_for` derives the sharded variant from `publish`.
        for command in commands.filter(|command| *command != "spublish") {
            let is_command = |rule: &str| rule.split('|').next() == Some(command);
            let is_required = |requirement: &Requirement| {
                requirement
                    .commands(PubSubMode::Global)
                    .any(|known| is_command(&known))
            };
            assert!(REQUIREMENTS.iter().any(is_required), "{command}");
            let is_probed = matches!(command, "del" | "publish")
                || PROBE_COMMANDS.iter().any(|(known, _)| is_command(known));
            assert!(is_probed, "{command}");
        }
    }

    #[test]
    fn documented_acl_covers_every_required_pattern() {
        let page = include_str!("../../../manual/operations.md");
        let line = page.lines().find(|line| line.starts_with("ACL SETUSER "));
        let documented: Vec<_> = line.unwrap().split(' ').collect();
        let name = Name::new("app:*").unwrap();
        for requirement in &REQUIREMENTS {
            for pattern in requirement.patterns(&name) {
                let covers = |rule: &&str| {
                    rule.starts_with(['~', '&'])
                        && pattern.starts_with(rule.trim_end_matches(['*', '}']))
                };
                assert!(documented.iter().any(covers), "{pattern}");
            }
        }
    }
}
