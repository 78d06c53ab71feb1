//! The rules for a master with replicas, which one of them may replace while it keeps running.
//!
//! A promoted replica waits for each client in its copy of the roster. A reply therefore counts only if the
//! client's entry has replicated, and if the master was not replaced long before the reply.

use std::time::Duration;

use super::{
    FLOOR, LAPSE, Lease, MAX_LEASE, PAUSE_INTERVAL, READING_INTERVAL, USUAL_PAUSE, Verdict,
};
use crate::model::Timestamp;

/// For how long after a promotion a reply of the old master can still count. `roster.lua` has the same value.
const REACH: Duration = Duration::from_secs(10);

/// For how long a promoted replica assumes that a client has gone on working with the old master.
const MAX_FAILOVER_TIME: Duration = Duration::from_secs(70);

/// What shows that a master which has lost a replica has not been replaced.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum Evidence {
    /// A new connection to the URL reaches it.
    #[default]
    Dial,
    /// At least half of the listed sentinels name it.
    Sentinels,
    /// The URL lists too few sentinels. One of them may have failed together with the replica.
    Unavailable,
    /// It would have stopped by itself. Until then, it admits a client only if the other masters answer it.
    Cluster,
    /// The client has a failover grace, whose rules replace these.
    Grace,
}

impl Evidence {
    /// Returns for how long after its query it lets replies count, or `None` if they need none.
    fn validity(self) -> Option<Duration> {
        match self {
            Self::Dial => Some(LAPSE),
            Self::Sentinels => Some(FLOOR),
            Self::Unavailable | Self::Cluster | Self::Grace => None,
        }
    }

    /// Returns for how long after a promotion the old master may grant a lock.
    fn reach(self) -> Duration {
        match self {
            Self::Dial => REACH,
            _ => FLOOR,
        }
    }
}

/// What a reading shows of a master's replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Replicas {
    /// The number that have acknowledged within [`USUAL_PAUSE`].
    pub(crate) fresh: u32,
    /// The highest number of fresh ones since the last doubt has ended.
    pub(crate) expected: u32,
    /// For how long the master has been in doubt, because it has fewer than that.
    pub(crate) doubt: Option<Duration>,
    /// It is a cluster node, and no majority of the masters has answered it since the doubt began.
    pub(crate) may_be_cut_off: bool,
    /// The age of the era, if this master was promoted and still waits for a client.
    pub(crate) contested_for: Option<Duration>,
    /// The reading has created the client's entry, or follows one without a reply that may have done so.
    pub(crate) is_new_entry: bool,
    /// A restart, a promotion or a flush has started an era since the previous reading.
    pub(crate) follows_data_loss: bool,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    replicas: Replicas,
    /// The lease that the reading has written to the entry.
    lease: Duration,
    sent_at: Timestamp,
    received_at: Timestamp,
    is_outdated: bool,
}

impl Seen {
    fn doubted_at(&self) -> Option<Timestamp> {
        Some(self.received_at.before(self.replicas.doubt?))
    }

    /// Returns when this reading counts as replicated without an acknowledgment.
    ///
    /// By then, a replica that was cut off before it has caused a doubt. One that merely lags must not stop the client.
    fn lag_ends_at(&self) -> Timestamp {
        self.sent_at.after(USUAL_PAUSE)
    }
}

/// Whether the replies of one master count for an active client. It reads no clock.
#[derive(Clone, Default, Debug)]
pub(crate) struct Standing {
    evidence: Evidence,
    /// The number of replicas that acknowledge each reply, because of the setting `replicas`.
    awaited: u32,
    latest: Option<Seen>,
    /// The latest reading that counts as replicated, with all earlier writes. Its lease is the longest that counts.
    replicated: Option<Seen>,
    /// The first reading of each longer lease that the replicas have failed to acknowledge.
    unconfirmed: Vec<Seen>,
    /// When a reply has last been read whose lease is too long for an entry to cover.
    long_lease_at: Option<Timestamp>,
    /// The latest replicated reading of a master that was not replaced.
    admitted: Option<Seen>,
    /// If a new entry has ended an admission, the longest lease that the client may renew on a cluster master
    /// before the other masters have answered.
    renewable: Option<Duration>,
    /// When the latest query was sent that has confirmed the master.
    confirmed_at: Option<Timestamp>,
}

impl Standing {
    pub(crate) fn new(evidence: Evidence, awaited: u32) -> Self {
        Self {
            evidence,
            awaited,
            ..Self::default()
        }
    }

    /// Forgets everything about a client that has become idle, except the evidence.
    pub(crate) fn on_idle(&mut self) {
        *self = Self {
            confirmed_at: self.confirmed_at,
            ..Self::new(self.evidence, self.awaited)
        };
    }

