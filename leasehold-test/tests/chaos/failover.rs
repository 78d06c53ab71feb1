//! Concurrent callers during failovers, dropped connections and slot migration.
//!
//! No request may execute twice, no reply may reach the wrong caller, no waiter may miss its
//! wake-up, and every lost hold must be reported within the guaranteed time. `./check faults`
//! prints a table with the outage of each scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold::Client;
use leasehold_test::deployment::StaleReplicas;
use leasehold_test::{Deployment, HANG, LongHolds, Nemesis, Random, Workload, eventually, within};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

/// The number of locks with a holder and a waiter throughout a trial: 20 per cluster master.
const LONG_HOLDS: usize = 60;
/// The number of faults in a stress trial.
const STRESS_FAULTS: u32 = 30;
const SLOT_MIGRATIONS: u32 = 20;

/// The rows of the table that `./check faults` prints.
static TABLE: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Limits concurrent trials whatever the number of test threads: each can saturate a core.
static TRIALS: Semaphore = Semaphore::const_new(3);

/// A workload and the fault to inject into it.
struct Trial {
    tasks: usize,
    /// The delay between two iterations of a task.
    pause: Duration,
    nemesis: Nemesis,
    times: u32,
}

impl Trial {
    /// Creates a trial with one failover under moderate load.
    fn failover(nemesis: Nemesis) -> Self {
        Self {
            tasks: 64,
            pause: Duration::from_millis(10),
            nemesis,
            times: 1,
        }
    }

    /// Creates a trial with repeated faults under full load.
    fn stress(nemesis: Nemesis, tasks: usize) -> Self {
        Self {
            tasks,
            pause: Duration::ZERO,
            nemesis,
            times: STRESS_FAULTS,
        }
    }

    /// Runs the trial, adds its row to the table and checks it. Returns the number of lost holds.
    async fn run(self, scenario: &str, deployment: &mut Deployment) -> usize {
        let _permit = TRIALS.acquire().await.unwrap();
        // This trial checks how holders learn of a loss, so they must not restore their locks.
        let url = match self.nemesis {
            Nemesis::LossyFailover(_) => deployment.url() + "?failover_grace=off",
            _ => deployment.url(),
        };
        let [workload, holder, waiter] =
            [client(&url).await, client(&url).await, client(&url).await];
        let setup = Client::builder().response_timeout(HANG).call_timeout(HANG);
        let setup = setup.connect(&deployment.url()).await.unwrap();
        // Stop replication, so that only the master has the locks acquired from now on.
        let stale_replicas = match self.nemesis {
            Nemesis::LossyFailover(_) => {
                Some(deployment.stop_replication(&Workload::lock_name(0)).await)
            }
            _ => None,
        };
        let long_holds = LongHolds::acquire(&holder, &waiter, LONG_HOLDS).await;
        let affected = self.affected(deployment).await;
        let others = (0..self.tasks).filter(|task| !affected.contains(task));
        let others: BTreeSet<_> = others.collect();
        let mut running = Workload::start(&setup, &workload, self.tasks, self.pause).await;
        setup.close().await;
        running.wait_for_progress().await;
        let started = Instant::now();
        self.inject_faults(scenario, deployment, stale_replicas)
            .await;
        wait_for_current_master(&workload, deployment).await;
        running.wait_for_progress().await;
        let again = workload.mutex(&Workload::lock_name(self.tasks));
        let guard = within("a lock", again.lock()).await;
        let guard = guard.expect("locks can be acquired after the fault");
        guard.release().await.expect("the lock is still held");
        let report = running.stop().await;
        let stale = long_holds.undetected_losses(deployment).await;
        let lost = long_holds.lost();
        wait_for_current_master(&holder, deployment).await;
        let hung = long_holds.release_and_count_missed_wakeups().await;
        let outage = |of| match &of {
            of if BTreeSet::is_empty(of) => "-".to_owned(),
            of => report.outage(of, started).as_millis().to_string(),
        };
        let row = format!(
            "{scenario:<44}{:>7}{:>8}{:>8}{:>8}{:>11}{:>6}{:>7}{:>7}{:>6}{hung:>6}{:>6}",
            self.tasks,
            report.grants.len(),
            outage(affected),
            outage(others),
            report.lost_writes,
            lost,
            report.failed,
            report.duplicates.len(),
            report.violations.len(),
            stale.len(),
        );
        record_row(scenario, row);
        assert!(
            report.duplicates.is_empty()
                && report.violations.is_empty()
                && stale.is_empty()
                && hung == 0,
            "{scenario}: {hung} not woken; executed twice: {:?}; wrong: {:?}; stale: {stale:?}",
            report.duplicates,
            report.violations
        );
        lost
    }

