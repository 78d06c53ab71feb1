//! What a seed chooses before the run.
//!
//! Each run has only a few kinds of work and of faults. With all of them at once, every lost lock
//! would have an excuse, and one caller's requests would hide that another's are stuck.

use std::time::Duration;

use leasehold_sim::{Client, ClientBuilder, Wire};

use super::draw::{one_in, one_of, some_of};
use super::limits::OUTAGE_LIMIT;
use crate::world::deployment::Topology;
use crate::world::marker::GRACE_SLACK;
use crate::world::split::OldMaster;

/// The library's default.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The bytes that other requests can put ahead of a renewal, such as the text of their scripts.
pub(super) const BURST: u32 = 24_000;
/// Longer than the leases of a plan with rounds.
pub(super) const ROUND: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) topology: Topology,
    /// The servers keep every write across a restart.
    pub(super) is_durable: bool,
    pub(super) hosts: usize,
    pub(super) ttl: Duration,
    pub(super) response_timeout: Duration,
    pub(super) renewal_thread: bool,
    pub(super) key_tracking: bool,
    /// Grants wait for one replica.
    pub(super) waits_for_replica: bool,
    /// Each master has two replicas.
    pub(super) has_three_nodes: bool,
    /// The cluster starts with a further master, which has no slot.
    pub(super) has_empty_master: bool,
    pub(super) grace: Grace,
    /// The setting of [`Lock::MinHold`].
    pub(super) min_hold: Duration,
    pub(super) wire: Wire,
    pub(super) is_fenced: bool,
    /// Each call lists the servers of a RedLock in another order.
    pub(super) shuffles_servers: bool,
    pub(super) work: Vec<Work>,
    /// The number of tasks per host for each kind of work.
    pub(super) tasks: u32,
    /// The number of further tasks, which stop polling most of their acquire calls.
    pub(super) stalling_tasks: u32,
    pub(super) rhythm: Rhythm,
    /// Every call is canceled after this time, as in a request handler.
    pub(super) patience: Option<Duration>,
    /// The outage limit of [`Lock::Multi`].
    pub(super) multi_outage: Duration,
    /// The number of further locks that the first host holds throughout.
    pub(super) crowd: u32,
    pub(super) crowd_reads: bool,
    /// The names of those readers are so long that a batch of their renewals exceeds 16 kB.
    pub(super) has_long_names: bool,
    pub(super) client_faults: Vec<ClientFault>,
    /// A fault of a client lasts until the end, so that no other one can excuse its effects.
    pub(super) is_sustained: bool,
    /// The setting of [`ClientFault::Stutter`].
    pub(super) stutter: Duration,
    pub(super) server_faults: Vec<ServerFault>,
}

/// Whether the clients have a failover grace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Grace {
    Off,
    On,
    /// The oracles expect the setting, but the clients have `off`.
    Omitted,
}

