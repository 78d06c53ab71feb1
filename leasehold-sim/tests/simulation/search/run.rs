//! One run: starts the servers and hosts, injects the faults, lets everything finish, and checks.
//!
//! After the faults have ended, every call must finish and no lock may remain. Unless a fault can
//! lose a notification, waiters have no slow poll, which would hide a missed wakeup.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, testing};
use leasehold_test::history::EventKind;
use leasehold_test::history::event::nanos;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::journal::{self, AnomalyKind, Call};
use super::oracles::Oracles;
use super::plan::{Lock, Plan, Rhythm, ServerFault, Work};
use super::worker::{Shared, Worker};
use super::{
    conversions, counts, crowd, grace, locks, monitor, nemesis, owners, slow_callers, upgrades,
};
use crate::world::deployment::{Deployment, Topology};
use crate::world::runner::fail;
use crate::world::server::DURABLE;
use crate::world::timeline::note;

/// How long a lock may be free while a call waits for it. The slow poll takes longer.
pub(super) const SLACK: Duration = Duration::from_millis(1200);
/// The same for one mutex on a healthy link. Even a waiter without a subscription polls less often.
const ROUND_SLACK: Duration = Duration::from_millis(500);
/// The number of violations of each kind that a failure prints.
const MAX_REPORTED: usize = 2;

pub(super) async fn run(plan: Plan) {
    note!("{plan:?}");
    let shared = set_up(plan).await;
    let plan = &shared.plan;
    // A lock that a fault has left behind must expire first.
    let recovery = plan.recovery_time() + plan.longest_ttl();
    journal::record(EventKind::Run {
        seed: plan.seed,
        ttl: nanos(recovery),
        slack: nanos(if plan.rhythm == Rhythm::Rounds {
            ROUND_SLACK
        } else {
            SLACK
        }),
    });
    let supervisors: JoinSet<_> = (0..plan.hosts)
        .map(|position| supervise(shared, position))
        .collect();
    let eras = plan.has_grace().then(|| tokio::spawn(grace::watch(shared)));
    sleep(Duration::from_millis(500)).await;
    if plan.has_grace() {
        // The first use of a server starts a grace.
        sleep(plan.grace()).await;
        grace::expect_grant(shared, "before the faults").await;
    }
    nemesis::run(shared).await;
    note!("the faults have ended");
    sleep(recovery + SLACK * 3).await;
    if plan.has_grace() {
        grace::expect_grant(shared, "after the last grace").await;
    }
    shared.is_over.send_replace(true);
    let hosts = timeout(plan.duration() + recovery, supervisors.join_all()).await;
    let hosts = hosts
        .unwrap_or_else(|| fail(&format!("{plan:?}\nhang: a call did not finish")))
        .concat();
    // The last key may outlast its release.
    sleep(plan.min_hold).await;
    if let Some(eras) = eras {
        eras.abort();
    }
    inspect_servers(shared).await;
    let oracles = Oracles {
        plan,
        journal: journal::take(),
        voters: shared.deployment.urls().len(),
        hosts: hosts
            .into_iter()
            .map(|host| (host.to_string(), host))
            .collect(),
    };
    let violations = oracles.violations();
    if !violations.is_empty() {
        fail(&format!("{plan:?}\n{}", summarize(&violations)));
    }
}

async fn set_up(plan: Plan) -> &'static Shared {
    let mut settings = if plan.is_durable { DURABLE } else { "" }.to_owned();
    if plan.server_faults.contains(&ServerFault::Evict) {
        settings += "\nmaxmemory 1gb\nmaxmemory-policy volatile-random";
    }
    let mut deployment = if plan.has_three_nodes {
        Deployment::with_three_nodes(plan.topology).await
    } else {
        Deployment::start(plan.topology, &settings).await
    };
    if plan.has_empty_master {
        deployment.add_shard().await;
    }
    if plan.topology == Topology::RedLock {
        // A new server does not count toward the quorum until then.
        sleep(plan.longest_ttl() + Duration::from_secs(2)).await;
        if plan.is_durable && !plan.server_faults.contains(&ServerFault::FlushAll) {
            // Equal clocks would order the fencing tokens by themselves.
            let counter = format!("redisson_lock_token:{{{}}}", locks::name(Lock::Quorum));
            let () = deployment.servers()[0]
                .query(&["SET", &counter, "4000000000000000"])
                .await;
        }
    }
    let client = Client::connect(&deployment.urls()[0]).await.unwrap();
    for work in &plan.work {
        counts::initialize(&client, *work).await.unwrap();
    }
    client.close().await;
    Box::leak(Box::new(Shared {
        hosts: watch::Sender::new((0..plan.hosts).map(|_| Host::start()).collect()),
        is_over: watch::Sender::new(false),
        committed: Mutex::default(),
        job_runs: Mutex::default(),
        plan,
        deployment,
    }))
}

