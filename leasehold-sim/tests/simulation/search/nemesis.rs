//! Injects the faults of a plan at random times.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::Wire;
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep, timeout};

use super::draw::{any_scale, one_in, one_of, some_of, up_to};
use super::journal::{self, ActiveFault, Fault, record_deletion};
use super::limits::OUTAGE_LIMIT;
use super::plan::{ClientFault, Lock, Plan, Rhythm, ServerFault};
use super::worker::{Shared, next_round};
use super::{counts, crowd, grace, locks};
use crate::world::deployment::{Topology, follow};
use crate::world::environment::cut_off;
use crate::world::link::{Effect, Scope};
use crate::world::server::Server;
use crate::world::split::{OldMaster, Split};
use crate::world::trap::{Point, Trap};
use crate::world::{ConnectionInfo, wire};

const MAX_REFUSAL: Duration = Duration::from_millis(400);
const MAX_BLACKOUT: Duration = OUTAGE_LIMIT.saturating_mul(3);

/// Returns once the last fault has ended.
pub(super) async fn run(shared: &Shared) {
    let plan = &shared.plan;
    let end = now() + plan.duration();
    let on_clients = async || {
        let pace = Pace::new(plan, end);
        while !plan.client_faults.is_empty() && pace.next_fault().await {
            let length = if plan.is_sustained {
                end.saturating_sub(now())
            } else {
                pace.length()
            };
            disturb_client(shared, one_of(&plan.client_faults), length).await;
        }
    };
    let overlapping = async {
        if plan.overlaps_faults() {
            on_clients().await;
        }
    };
    let on_servers = async {
        let mut pace = Pace::new(plan, end);
        // These take little time, and clients need none to recover.
        match plan.server_faults[..] {
            [ServerFault::DeleteKeys] => pace.max_gap = plan.ttl / 2,
            [ServerFault::RefuseWrites] => pace.max_gap = MAX_REFUSAL * 2,
            _ => {}
        }
        let mut first = plan.has_grace().then(|| plan.server_faults[0]);
        while !plan.server_faults.is_empty() && pace.next_fault().await {
            if plan.rhythm == Rhythm::Rounds {
                next_round().await;
            }
            let fault = first.take().unwrap_or_else(|| one_of(&plan.server_faults));
            disturb_servers(shared, fault, pace.length()).await;
            // Otherwise few faults would find a lock that is held.
            if plan.has_grace() && one_in(2) {
                sleep(plan.grace()).await;
            }
        }
    };
    tokio::join!(
        on_clients(),
        overlapping,
        on_servers,
        sleep(plan.duration())
    );
}

/// The timing of a series of faults: few long ones, or many short ones.
struct Pace {
    max_gap: Duration,
    max_length: Duration,
    end: Duration,
}

impl Pace {
    fn new(plan: &Plan, end: Duration) -> Self {
        let speed = one_of(&[1, 1, 1, 4, 16]);
        Self {
            max_gap: plan.recovery_time() * 2 / speed,
            max_length: (plan.ttl * 2 + plan.recovery_time() * 2) / speed,
            end,
        }
    }

    /// Waits for the time of the next fault. Returns `false` if the run is over.
    async fn next_fault(&self) -> bool {
        sleep(up_to(self.max_gap).min(self.end.saturating_sub(now()))).await;
        now() < self.end
    }

    fn length(&self) -> Duration {
        up_to(self.max_length)
    }
}