/// When tasks make their calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rhythm {
    Random,
    /// Mostly at full seconds, so that requests are merged.
    Bursts,
    /// Once per [`ROUND`], with holds that are short enough for a silent hand-off. No later call
    /// then hides a missed wakeup.
    Rounds,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    Lock(Lock),
    /// Concurrent calls of one owner.
    SharedOwner,
    /// Upgrades of one owner, beside its waiting writers.
    Upgrades,
    /// Downgrades, reads and re-entries of a writer that has held its lock for a while.
    Conversions,
    /// A call that is polled at a fixed pace, beside rivals in its own client.
    SlowCaller,
    Job,
    Semaphore,
    Latch,
    Counter,
    /// Requests that acquire nothing.
    Queries,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lock {
    Mutex,
    /// A mutex that only one task uses.
    Private,
    /// A fenced mutex with a minimum hold time.
    MinHold,
    Reentrant,
    Fair,
    ReadWrite,
    Permits,
    Multi,
    Value,
    Election,
    Quorum,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ClientFault {
    DelayHost,
    ThrottleHost,
    SilenceHost,
    CutHost,
    DelayConnection,
    ThrottleConnection,
    SilenceConnection,
    CutConnection,
    Block,
    Pause,
    Kill,
    /// The runtime of each host is blocked again and again, and runs only briefly in between.
    Stutter,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ServerFault {
    FlushScripts,
    FlushAll,
    DeleteKeys,
    /// A master briefly refuses all writes, as it does without enough replicas.
    RefuseWrites,
    Pause,
    Restart,
    /// The server restarts without the writes since a recent snapshot.
    RestartFromSnapshot,
    /// The server evicts every key with a TTL.
    Evict,
    Failover,
    Switchover,
    /// A replica receives the writes late, and then catches up.
    ReplicaLag,
    Migration,
    /// A master is flushed while it exports a slot, and the migration ends a few seconds later.
    FlushInMigration,
    /// The address moves to the promoted replica, while the old master keeps running.
    SecondMaster,
    /// The sentinels replace a master that only one host can reach.
    CutOffMaster,
    /// A shard of three nodes gets a new master, while one host stays with the old one.
    Split(OldMaster),
    /// A minority of a RedLock's servers fails for so long that the checkers expect progress.
    LastingOutage,
    /// No server accepts a write of any client, for longer than the outage limit.
    Blackout,
}

const TOPOLOGIES: [Topology; 6] = [
    Topology::RedLock,
    Topology::Standalone,
    Topology::HostList,
    Topology::MovingAddress,
    Topology::Sentinel,
    Topology::Cluster,
];

pub(super) const WORK: [Work; 14] = [
    Work::Lock(Lock::Mutex),
    Work::Lock(Lock::Private),
    Work::Lock(Lock::Reentrant),
    Work::Lock(Lock::Fair),
    Work::Lock(Lock::ReadWrite),
    Work::Lock(Lock::Permits),
    Work::Lock(Lock::Multi),
    Work::Lock(Lock::Value),
    Work::Lock(Lock::Election),
    Work::Job,
    Work::Semaphore,
    Work::Latch,
    Work::Counter,
    Work::Queries,
];

const CLIENT_FAULTS: [ClientFault; 11] = [
    ClientFault::DelayHost,
    ClientFault::ThrottleHost,
    ClientFault::SilenceHost,
    ClientFault::CutHost,
    ClientFault::DelayConnection,
    ClientFault::ThrottleConnection,
    ClientFault::SilenceConnection,
    ClientFault::CutConnection,
    ClientFault::Block,
    ClientFault::Pause,
    ClientFault::Kill,
];

fn server_faults(topology: Topology) -> Vec<ServerFault> {
    use ServerFault::{
        DeleteKeys, Failover, FlushScripts, Migration, Pause, Restart, SecondMaster, Switchover,
    };
    let own: &[_] = match topology {
        Topology::MovingAddress => return vec![DeleteKeys, Failover, SecondMaster],
        Topology::RedLock => &[],
        Topology::Standalone => &[DeleteKeys],
        Topology::HostList | Topology::Sentinel => &[DeleteKeys, Failover, Switchover],
        Topology::Cluster => &[Failover, Switchover, Migration],
    };
    [&[FlushScripts, Pause, Restart], own].concat()
}

impl Plan {
    /// Returns the round trip to the replica while keys are deleted.
    pub(super) fn lag_at_deletion(&self) -> Duration {
        Duration::from_millis(if self.waits_for_replica { 300 } else { 0 })
    }

    /// Consecutive seeds take turns, so that a short search covers every topology.
    pub(super) fn topology(seed: u64) -> Topology {
        TOPOLOGIES[usize::try_from(seed).unwrap() % TOPOLOGIES.len()]
    }

    pub(super) fn new(seed: u64) -> Self {
        let mut plan = Self::any(seed, Self::topology(seed));
        match fastrand::u32(..9) {
            // Five is no factor of the number of topologies.
            _ if seed % 5 == 3 => plan.stall_callers(),
            0..4 if plan.topology == Topology::RedLock => plan.split_votes(),
            _ if plan.topology == Topology::RedLock => {}
            0 => plan.load_renewals(),
            1 => plan.delay_waiters(),
            2 => plan.race_stale_holders(),
            3 => plan.wake_waiters(),
            4 => plan.interrupt_holders(),
            5 if plan.topology == Topology::MovingAddress => plan.split_masters(),
            5 if plan.topology != Topology::Cluster => plan.race_hand_offs(),
            _ => {}
        }
        plan
    }

    /// Returns a plan of the search for faults of reentrancy.
    pub(super) fn with_shared_owners(seed: u64) -> Self {
        let topology = Self::topology_with_owners(seed);
        let mut plan = Self {
            work: vec![Work::SharedOwner, Work::Upgrades],
            hosts: 1,
            tasks: 2,
            crowd: 0,
            ..Self::any(seed, topology)
        };
        match fastrand::u32(..4) {
            0 => plan.server_faults = vec![ServerFault::RefuseWrites],
            1 => plan.server_faults.push(ServerFault::RefuseWrites),
            _ => {}
        }
        plan
    }

    pub(super) fn topology_with_owners(seed: u64) -> Topology {
        match Self::topology(seed) {
            Topology::RedLock => Topology::Standalone,
            other => other,
        }
    }

    /// Combines many holds with little bandwidth, which independent choices would rarely do.
    fn load_renewals(&mut self) {
        self.ttl = Duration::from_secs(one_of(&[6, 12, 30]));
        self.crowd = one_of(&[500, 1500]);
        self.crowd_reads = one_in(2);
        self.hosts = 1;
        self.is_sustained = !one_in(3);
        self.work.truncate(1);
        self.client_faults = vec![one_of(&[
            ClientFault::ThrottleHost,
            ClientFault::ThrottleConnection,
        ])];
        if self.client_faults == [ClientFault::ThrottleConnection] && !one_in(3) {
            // The connection must answer each batch promptly, but not all within their leases.
            self.ttl = Duration::from_secs(6);
            self.crowd = 1000;
            self.crowd_reads = true;
            self.has_long_names = true;
        }
        self.server_faults.clear();
    }

    /// Combines long queues of patient callers with long round trips.
    fn delay_waiters(&mut self) {
        self.ttl = Duration::from_secs(one_of(&[3, 6, 6, 12]));
        self.response_timeout = Duration::from_secs(2);
        self.crowd = 0;
        self.hosts = 2;
        self.tasks = 5;
        self.is_sustained = !one_in(3);
        self.patience = None;
        self.work.retain(|work| *work != Work::Lock(Lock::Fair));
        self.work.push(Work::Lock(Lock::Fair));
        self.client_faults = vec![ClientFault::DelayHost];
        self.server_faults.clear();
    }

    /// Combines contention with holders that have not noticed the loss of their locks.
    fn race_stale_holders(&mut self) {
        self.ttl = Duration::from_secs(one_of(&[3, 6]));
        self.crowd = 0;
        self.hosts = 3;
        self.key_tracking = false;
        self.work = [
            Lock::Mutex,
            Lock::Private,
            one_of(&[Lock::ReadWrite, Lock::Value, Lock::Multi]),
        ]
        .map(Work::Lock)
        .into();
        self.client_faults.truncate(1);
        self.server_faults = vec![ServerFault::DeleteKeys];
    }

    /// Combines contention with the absence of any fault that would excuse a late wakeup.
    fn wake_waiters(&mut self) {
        self.ttl = Duration::from_secs(3);
        self.crowd = 0;
        self.hosts = 2;
        self.tasks = one_of(&[1, 2]);
        self.patience = None;
        self.work.retain(|work| *work != Work::Lock(Lock::Mutex));
        self.work.push(Work::Lock(Lock::Mutex));
        self.client_faults.clear();
        self.server_faults.clear();
    }

    /// Combines long leases with the loss of their master, so that no renewal is due soon.
    fn interrupt_holders(&mut self) {
        self.ttl = Duration::from_secs(30);
        self.crowd = 1;
        self.key_tracking = one_in(2);
        self.waits_for_replica = self.topology.has_replicas();
        self.client_faults.clear();
        self.server_faults = vec![if self.topology.has_replicas() {
            ServerFault::Failover
        } else {
            ServerFault::Restart
        }];
    }

    /// Combines renewals with a second master, and with no fault that would excuse a change to it.
    fn split_masters(&mut self) {
        self.ttl = Duration::from_secs(3);
        self.crowd = 1;
        self.work = vec![Work::Lock(Lock::Private)];
        self.client_faults.clear();
        self.server_faults = vec![ServerFault::SecondMaster];
    }

    /// Combines brief contention for one mutex with long pauses.
    fn race_hand_offs(&mut self) {
        self.wake_waiters();
        self.rhythm = Rhythm::Rounds;
        self.tasks = one_of(&[1, 3, 5]);
        self.work = vec![Work::Lock(Lock::Mutex)];
        if one_in(2) {
            self.server_faults = vec![ServerFault::DeleteKeys];
        }
    }

    /// Combines contention with servers that cannot decide a split vote.
    fn split_votes(&mut self) {
        self.ttl = Duration::from_secs(one_of(&[12, 30]));
        self.hosts = 3;
        self.tasks = one_of(&[2, 5]);
        self.rhythm = Rhythm::Bursts;
        self.client_faults.clear();
        self.server_faults = vec![ServerFault::LastingOutage];
    }

    /// Adds callers that stall. Most of these plans have no fault that would excuse a long wait.
    fn stall_callers(&mut self) {
        self.stalling_tasks = one_of(&[1, 3, 3, 10]);
        self.tasks = self.tasks.min(2);
        self.crowd = self.crowd.min(1);
        if self.topology != Topology::RedLock {
            let mut work = WORK.to_vec();
            work.retain(|work| self.stalling_tasks_for(*work) > 0);
            self.work = some_of(&work, if self.stalling_tasks > 3 { 2 } else { 4 });
        }
        if !one_in(3) {
            self.patience = None;
            self.client_faults.clear();
            self.server_faults.clear();
        }
    }

    pub(super) fn stalling_tasks_for(&self, work: Work) -> u32 {
        match work {
            Work::Lock(_) | Work::Semaphore | Work::Job => self.stalling_tasks,
            _ => 0,
        }
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.client_faults.is_empty() || !self.server_faults.is_empty()
    }

    /// Returns `true` if outages begin in the middle of a round of [`Lock::Multi`].
    pub(super) fn interrupts_rounds(&self) -> bool {
        self.multi_outage < OUTAGE_LIMIT
    }

    /// Returns `true` if two faults of clients can be active at once.
    pub(super) fn overlaps_faults(&self) -> bool {
        self.client_faults.len() > 1
    }

    /// Returns `true` if a fault may hide a release from a waiter, which then needs the slow poll.
    pub(super) fn may_lose_notifications(&self) -> bool {
        !self.server_faults.is_empty()
            || !matches!(self.client_faults[..], [] | [ClientFault::DelayHost])
    }

    pub(super) fn any(seed: u64, topology: Topology) -> Self {
        let ttl = Duration::from_secs(one_of(&[1, 3, 6, 12, 30]));
        let (work, crowd) = match topology {
            Topology::RedLock => (vec![Work::Lock(Lock::Quorum)], 0),
            _ => (
                some_of(&WORK, one_of(&[1, 2, 3, 5])),
                one_of(&[0, 0, 0, 0, 1, 1, 1, 1, 30, 30, 300, 2000]),
            ),
        };
        Self {
            seed,
            topology,
            shuffles_servers: topology == Topology::RedLock && one_in(2),
            is_durable: !topology.has_replicas() && one_in(2),
            hosts: fastrand::usize(1..=3),
            ttl,
            response_timeout: Duration::from_millis(one_of(&[500, 2000, 2000, 2000, 5000])),
            renewal_thread: !one_in(5),
            key_tracking: !one_in(5),
            waits_for_replica: topology.has_replicas() && one_in(3),
            has_three_nodes: false,
            has_empty_master: false,
            grace: Grace::Off,
            min_hold: Duration::ZERO,
            wire: if one_in(2) {
                Wire::Plain
            } else {
                Wire::default()
            },
            is_fenced: one_in(2),
            work,
            tasks: one_of(&[1, 2, 2, 5]),
            stalling_tasks: 0,
            rhythm: if one_in(2) {
                Rhythm::Bursts
            } else {
                Rhythm::Random
            },
            patience: one_in(3).then(|| Duration::from_millis(one_of(&[50, 1000, 1000, 3000]))),
            multi_outage: OUTAGE_LIMIT,
            // Many short leases would take most of the search's time.
            crowd: crowd.min(u32::try_from(ttl.as_secs().pow(2)).unwrap() * 30),
            crowd_reads: one_in(3),
            has_long_names: false,
            client_faults: some_of(&CLIENT_FAULTS, one_of(&[0, 1, 1, 1, 1, 2, 3, 11])),
            is_sustained: false,
            stutter: Duration::ZERO,
            server_faults: some_of(&server_faults(topology), one_of(&[0, 0, 1, 1, 6])),
        }
    }

    pub(super) fn builder(&self) -> ClientBuilder {
        let builder = Client::builder()
            .ttl(self.ttl)
            .response_timeout(self.response_timeout)
            .renewal_thread(self.renewal_thread)
            .key_tracking(self.key_tracking)
            .replicas(self.waits_for_replica.into());
        match self.grace {
            Grace::On => builder.failover_grace(self.longest_ttl()),
            Grace::Off => builder,
            Grace::Omitted => builder.failover_grace_off(),
        }
    }

    pub(super) fn has_grace(&self) -> bool {
        self.grace != Grace::Off
    }

    /// Returns how long a new master grants nothing.
    pub(super) fn grace(&self) -> Duration {
        if self.has_grace() {
            self.longest_ttl() + GRACE_SLACK
        } else {
            Duration::ZERO
        }
    }

    /// Returns the TTL of some locks, so that one request can carry different ones.
    pub(super) fn longest_ttl(&self) -> Duration {
        self.ttl + Duration::from_secs(3)
    }

    pub(super) fn any_ttl(&self) -> Duration {
        if one_in(3) {
            self.longest_ttl()
        } else {
            self.ttl
        }
    }

    /// Returns for how long new faults begin.
    pub(super) fn duration(&self) -> Duration {
        match self.rhythm {
            Rhythm::Rounds => ROUND * 40,
            Rhythm::Random | Rhythm::Bursts => {
                Duration::from_secs(30) + self.ttl * 3 + self.grace()
            }
        }
    }

    /// Returns how long a client may take to be connected again after a fault has ended: it has to
    /// give up a connection and an attempt to connect, and to back off.
    pub(super) fn recovery_time(&self) -> Duration {
        self.response_timeout * 2 + CONNECT_TIMEOUT + Duration::from_secs(3)
    }

    /// Returns an upper bound on the bytes that one renewal of each of a host's locks sends.
    pub(super) fn renewal_bytes(&self) -> u32 {
        let per_hold = match (self.crowd_reads, self.has_long_names) {
            (true, true) => 380,
            (true, false) => 300,
            (false, _) => 125,
        };
        // The write before `WAIT` names the keys again.
        let per_hold = if self.waits_for_replica {
            per_hold * 3 / 2
        } else {
            per_hold
        };
        self.crowd * per_hold + BURST
    }

    /// Returns the bytes per second that those renewals need.
    pub(super) fn renewal_rate(&self) -> u32 {
        self.renewal_bytes() * 3 / u32::try_from(self.ttl.as_secs()).unwrap()
    }
}