/// Runs the program on the host at `position`, and on each that replaces it. Returns all of them.
async fn supervise(shared: &'static Shared, position: usize) -> Vec<Host> {
    let mut started = vec![];
    let mut hosts = shared.hosts.subscribe();
    loop {
        let host = hosts.borrow()[position];
        let has_crowd = position == 0 && started.is_empty();
        started.push(host);
        journal::record(EventKind::Started {
            worker: host.to_string(),
        });
        tokio::select! {
            biased;
            _ = hosts.wait_for(|hosts| hosts[position] != host) => {}
            _ = host.spawn(program(shared, has_crowd)) => return started,
            () = monitor::watch(&shared.plan, host) => {}
        }
    }
}

async fn program(shared: &'static Shared, has_crowd: bool) {
    let plan = &shared.plan;
    let mut clients = vec![];
    for url in shared.deployment.urls() {
        let client = connect(plan, &url).await;
        testing::set_slow_poll(&client, plan.may_lose_notifications());
        clients.push(client);
    }
    let worker = |number| Worker {
        shared,
        clients: clients.clone(),
        number,
    };
    let mut tasks = JoinSet::new();
    if has_crowd {
        tasks.spawn(crowd::hold(worker(0)));
    }
    for work in &plan.work {
        for number in 0..plan.tasks + plan.stalling_tasks_for(*work) {
            tasks.spawn(repeat(worker(number), *work));
        }
    }
    tasks.join_all().await;
    // Dropped guards are released in the background, and after a reconnect again for 3 s.
    sleep(SLACK + Duration::from_secs(3)).await;
    let stats: Vec<_> = clients.iter().map(testing::stats).collect();
    note!("{stats:?}");
    journal::record(EventKind::Exited {
        message: stats[0].woken_by_message,
        gap: stats[0].woken_by_gap,
        poll: stats[0].woken_to_look,
        timer: stats[0].woken_by_timer,
        left: stats.iter().map(|stats| stats.left()).sum(),
    });
}

/// Retries, because a host that replaces a killed one can start during a fault.
async fn connect(plan: &Plan, url: &str) -> Client {
    loop {
        let started = now();
        match plan.builder().connect(url).await {
            Ok(client) => return client,
            Err(error) => journal::report(AnomalyKind::Unreachable, started, error.to_string()),
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn repeat(worker: Worker, work: Work) {
    let mut owner = None;
    worker.think().await;
    while !worker.is_over() {
        match work {
            Work::Lock(lock) => locks::cycle(&worker, lock).await,
            Work::SharedOwner => {
                let owner = owner.get_or_insert_with(|| worker.client().owner());
                owners::cycle(&worker, owner).await;
            }
            Work::Upgrades => upgrades::cycle(&worker, &worker.client().owner()).await,
            Work::Conversions => conversions::cycle(&worker).await,
            Work::SlowCaller => slow_callers::cycle(&worker).await,
            Work::Job => counts::run_job(&worker).await,
            Work::Semaphore => counts::use_semaphore(&worker).await,
            Work::Latch => counts::count_down(&worker).await,
            Work::Counter => counts::increment(&worker).await,
            Work::Queries => {
                let name = counts::name(work);
                let mutex = worker.client().mutex(&name);
                let is_locked = worker
                    .attempt(&Call::start(vec![name]), mutex.is_locked())
                    .await;
                assert_ne!(is_locked, Some(true), "a lock without users is locked");
            }
        }
        worker.think().await;
    }
}

/// Records the final counts, and the locks that remain.
async fn inspect_servers(shared: &Shared) {
    let client = Client::connect(&shared.deployment.urls()[0]).await.unwrap();
    for work in &shared.plan.work {
        counts::record_final(&client, *work).await.unwrap();
    }
    for server in shared.deployment.servers() {
        let mut left = locks::stored(server).await;
        // A deleted lock leaves the lease keys of its readers to expire.
        if !shared.plan.server_faults.contains(&ServerFault::DeleteKeys) {
            left.extend(
                server
                    .query::<Vec<String>>(&["KEYS", "*rwlock_timeout*"])
                    .await,
            );
        }
        journal::record(EventKind::Leftovers { left });
    }
}

/// Lists the first violations of each kind.
fn summarize(violations: &[String]) -> String {
    let mut counts = BTreeMap::new();
    let mut lines = vec![];
    for violation in violations {
        let kind = violation.split([':', '(']).next().unwrap();
        let count: &mut usize = counts.entry(kind).or_default();
        *count += 1;
        if *count <= MAX_REPORTED {
            lines.push(violation.replace('\0', "\\0"));
        }
    }
    format!("{}\nin total: {counts:?}", lines.join("\n"))
}