async fn disturb_client(shared: &Shared, fault: ClientFault, length: Duration) {
    let plan = &shared.plan;
    let hosts = shared.hosts.borrow().clone();
    // The first host holds the most locks.
    let host = if one_in(2) { hosts[0] } else { one_of(&hosts) };
    let begin = |fault| ActiveFault::begin(fault, Some(host));
    match fault {
        ClientFault::DelayHost => impair_host(host, delay(plan), length).await,
        ClientFault::ThrottleHost => {
            let rate = plan.renewal_rate() * one_of(&[1, 4, 4, 4, 5, 16]) / 2;
            impair_host(
                host,
                one_of(&[Effect::Rate(rate), Effect::SharedRate(rate)]),
                length,
            )
            .await;
        }
        ClientFault::SilenceHost => impair_host(host, Effect::Silence, length).await,
        ClientFault::DelayConnection => impair_connection(host, delay(plan), length).await,
        ClientFault::ThrottleConnection => {
            let rate = plan.renewal_rate() / one_of(&[1, 3, 5, 8, 50]);
            impair_connection(host, Effect::Rate(rate), length).await;
        }
        ClientFault::SilenceConnection => impair_connection(host, Effect::Silence, length).await,
        ClientFault::CutHost => {
            let _fault = begin(Fault::Cut);
            wire::cut(Scope::Host(host));
        }
        ClientFault::CutConnection => {
            if let Some(connection) = any_connection(host) {
                // A cut at a random time would hardly ever lose a request or a reply.
                let scope = Scope::Connection(connection.id);
                let point = one_of(&Point::ALL);
                timeout(length, wire::set(Trap::new(scope, vec![], point))).await;
                let _fault = begin(Fault::Cut);
                wire::cut(scope);
            }
        }
        ClientFault::Block => {
            let _fault = (begin(Fault::Block), host.block());
            sleep(length).await;
        }
        ClientFault::Pause => {
            let _fault = (begin(Fault::Pause), host.pause());
            sleep(length).await;
        }
        ClientFault::Stutter => stutter(plan, &hosts, length).await,
        ClientFault::Kill => {
            let _fault = begin(Fault::Kill);
            wire::kill(host);
            let position = hosts.iter().position(|other| *other == host).unwrap();
            shared
                .hosts
                .send_modify(|hosts| hosts[position] = Host::start());
        }
    }
}

/// Continues after `length` for as long as an outage that has begun by then can last.
async fn stutter(plan: &Plan, hosts: &[Host], length: Duration) {
    let begin = |host: &Host| ActiveFault::begin(Fault::Block, Some(*host));
    let _faults = Vec::from_iter(hosts.iter().map(begin));
    let end = now() + length + MAX_BLACKOUT;
    while now() < end {
        let blocks = Vec::from_iter(hosts.iter().map(|host| host.block()));
        sleep(plan.stutter).await;
        drop(blocks);
        sleep(Duration::from_millis(1)).await;
    }
}

/// Returns a delay, which is often close to what a lease or a connection tolerates.
fn delay(plan: &Plan) -> Effect {
    let limit = (plan.ttl / 2).min(plan.response_timeout * 2);
    Effect::Delay(if one_in(3) {
        any_scale(limit * 4, 10)
    } else {
        any_scale(limit, 2)
    })
}

async fn impair_host(host: Host, effect: Effect, length: Duration) {
    let _fault = ActiveFault::begin(Fault::Link(effect), Some(host));
    impair(Scope::Host(host), effect, length).await;
}

async fn impair_connection(host: Host, effect: Effect, length: Duration) {
    let Some(connection) = any_connection(host) else {
        return;
    };
    let has_spare = connection.subscribes
        || wire::open_connections(host)
            .iter()
            .any(|other| other.is_spare_for(&connection));
    let _fault = ActiveFault::begin(Fault::Connection { effect, has_spare }, Some(host));
    impair(Scope::Connection(connection.id), effect, length).await;
}

async fn impair(scope: Scope, effect: Effect, length: Duration) {
    let impairment = wire::impair(scope, effect);
    sleep(length).await;
    drop(impairment);
    // The fault lasts until what it has delayed has arrived.
    match effect {
        Effect::Delay(round_trip) => sleep(round_trip / 2).await,
        Effect::Rate(rate) | Effect::SharedRate(rate) => {
            sleep(Duration::from_secs(1500) / rate).await;
        }
        Effect::Silence => {}
    }
}

/// Chooses an open connection, most often one that runs scripts.
fn any_connection(host: Host) -> Option<ConnectionInfo> {
    let mut connections = wire::open_connections(host);
    if !one_in(3) {
        connections.retain(|connection| connection.runs_scripts);
    }
    fastrand::choice(connections)
}