    async fn inject_faults(
        &self,
        scenario: &str,
        deployment: &mut Deployment,
        mut stale_replicas: Option<StaleReplicas>,
    ) {
        let mut random = Random::seeded(scenario);
        let indices: Vec<_> = (0..LONG_HOLDS).collect();
        for _ in 0..self.times {
            let key = match self.nemesis {
                Nemesis::MoveSlot => LongHolds::lock_name(*random.one_of(&indices)),
                _ => Workload::lock_name(0),
            };
            match stale_replicas.take() {
                Some(stale_replicas) => deployment.fail_over_to_stale(&key, stale_replicas).await,
                None => deployment.inject(self.nemesis, &key, &mut random).await,
            }
            sleep(random.up_to(Duration::from_millis(60))).await;
        }
    }

    /// Returns the tasks whose master is affected by the fault.
    async fn affected(&self, deployment: &Deployment) -> BTreeSet<usize> {
        let mut affected = BTreeSet::new();
        let victim = deployment.master_of(&Workload::lock_name(0)).await;
        for task in 0..self.tasks {
            if self.times > 1 || deployment.master_of(&Workload::lock_name(task)).await == victim {
                affected.insert(task);
            }
        }
        affected
    }
}

async fn client(url: &str) -> Client {
    let builder = Client::builder()
        .connect_timeout(Duration::from_secs(1))
        .response_timeout(Duration::from_millis(500));
    // These timeouts detect a paused master, but a stall can also trigger them.
    within("connecting", async {
        loop {
            match builder.clone().connect(url).await {
                Ok(client) => return client,
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Waits until `client` reads from the current master. After `SENTINEL FAILOVER` the old master
/// still accepts writes for a while, and a release sent there would be lost.
async fn wait_for_current_master(client: &Client, deployment: &Deployment) {
    let key = format!("{{{}}}:probe", Workload::lock_name(0));
    let master = &deployment.servers()[deployment.master_of(&key).await];
    let written: i64 = master.query(&["INCR", &key]).await;
    eventually("the client uses the current master", async || {
        client.counter(&key).load().await.ok() == Some(written)
    })
    .await;
}

/// Adds a row to the table and rewrites its file.
fn record_row(scenario: &str, row: String) {
    let mut table = TABLE.lock().unwrap_or_else(PoisonError::into_inner);
    table.insert(scenario.to_owned(), row);
    let head = format!(
        "{:<44}  tasks   locks  outage  others  data loss  lost failed  twice wrong  hung stale",
        ""
    );
    let rows: Vec<_> = table.values().map(String::as_str).collect();
    let text = format!("{head}\n{}\n", rows.join("\n"));
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("histories");
    std::fs::create_dir_all(&dir).expect("failed to create a directory");
    std::fs::write(dir.join("failover.txt"), text).expect("failed to write the table");
}

/// Drops connections repeatedly under full load.
async fn drop_connections(topology: &str, mut deployment: Deployment) {
    for tasks in [64, 256] {
        for (kind, what) in [("normal", "connections"), ("pubsub", "subscriptions")] {
            let scenario = format!("{topology}: {what} dropped, {tasks}");
            let trial = Trial::stress(Nemesis::KillClients(kind), tasks);
            trial.run(&scenario, &mut deployment).await;
        }
    }
}

async fn fail_over(
    topology: &str,
    mut deployment: Deployment,
    nemesis: Nemesis,
    what: &str,
) -> usize {
    let scenario = format!("{topology}: {what}");
    Trial::failover(nemesis)
        .run(&scenario, &mut deployment)
        .await
}

macro_rules! failover_tests {
    ($module:ident, $start:ident, $topology:literal) => {
        mod $module {
            use super::*;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn dropped_connections_only_cause_delays() {
                drop_connections($topology, Deployment::$start().await).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn clients_recover_from_a_killed_master() {
                let deployment = Deployment::$start().await;
                fail_over($topology, deployment, Nemesis::KillMaster, "master killed").await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn clients_recover_from_a_paused_master() {
                let deployment = Deployment::$start().await;
                fail_over($topology, deployment, Nemesis::PauseMaster, "master paused").await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn unreplicated_holds_are_reported_lost() {
                let (deployment, nemesis) = (
                    Deployment::$start().await,
                    Nemesis::LossyFailover(Duration::ZERO),
                );
                let lost = fail_over($topology, deployment, nemesis, "stale replica").await;
                assert!(lost > 0, "no hold was lost");
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn clients_follow_a_manual_failover() {
                let deployment = Deployment::$start().await;
                fail_over(
                    $topology,
                    deployment,
                    Nemesis::ManualFailover,
                    "manual failover",
                )
                .await;
            }
        }
    };
}

failover_tests!(pair, pair, "master-replica");
failover_tests!(sentinel, sentinel, "Sentinel");
failover_tests!(cluster, cluster, "Cluster");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slot_migration_under_load_loses_no_holds() {
    let mut deployment = Deployment::cluster().await;
    let trial = Trial {
        times: SLOT_MIGRATIONS,
        ..Trial::stress(Nemesis::MoveSlot, 64)
    };
    let lost = trial.run("Cluster: slot migration", &mut deployment).await;
    assert_eq!(lost, 0);
}
