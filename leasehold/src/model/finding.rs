//! The report of a store's configuration check.

use std::fmt;

/// The severity of a [`Finding`], ordered from least to most severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Severity {
    /// Information, a minor risk, or a check that was skipped.
    Note,
    /// A failure could lose locks or make them unavailable, or some kinds of lock do not work.
    Warning,
    /// Two clients can hold the same lock even without a failure, or locks cannot be acquired.
    Error,
}

impl Severity {
    /// Returns `"note"`, `"warning"` or `"error"`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The category of a [`Finding`].
#[doc(alias = "category")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Topic {
    /// Connectivity: a server is unreachable, or the store is limited to one host or process.
    ///
    /// This is an error for a Sentinel or Cluster master, and for a local store that is in use under
    /// another boot ID. It is a note for a limited store, and for a replica that the client would
    /// never use. Otherwise it is a warning.
    #[doc(alias = "connectivity")]
    Reach,
    /// The URL leads to no master or to several, or treats a cluster node as a standalone server.
    ///
    /// This is an error. A `redis:` URL for a cluster node or a sentinel is only a warning if the
    /// live check passes.
    Role,
    /// The master rejects writes.
    ///
    /// This is an error. The cause is a lack of memory, a disk error or too few replicas.
    Writes,
    /// The server's `maxmemory-policy` allows it to evict locks.
    ///
    /// This is an error if `maxmemory` is set, a warning if it is unknown, and otherwise a note.
    #[doc(alias = "maxmemory-policy")]
    Eviction,
    /// Memory usage is close to `maxmemory`.
    ///
    /// A usage of at least 90% is a warning.
    Memory,
    /// A restart or power failure can lose locks.
    ///
    /// This is a note for `appendfsync everysec`, and a warning for `no` or without an append-only
    /// file. With a [failover grace](crate::ClientBuilder::failover_grace), it is always a note.
    #[doc(alias = "AOF", alias = "durability")]
    Persistence,
    /// The number of connections is close to `maxclients`.
    ///
    /// A usage of at least 90% is a warning.
    Connections,
    /// A failover can lose locks that have not been replicated.
    ///
    /// For a master with replicas, this is a warning if `min-replicas-to-write` is 0, and otherwise
    /// a note. With Sentinel and a [failover grace](crate::ClientBuilder::failover_grace), it is always
    /// a note. A further note says what that setting covers, and how long the current grace lasts.
    ///
    /// For Sentinel and Cluster, a note gives the least TTL that outlasts a failover. Where a failover grace
    /// can work and would help, further notes give the URL with that protection, and the settings that go with it.
    ///
    /// With a failover grace and `replicas`, and without Sentinel, it is a warning if a shard has too many
    /// nodes, or if a replica follows another replica.
    Failover,
    /// A master has no replica, or a replica is out of sync.
    ///
    /// This is a warning. It applies to a Sentinel or Cluster master without a replica, and to a
    /// replica that is disconnected, syncing or lagging by 10 s or more.
    Replicas,
    /// The server's clock differs from this host's or from its master's.
    ///
    /// A difference of more than 500 ms is a warning.
    #[doc(alias = "skew")]
    Clock,
    /// The server does not support a required command.
    ///
    /// The server is too old, the command was renamed, or a proxy rejects it. The severity is that
    /// of `Rights`, but on a single server at most a warning if the live check passes.
    Commands,
    /// The ACL user lacks a required permission.
    ///
    /// This is an error if most locks need it, and otherwise a warning or a note.
    #[doc(alias = "ACL", alias = "permissions")]
    Rights,
    /// The sentinels are unreachable, disagree on the master, or are too few for a failover.
    ///
    /// Disagreement is an error. Fewer than three sentinels, no quorum, or one that cannot be
    /// queried is a warning. A URL that omits some gets a note, or with a failover grace a warning.
    Sentinels,
    /// A cluster has unassigned hash slots or fewer than three masters.
    ///
    /// The first is an error, and the second a warning.
    Slots,
    /// Release notifications do not arrive, or sharded pub/sub is unavailable in a cluster.
    ///
    /// The first is a warning, and the second a note.
    #[doc(alias = "pubsub", alias = "notifications")]
    Announcements,
    /// Some checks were skipped because the server rejected a command, such as `CONFIG GET`, or
    /// omitted a value.
    ///
    /// This is a note.
    #[doc(alias = "skipped", alias = "unchecked")]
    Unseen,
    /// Connecting a client, or acquiring, renewing or releasing a scratch lock, failed.
    ///
    /// This is an error, or a note if the server renews locks one by one but rejects a batch.
    Locking,
    /// The server can grant a lock twice: it is active-active, or its scripts are not atomic.
    ///
    /// This is an error if the server granted a held lock or its scripts are not atomic, and a
    /// warning if it accepts conflicting writes.
    ///
    /// | Server | Risk | How `doctor` detects it |
    /// |---|---|---|
    /// | KeyDB with active replicas, including multi-master | Each server grants the lock | `ROLE` or `INFO` reports `active-replica`, or that setting is `yes` |
    /// | Active-Active (CRDB) databases of Redis Enterprise | Each instance grants the lock | `INFO` has a `crdt` section |
    /// | Upstash | After a partition, conflicting writes are resolved by last-writer-wins | `INFO` has `upstash_version` |
    /// | Garnet without `--lua-transaction-mode`, or any server whose scripts are not atomic | Concurrent acquires can all succeed | Three connections run scripts on one key, and one script sees another's write |
    ///
    /// These checks are tested against imitations of the servers' replies, not against the servers.
    /// A report without such a finding is no proof: a proxy can hide `INFO` and `ROLE`, and the
    /// racing scripts may happen not to overlap. Garnet therefore always gets at least a note. The
    /// race runs 15 scripts of a few milliseconds each on every master.
    #[doc(alias = "active-active", alias = "atomicity")]
    Exclusion,
    /// TLS certificate verification is disabled.
    ///
    /// This is a warning.
    #[doc(alias = "insecure")]
    Tls,
}