async fn disturb_servers(shared: &Shared, fault: ServerFault, length: Duration) {
    let Shared {
        plan, deployment, ..
    } = shared;
    let (master, replica) = deployment
        .roles(fastrand::usize(..deployment.shards.len()))
        .await;
    if plan.has_grace() {
        // The fault may remove a marker.
        grace::record_eras(shared).await;
    }
    if fault == ServerFault::SecondMaster {
        let _fault = ActiveFault::begin(Fault::SecondMaster, None);
        deployment.promote(replica.unwrap()).await;
        shared
            .hosts
            .borrow()
            .iter()
            .copied()
            .for_each(cut_renewal_connection);
        sleep(length).await;
    }
    if fault == ServerFault::RestartFromSnapshot {
        let () = master.query(&["SAVE"]).await;
        sleep(any_scale(plan.ttl, 4)).await;
    }
    let active = ActiveFault::begin(consequence(plan, fault), None);
    match fault {
        ServerFault::FlushScripts => return master.query(&["SCRIPT", "FLUSH"]).await,
        ServerFault::FlushAll => return master.query(&["FLUSHALL"]).await,
        ServerFault::DeleteKeys => return delete_keys(plan, master).await,
        ServerFault::RefuseWrites => {
            return refuse_writes(&[master], any_scale(MAX_REFUSAL, 4)).await;
        }
        ServerFault::Pause => return pause(shared, master, replica, length).await,
        ServerFault::CutOffMaster => cut_off_master(shared, master, replica.unwrap(), length).await,
        ServerFault::Split(kind) => split(shared, kind, master, length).await,
        ServerFault::Blackout => black_out(shared).await,
        ServerFault::Restart | ServerFault::RestartFromSnapshot => {
            restart(shared, master, length).await;
        }
        ServerFault::Evict => return master.evict_all().await,
        ServerFault::Failover => fail_over(shared, master, replica.unwrap(), length).await,
        ServerFault::ReplicaLag => {
            let scope = Scope::Between(master.port, replica.unwrap().port);
            let lag = Effect::Delay(any_scale(Duration::from_secs(2), 2));
            impair(scope, lag, length).await;
        }
        ServerFault::Switchover => deployment.switch_over(master, replica.unwrap()).await,
        ServerFault::Migration => deployment.migrate(&any_key(plan), length / 16).await,
        ServerFault::FlushInMigration => flush_in_migration(shared).await,
        ServerFault::SecondMaster => follow(master, replica.unwrap()).await,
        ServerFault::LastingOutage => {
            // Only its start and its end count as faults, so the time between must look healthy.
            drop(active);
            return lose_minority(shared).await;
        }
    }
    deployment.settle().await;
}

fn any_key(plan: &Plan) -> String {
    if one_in(4) {
        crowd::name(0)
    } else {
        counts::name(one_of(&plan.work))
    }
}

/// Leaves the holders the time of a floor to notice the flush, before the slot changes its master.
async fn flush_in_migration(shared: &Shared) {
    let (key, deployment) = (any_key(&shared.plan), &shared.deployment);
    let (source, _) = deployment.masters_by_owner(&key).await;
    let has_one_slot = source.has_one_slot().await;
    let flush = async {
        sleep(up_to(Duration::from_secs(1))).await;
        // A master that exports its last slot has no place for a roster, so nobody restores its locks.
        let _deletion = has_one_slot.then(|| ActiveFault::begin(Fault::Deletion, None));
        if has_one_slot {
            record_deletion(key.clone());
        }
        source.query::<()>(&["FLUSHALL"]).await;
    };
    tokio::join!(deployment.migrate(&key, Duration::from_secs(3)), flush);
}

/// Promotes a `replica` that has missed the last writes of its `master`.
async fn fail_over(shared: &Shared, master: Server, replica: Server, length: Duration) {
    let lag = wire::impair(Scope::BetweenServers, Effect::Silence);
    sleep(up_to(Duration::from_secs(1))).await;
    master.kill();
    wire::cut(Scope::BetweenServers);
    drop(lag);
    shared.deployment.promote(replica).await;
    sleep(length / 4).await;
    shared.deployment.rejoin(master, replica);
}

