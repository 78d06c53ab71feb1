//! The commands, keys and channels that each feature requires.

use crate::model::hold::RECORDS;
use crate::model::{Name, Severity};
use crate::store::redis::pubsub::Kind;

/// What some locks need.
pub(super) struct Need {
    pub(super) severity: Severity,
    /// What is refused, or goes worse, without.
    pub(super) what: &'static str,
    /// Commands as rights name them.
    commands: &'static str,
    places: fn(&Name) -> Vec<String>,
}

impl Need {
    /// The commands, where releases are announced in that way.
    pub(super) fn commands(&self, kind: Kind) -> impl Iterator<Item = String> {
        self.commands
            .split(", ")
            .map(move |command| verb(command, kind))
    }

    /// The keys and channels of a name as `ACL SETUSER` takes them: `~key`, `&channel`. Behind a
    /// star at the end stands anything.
    pub(super) fn places(&self, name: &Name) -> Vec<String> {
        (self.places)(name)
    }
}

/// What a command is called where channels have slots.
pub(super) fn verb(command: &str, kind: Kind) -> String {
    let is_of_channels = command.to_ascii_lowercase().ends_with("publish")
        || command.to_ascii_lowercase().ends_with("subscribe");
    match kind {
        Kind::Sharded if is_of_channels => format!("s{command}"),
        Kind::Sharded | Kind::Global => command.to_owned(),
    }
}

pub(super) const NEEDS: [Need; 12] = [
    Need {
        severity: Severity::Error,
        what: "acquiring, renewing and releasing most kinds of lock",
        commands: "evalsha, script|load, hdel, hget, hset, exists, pttl, pexpire, del",
        places: |name| vec![format!("~{}", name.as_str())],
    },
    Need {
        severity: Severity::Error,
        what: "waiting for a held lock",
        commands: "hlen, hgetall",
        places: |_| vec![],
    },
    Need {
        severity: Severity::Warning,
        what: "locks in a migrating hash slot",
        // Tried in a cluster only.
        commands: "asking",
        places: |_| vec![],
    },
    Need {
        severity: Severity::Warning,
        what: "release notifications (waiters may wake up to one TTL late)",
        commands: "publish, subscribe, unsubscribe",
        places: |name| {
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
    Need {
        severity: Severity::Warning,
        what: "fencing tokens",
        commands: "incr, get, set, time",
        places: |name| vec![format!("~{}", name.token_key())],
    },
    Need {
        severity: Severity::Warning,
        what: "fair mutexes",
        commands: "lindex, lrange, rpush, lrem, ltrim, zscore, zcard, zcount, zrangebyscore, zadd, \
                   zrem, time",
        places: |name| {
            let keys = [
                name.line_key(),
                name.prefixed("redisson_lock_timeout"),
                name.prefixed("leasehold_waiting"),
            ];
            keys.map(|key| format!("~{key}")).into()
        },
    },
    Need {
        severity: Severity::Warning,
        what: "read locks",
        commands: "set",
        places: |name| vec![format!("~{}*", name.read_holds())],
    },
    Need {
        severity: Severity::Warning,
        what: "permit semaphores",
        commands: "get, set, time, incrby, decrby, zadd, zadd gt, zcard, zcount, zscore, zrem, \
                   zrangebyscore, zremrangebyrank",
        places: |name| vec![format!("~{}", name.permits_key())],
    },
    Need {
        severity: Severity::Warning,
        what: "the plain key format",
        commands: "get, getex, set",
        places: |_| vec![],
    },
    Need {
        severity: Severity::Warning,
        what: "semaphores, latches and counters",
        commands: "get, getex, set, incrby",
        places: |name| vec![format!("~{}:*", name.prefixed("leasehold_once"))],
    },
    Need {
        severity: Severity::Note,
        what: "lock status and listing",
        commands: "scan, llen, lrange, getrange, hscan, zcard, zcount, zrangebyscore",
        places: |name| vec![format!("~{}", name.line_key())],
    },
    Need {
        severity: Severity::Note,
        what: "holder details, early detection of a demoted or unresponsive server, and closing \
               stale connections",
        commands: "role, ping, time, client|info, client|setname, client|kill",
        places: |_| vec![format!("~{}*", RECORDS)],
    },
];

/// How each command is tried. A text stands under the key, so that all others refuse it or leave it
/// alone.
pub(super) const TRIALS: [(&str, &str); 37] = [
    ("set", "SET KEY x PX 5000"),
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
    ("role", "ROLE"),
    ("ping", "PING"),
    ("client|info", "CLIENT INFO"),
    ("client|setname", "CLIENT SETNAME leasehold"),
    // Nobody has that number.
    ("client|kill", "CLIENT KILL ID 9223372036854775807"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::op::SCRIPTS;

    #[test]
    fn every_command_of_a_script_is_needed_and_tried() {
        let calls = SCRIPTS
            .iter()
            .flat_map(|script| script.text.split("call('").skip(1));
        for command in calls.filter_map(|rest| rest.split('\'').next()) {
            let needed = |need: &Need| need.commands(Kind::Global).any(|known| known == command);
            assert!(NEEDS.iter().any(needed), "{command}");
            let tried = command == "del" || TRIALS.iter().any(|(known, _)| *known == command);
            assert!(tried, "{command}");
        }
    }

    #[test]
    fn what_is_needed_of_a_prefix_is_what_the_manual_gives() {
        let page = include_str!("../../../manual/operations.md");
        let line = page.lines().find(|line| line.starts_with("ACL SETUSER "));
        let given: Vec<_> = line.unwrap().split(' ').collect();
        let name = Name::new("app:*").unwrap();
        for need in &NEEDS {
            for place in need.places(&name) {
                let within = |pattern: &&&str| {
                    pattern.starts_with(['~', '&'])
                        && place.starts_with(pattern.trim_end_matches(['*', '}']))
                };
                assert!(given.iter().any(|pattern| within(&pattern)), "{place}");
            }
        }
    }
}