impl Topic {
    /// All topics.
    pub const ALL: &[Self] = &[
        Self::Reach,
        Self::Role,
        Self::Writes,
        Self::Eviction,
        Self::Memory,
        Self::Persistence,
        Self::Connections,
        Self::Failover,
        Self::Replicas,
        Self::Clock,
        Self::Commands,
        Self::Rights,
        Self::Sentinels,
        Self::Slots,
        Self::Announcements,
        Self::Unseen,
        Self::Locking,
        Self::Exclusion,
        Self::Tls,
    ];

    /// Returns the topic's stable lowercase name, as printed by `leasehold doctor`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reach => "reach",
            Self::Role => "role",
            Self::Writes => "writes",
            Self::Eviction => "eviction",
            Self::Memory => "memory",
            Self::Persistence => "persistence",
            Self::Connections => "connections",
            Self::Failover => "failover",
            Self::Replicas => "replicas",
            Self::Clock => "clock",
            Self::Commands => "commands",
            Self::Rights => "rights",
            Self::Sentinels => "sentinels",
            Self::Slots => "slots",
            Self::Announcements => "announcements",
            Self::Unseen => "unseen",
            Self::Locking => "locking",
            Self::Exclusion => "exclusion",
            Self::Tls => "tls",
        }
    }
}

impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A problem or risk reported by [`Client::examine`](crate::Client::examine).
///
/// `seen`, `why` and `cure` are human-readable and may change between releases, so match on `code`,
/// `severity` and `topic` instead. They never contain a password.
#[doc(alias = "diagnostic")]
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Finding {
    /// The name of the problem, such as `eviction_policy` or `ttl_too_short`.
    ///
    /// It keeps its meaning between releases, so a program can use it to accept a known finding.
    /// `leasehold doctor --json` shows the code of each finding.
    pub code: &'static str,
    /// How serious the finding is.
    pub severity: Severity,
    /// The category of the finding.
    pub topic: Topic,
    /// What was observed, such as a setting and its value.
    #[doc(alias = "observation")]
    pub seen: String,
    /// The impact on locks.
    #[doc(alias = "impact")]
    pub why: String,
    /// The suggested fix, if there is one. If it has a price, that follows the word `cost:`.
    #[doc(alias = "fix", alias = "remediation")]
    pub cure: Option<String>,
    /// The finding infers that locks cannot be acquired, which the live check can disprove.
    #[cfg_attr(feature = "serde", serde(skip))]
    is_prediction: bool,
}

impl Finding {
    pub(crate) fn new(
        code: &'static str,
        severity: Severity,
        topic: Topic,
        seen: impl Into<String>,
        why: impl Into<String>,
    ) -> Self {
        Self {
            code,
            severity,
            topic,
            seen: seen.into(),
            why: why.into(),
            cure: None,
            is_prediction: false,
        }
    }

    /// Sets the suggested fix.
    pub(crate) fn with_fix(self, cure: impl Into<String>) -> Self {
        let cure = Some(cure.into());
        Self { cure, ..self }
    }

    /// Sets a fix that has a price, above all for the server's other users.
    pub(crate) fn with_costly_fix(self, cure: &str, cost: &str) -> Self {
        self.with_fix(priced(cure, cost))
    }

    /// Makes this at most a warning if locks turn out to work.
    pub(crate) fn predicted(mut self) -> Self {
        self.is_prediction = true;
        self
    }
}

/// The fix for a server at `maxmemory`.
pub(crate) const MORE_MEMORY_FIX: &str = "delete unused keys, or raise maxmemory; cost: if its host \
                                          lacks that memory, the server can swap or be killed";

/// Returns a fix, or one of its alternatives, followed by its price.
pub(crate) fn priced(fix: &str, cost: &str) -> String {
    format!("{fix}; cost: {cost}")
}

/// The report on one server, a set of sentinels, or a cluster as a whole.
///
/// Returned by [`Client::examine`](crate::Client::examine).
#[doc(alias = "report", alias = "diagnosis")]
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Examined {
    /// The server's address, or a name such as `the cluster`.
    pub name: String,
    /// A short description, such as `master, Redis 7.0.15`.
    #[doc(alias = "description")]
    pub what: String,
    /// The findings, most severe first. Empty if every check passed.
    pub findings: Vec<Finding>,
    pub(crate) is_replica: bool,
}

impl Examined {
    pub(crate) fn new(name: String, what: impl Into<String>, findings: Vec<Finding>) -> Self {
        let mut report = Self {
            name,
            what: what.into(),
            findings: vec![],
            is_replica: false,
        };
        report.extend(findings);
        report
    }

    pub(crate) fn extend(&mut self, findings: impl IntoIterator<Item = Finding>) {
        self.findings.extend(findings);
        self.sort();
    }

    /// Turns the [predicted](Finding::predicted) errors of some topics into warnings.
    pub(crate) fn downgrade_predictions(&mut self, is_disproved: impl Fn(Topic) -> bool) {
        for finding in &mut self.findings {
            if finding.is_prediction && is_disproved(finding.topic) {
                finding.severity = finding.severity.min(Severity::Warning);
            }
        }
        self.sort();
    }

    fn sort(&mut self) {
        self.findings
            .sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    }

    /// Returns the highest severity among the findings, or `None` if there are none.
    #[must_use]
    pub fn worst(&self) -> Option<Severity> {
        self.findings.iter().map(|finding| finding.severity).max()
    }
}