async fn delete_keys(plan: &Plan, master: Server) {
    // Some renewals then wait for the replica while their keys are deleted.
    let lag = plan.lag_at_deletion();
    let _lag = wire::impair(Scope::BetweenServers, Effect::Delay(lag));
    sleep(lag).await;
    let mut keys = locks::stored(master).await;
    // A MultiLock can lose only some of its locks.
    keys.retain(|_| !one_in(4));
    for key in keys {
        let () = master.query(&["DEL", &key]).await;
        record_deletion(key);
    }
}

async fn pause(shared: &Shared, master: Server, replica: Option<Server>, length: Duration) {
    master.set_paused(true);
    sleep(length).await;
    // Without sentinels or three nodes, a grace does not cover an old master that returns as a master.
    let returns_as_master = shared.plan.has_grace()
        && !shared.plan.has_three_nodes
        && shared.plan.topology == Topology::Cluster
        && replica.unwrap().info("replication", "role").await == "master";
    let _fault = returns_as_master.then(|| ActiveFault::begin(Fault::SecondMaster, None));
    master.set_paused(false);
    shared.deployment.settle().await;
}

/// Separates `master`, one host and sometimes one sentinel from all others.
async fn cut_off_master(shared: &Shared, master: Server, replica: Server, length: Duration) {
    let deployment = &shared.deployment;
    let mut minority = some_of(&deployment.sentinels, fastrand::usize(..2));
    minority.push(master);
    let mut hosts = shared.hosts.borrow().clone();
    let inside = hosts.swap_remove(fastrand::usize(..hosts.len()));
    let _partition = cut_off(deployment, &minority, inside, &hosts);
    deployment.promote(replica).await;
    // Only after the grace can both sides grant a lock.
    sleep(length + shared.plan.grace() * fastrand::u32(..2)).await;
}

async fn split(shared: &Shared, kind: OldMaster, master: Server, length: Duration) {
    let mut hosts = shared.hosts.borrow().clone();
    let inside = hosts.swap_remove(fastrand::usize(..hosts.len()));
    let mut split = Split::begin(&shared.deployment, kind, master, (inside, &hosts)).await;
    // Two holders are most likely around the end of a grace that starts at the promotion.
    let grace = shared.plan.grace();
    sleep(one_of(&[length, grace + length, grace + length])).await;
    split.advance().await;
    sleep(up_to(grace * 2)).await;
    split.end().await;
}

async fn refuse_writes(servers: &[Server], length: Duration) {
    let require = async |replicas| {
        for server in servers {
            server.set_config("min-replicas-to-write", replicas).await;
        }
    };
    require("9").await;
    sleep(length).await;
    require("0").await;
}

/// Makes all servers refuse writes, drop all packets of clients, or refuse connections.
async fn black_out(shared: &Shared) {
    let (plan, servers) = (&shared.plan, shared.deployment.servers());
    let interrupts_round = plan.interrupts_rounds();
    if interrupts_round {
        wait_for_later_member(shared).await;
    }
    let (start, length) = (now(), MAX_BLACKOUT - up_to(OUTAGE_LIMIT));
    // Only on a silent link does every request of that round take its whole time.
    match fastrand::u8(if interrupts_round { 2..3 } else { 0..3 }) {
        0 => refuse_writes(&servers, length).await,
        1 if plan.is_durable => {
            servers.iter().for_each(|server| server.kill());
            sleep(length).await;
            servers.iter().for_each(|server| server.launch(&[]));
        }
        _ => {
            let silence = |host: &Host| wire::impair(Scope::Host(*host), Effect::Silence);
            let _links = Vec::from_iter(shared.hosts.borrow().iter().map(silence));
            sleep(length).await;
        }
    }
    journal::write(|journal| journal.blackouts.push(start..start + length));
    if plan.topology == Topology::RedLock {
        // A server that has restarted does not count toward the quorum until then.
        sleep(plan.longest_ttl()).await;
    }
}

/// Returns when a host sends a request for a member that a MultiLock acquires after others. An outage at
/// a random time would hardly ever begin within a round.
async fn wait_for_later_member(shared: &Shared) {
    let scope = Scope::Host(one_of(&shared.hosts.borrow()));
    let member = locks::name(Lock::Multi) + one_of(&[":d", ":e", ":f"]);
    let mut trap = Trap::new(scope, vec![member], Point::BeforeExecution);
    trap.skip = fastrand::usize(..8);
    if let Some(connection) = timeout(OUTAGE_LIMIT, wire::set(trap)).await {
        wire::resume(connection);
    }
}

