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
///
/// The [manual](crate::manual::operations) lists the checks in each category.
#[doc(alias = "category")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Topic {
    /// Connectivity: a server is unreachable, or the store is limited to one host or process.
    #[doc(alias = "connectivity")]
    Reach,
    /// The URL leads to no master or to several, or treats a cluster node as a standalone server.
    Role,
    /// The master rejects writes.
    Writes,
    /// The server's `maxmemory-policy` allows it to evict locks.
    #[doc(alias = "maxmemory-policy")]
    Eviction,
    /// Memory usage is close to `maxmemory`.
    Memory,
    /// A restart or power failure can lose locks.
    #[doc(alias = "AOF", alias = "durability")]
    Persistence,
    /// The number of connections is close to `maxclients`.
    Connections,
    /// A failover can lose locks that have not been replicated.
    Failover,
    /// A master has no replica, or a replica is out of sync.
    Replicas,
    /// The server's clock differs from this host's or from its master's.
    #[doc(alias = "skew")]
    Clock,
    /// The server does not support a required command.
    Commands,
    /// The ACL user lacks a required permission.
    #[doc(alias = "ACL", alias = "permissions")]
    Rights,
    /// The sentinels are unreachable, disagree on the master, or are too few for a failover.
    Sentinels,
    /// A cluster has unassigned hash slots or fewer than three masters.
    Slots,
    /// Release notifications do not arrive, or sharded pub/sub is unavailable in a cluster.
    #[doc(alias = "pubsub", alias = "notifications")]
    Announcements,
    /// Some checks were skipped because the server rejected a command, such as `CONFIG GET`, or
    /// omitted a value.
    #[doc(alias = "skipped", alias = "unchecked")]
    Unseen,
    /// Connecting a client, or acquiring, renewing or releasing a scratch lock, failed.
    Locking,
    /// The server can grant a lock twice: it is active-active, or its scripts are not atomic.
    #[doc(alias = "active-active", alias = "atomicity")]
    Exclusion,
    /// TLS certificate verification is disabled.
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
/// The strings are human-readable and may change between releases, so match on `severity` and
/// `topic` instead. They never contain a password.
#[doc(alias = "diagnostic")]
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Finding {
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
    /// The suggested fix, if there is one.
    #[doc(alias = "fix", alias = "remediation")]
    pub cure: Option<String>,
    /// The finding infers that locks cannot be acquired, which the live check can disprove.
    #[cfg_attr(feature = "serde", serde(skip))]
    is_prediction: bool,
}

impl Finding {
    pub(crate) fn new(
        severity: Severity,
        topic: Topic,
        seen: impl Into<String>,
        why: impl Into<String>,
    ) -> Self {
        Self {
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

    /// Makes this at most a warning if locks turn out to work.
    pub(crate) fn predicted(mut self) -> Self {
        self.is_prediction = true;
        self
    }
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
        (self.findings).sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    }

    /// Returns the highest severity among the findings, or `None` if there are none.
    #[must_use]
    pub fn worst(&self) -> Option<Severity> {
        self.findings.iter().map(|finding| finding.severity).max()
    }
}