    /// Records a new connection, which may lead to another master.
    pub(crate) fn on_reconnect(&mut self, is_cluster_node: bool) {
        if is_cluster_node && self.applies() {
            self.evidence = Evidence::Cluster;
        }
        self.confirmed_at = None;
        if let Some(latest) = &mut self.latest {
            latest.is_outdated = true;
        }
    }

    pub(crate) fn evidence(&self) -> Evidence {
        self.evidence
    }

    pub(crate) fn applies(&self) -> bool {
        self.evidence != Evidence::Grace
    }

    /// Returns the number of replicas that the master has lately had.
    pub(crate) fn expected_replicas(&self) -> u32 {
        let latest = self.latest.filter(|_| self.applies());
        latest.map_or(0, |it| it.replicas.expected)
    }

    /// Returns whether the master has a fresh replica, if a recent reading shows that.
    pub(crate) fn has_replicas(&self, now: Timestamp) -> Option<bool> {
        let latest = self
            .current()
            .filter(|it| now <= it.sent_at.after(USUAL_PAUSE))?;
        Some(latest.replicas.fresh > 0)
    }

    /// Returns for how long after a reading another process of this master assumes that the client starts leases.
    pub(crate) fn entry_reach(&self) -> Duration {
        if self.expected_replicas() > 0 {
            MAX_FAILOVER_TIME
        } else {
            LAPSE
        }
    }

    /// Returns `true` if a replica that is promoted `now` would wait for this client.
    pub(crate) fn may_be_awaited(&self, now: Timestamp) -> bool {
        let is_recent = |it: Seen| now < it.received_at.after(MAX_FAILOVER_TIME + it.lease);
        self.expected_replicas() > 0 && self.latest.is_some_and(is_recent)
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        !self.is_exempt() && self.current().is_some_and(|it| it.replicas.doubt.is_some())
    }

    /// Returns `true` if no replica can be promoted without a lease that counts.
    fn is_exempt(&self) -> bool {
        !self.applies()
            || self
                .latest
                .is_some_and(|it| it.replicas.expected <= self.awaited)
    }

    fn current(&self) -> Option<Seen> {
        self.latest.filter(|it| !it.is_outdated)
    }

    /// Applies a reading from `sent_at` that has announced `lease`. Returns the number of replicas that must
    /// acknowledge it, if any.
    pub(crate) fn on_reading(
        &mut self,
        replicas: Replicas,
        lease: Duration,
        (sent_at, received_at): (Timestamp, Timestamp),
    ) -> Option<u32> {
        let latest = Seen {
            replicas,
            lease,
            sent_at,
            received_at,
            is_outdated: false,
        };
        let fresh_before = self.latest.replace(latest).map(|it| it.replicas.fresh);
        if replicas.is_new_entry {
            // After a lapse, the replica has no entry to wait for. After a loss, a restored lease may be about to end.
            let lease = self.admitted.map(|it| it.lease).or(self.renewable);
            self.renewable = lease.map(|it| {
                if replicas.follows_data_loss {
                    it
                } else {
                    Duration::ZERO
                }
            });
            (self.replicated, self.admitted) = (None, None);
        }
        if replicas.is_new_entry || replicas.follows_data_loss || replicas.fresh == 0 {
            self.unconfirmed.clear();
        }
        self.unconfirmed
            .retain(|it| sent_at <= it.sent_at.after(MAX_LEASE));
        let overdue = self
            .unconfirmed
            .iter()
            .rfind(|it| sent_at >= it.lag_ends_at());
        // A second `WAIT` would restart the client's own one on Redis 7.0 or earlier.
        if replicas.fresh == 0 || self.awaited > 0 {
            self.replicated = self.latest;
        } else if let Some(&Seen { lease, .. }) = overdue {
            self.replicated = Some(Seen { lease, ..latest });
        }
        self.admit();
        let is_covered = |it: Seen| it.lease >= lease && Some(it.sent_at) >= self.long_lease_at;
        let needs_wait = match self.unconfirmed.last() {
            // The lag may have ended meanwhile, so a longer lease or another number of replicas needs a new `WAIT`.
            Some(last) => lease > last.lease || fresh_before != Some(replicas.fresh),
            None => !self.replicated.is_some_and(is_covered),
        };
        (needs_wait && self.awaited == 0 && !self.is_exempt()).then_some(replicas.fresh)
    }