/// Makes `host` dial its master's address again, while its main connection stays open.
fn cut_renewal_connection(host: Host) {
    let mut connections = wire::open_connections(host);
    connections.retain(|connection| connection.runs_scripts);
    if let [_main, renewal] = &connections[..] {
        wire::cut(Scope::Connection(renewal.id));
    }
}

/// Makes a minority of the servers fail until the clients have had a long time to recover.
async fn lose_minority(shared: &Shared) {
    let servers = shared.deployment.servers();
    let lost = some_of(&servers, fastrand::usize(1..=(servers.len() - 1) / 2));
    join_all(lost.into_iter().map(|server| lose_server(shared, server))).await;
}

/// Kills `server`, slows it down, or leaves a stale key on it.
async fn lose_server(shared: &Shared, server: Server) {
    let outage = sleep(shared.plan.duration() * 2);
    match fastrand::u8(..3) {
        0 => {
            server.kill();
            outage.await;
            server.launch(&[]);
        }
        1 => {
            let delay = Effect::Delay(any_scale(Duration::from_secs(1), 6));
            let slow_down = |host: &Host| wire::impair(Scope::Link(*host, server.port), delay);
            let _links: Vec<_> = shared.hosts.borrow().iter().map(slow_down).collect();
            outage.await;
        }
        _ => {
            let name = locks::name(Lock::Quorum);
            let hold = "00000000-0000-4000-8000-000000000000:1";
            // Replacing a live hold could cost its holder the majority.
            while server.has_key(&name).await {
                sleep(Duration::from_millis(1)).await;
            }
            let () = match shared.plan.wire {
                Wire::Plain => server.query(&["SET", &name, hold]).await,
                _ => server.query(&["HSET", &name, hold, "1"]).await,
            };
            outage.await;
            let () = server.query(&["DEL", &name]).await;
        }
    }
    drop(ActiveFault::begin(Fault::Minority, None));
}

/// Restarts `master`, and sometimes all other servers of a RedLock with it.
async fn restart(shared: &Shared, master: Server, length: Duration) {
    let is_red_lock = shared.plan.topology == Topology::RedLock;
    let servers = if is_red_lock && one_in(2) {
        shared.deployment.servers()
    } else {
        vec![master]
    };
    servers.iter().for_each(|server| server.kill());
    sleep(any_scale(length, 8)).await;
    servers.iter().for_each(|server| server.launch(&[]));
    if is_red_lock {
        // They do not count toward the quorum until then.
        sleep(shared.plan.longest_ttl()).await;
    }
}

/// Returns the worst that the guarantees page allows for `fault`.
fn consequence(plan: &Plan, fault: ServerFault) -> Fault {
    match (fault, plan.topology) {
        (ServerFault::FlushScripts, _) => Fault::FlushScripts,
        (ServerFault::FlushAll | ServerFault::FlushInMigration, _) => Fault::Flush,
        (ServerFault::Migration, _) => Fault::Migration,
        (ServerFault::RefuseWrites | ServerFault::Blackout | ServerFault::ReplicaLag, _) => {
            Fault::Outage
        }
        (ServerFault::Evict, _) => Fault::Eviction,
        (ServerFault::Restart | ServerFault::RestartFromSnapshot, _) if plan.is_durable => {
            Fault::Outage
        }
        (ServerFault::Pause, Topology::RedLock) | (ServerFault::LastingOutage, _) => {
            Fault::Minority
        }
        (ServerFault::DeleteKeys, _) => Fault::Deletion,
        (
            ServerFault::Restart | ServerFault::RestartFromSnapshot | ServerFault::SecondMaster,
            _,
        ) => Fault::DataLoss,
        (ServerFault::Failover | ServerFault::CutOffMaster | ServerFault::Split(_), _)
        | (ServerFault::Pause, Topology::Sentinel | Topology::Cluster)
        | (ServerFault::Switchover, Topology::Sentinel) => Fault::Failover,
        (ServerFault::Pause | ServerFault::Switchover, _) => Fault::Outage,
    }
}