    pub(crate) fn has_lagging_replica(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Returns the number of replicas that must acknowledge the deletion of the entry, if any.
    pub(crate) fn awaited_on_leaving(&self, is_closing: bool) -> Option<u32> {
        let fresh = self.current()?.replicas.fresh;
        // An idle client with `replicas` may need its own `WAIT` at any time.
        let may_wait = self.unconfirmed.is_empty() && (is_closing || self.awaited == 0);
        (fresh > 0 && self.applies() && may_wait).then_some(fresh)
    }

    /// Records whether that many replicas have acknowledged the latest reading.
    pub(crate) fn on_wait(&mut self, has_succeeded: bool) {
        if has_succeeded {
            self.replicated = self.latest;
            self.unconfirmed.clear();
            self.admit();
        } else {
            let last = self.unconfirmed.last();
            let longer = self
                .latest
                .filter(|it| last.is_none_or(|last| it.lease > last.lease));
            self.unconfirmed.extend(longer);
        }
    }

    /// Records that a query from `asked_at` has confirmed the master.
    pub(crate) fn on_evidence(&mut self, asked_at: Timestamp) {
        self.confirmed_at = self.confirmed_at.max(Some(asked_at));
        self.admit();
    }

    /// Returns `true` if the evidence lets a reply count at this time.
    pub(crate) fn is_confirmed(&self, at: Timestamp) -> bool {
        let covers = |validity| self.confirmed_at.is_some_and(|it| at <= it.after(validity));
        self.applies() && self.evidence.validity().is_none_or(covers)
    }

    fn admit(&mut self) {
        let Some(latest) = self.current() else {
            return;
        };
        // A missing replica lacks the entry, so the sentinels' reports must be newer than its loss.
        let is_confirmed =
            self.evidence != Evidence::Sentinels || self.confirmed_at >= latest.doubted_at();
        if is_confirmed && !latest.replicas.may_be_cut_off {
            self.admitted = self.replicated;
        }
    }

    /// Returns until when no new hold with this `lease` can count, if that is known.
    pub(crate) fn paused_until(&self, lease: Duration) -> Option<Timestamp> {
        let latest = self.current().filter(|_| !self.is_exempt())?;
        // No entry covers a lease above the limit.
        if self.admitted.is_some_and(|it| lease <= it.lease) {
            return None;
        }
        let next_poll = latest
            .doubted_at()
            .filter(|&at| self.evidence == Evidence::Sentinels && self.confirmed_at < Some(at))
            .map(|at| at.after(READING_INTERVAL + PAUSE_INTERVAL));
        let next_reading = latest
            .replicas
            .may_be_cut_off
            .then(|| latest.received_at.after(PAUSE_INTERVAL));
        let covers = |it: &&Seen| it.lease >= lease.min(MAX_LEASE);
        let lag_end = self.unconfirmed.iter().find(covers).map(Seen::lag_ends_at);
        lag_end.max(next_poll).max(next_reading)
    }

    /// Decides about a reply that starts or extends a `lease`. Its request was queued at `queued_at`, and the
    /// caller has first read it at `read_at`.
    pub(crate) fn judge(
        &mut self,
        lease: Lease,
        (queued_at, read_at): (Timestamp, Timestamp),
        now: Timestamp,
    ) -> Verdict {
        let is_long = lease.length > MAX_LEASE;
        if is_long {
            self.long_lease_at = self.long_lease_at.max(Some(read_at));
        }
        if self.is_exempt() {
            return Verdict::Counts;
        }
        let Some(latest) = self.current() else {
            return Verdict::Undecided;
        };
        // Neither the call that adopts a hold nor a restored lease may outlast the wait for the other masters.
        let is_spared = !lease.is_new
            && self.admitted.is_none()
            && self.renewable.is_none_or(|it| lease.length <= it);
        let admitted = if is_spared && self.evidence == Evidence::Cluster {
            self.replicated
        } else {
            self.admitted
        };
        let mut is_admitted = admitted.is_some_and(|it| lease.length.min(MAX_LEASE) <= it.lease);
        if is_long {
            is_admitted &= admitted.is_some_and(|it| it.sent_at >= read_at);
        }
        if !is_admitted {
            let pause = self
                .paused_until(lease.length)
                .filter(|&end| lease.is_new && now < end);
            return pause.map_or(Verdict::Undecided, Verdict::Paused);
        }
        // A lease runs from its request, but a late acquire can take a key that has expired meanwhile.
        let at = if lease.is_new { read_at } else { queued_at };
        let is_recent = at <= latest.sent_at.after(USUAL_PAUSE);
        let is_master = latest.replicas.doubt.is_none() || self.is_confirmed(at);
        if is_recent && is_master && !self.is_contested(now) {
            Verdict::Counts
        } else {
            Verdict::Undecided
        }
    }

    /// Returns `true` if an absent client may still get a lock whose key has expired on the old master.
    pub(crate) fn is_contested(&self, now: Timestamp) -> bool {
        self.current().is_some_and(|latest| {
            let end = latest.received_at.after(self.evidence.reach());
            latest
                .replicas
                .contested_for
                .is_some_and(|age| now < end.before(age))
        })
    }
}
