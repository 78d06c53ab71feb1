//! Many callers on several servers while masters fail, connections are cut and slots move: what
//! they are told, and how long nobody gets a lock.
//!
//! `./check faults` shows a table of all cells. Nothing may be executed twice, no reply may go to
//! another caller, no waiter may be slept through, and no hold may be taken for held for longer
//! than the guarantees say.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold::Client;
use leasehold_test::fleet::Deaf;
use leasehold_test::{Crowd, Fleet, HANG, Lasting, Nemesis, Random, eventually, within};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

/// Locks that are held and waited for meanwhile: twenty for each master of a cluster.
const CHANNELS: usize = 60;
/// How often connections are cut.
const OFTEN: u32 = 30;
const SLOT_MOVES: u32 = 20;

/// What `./check faults` shows at the end.
static TABLE: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Limits concurrent trials whatever the number of test threads: each can saturate a core.
static TRIALS: Semaphore = Semaphore::const_new(3);

/// Who asks, and what happens to them.
struct Trial {
    tasks: usize,
    /// Between two rounds of a task.
    pause: Duration,
    nemesis: Nemesis,
    times: u32,
}

impl Trial {
    /// Another server takes over, while some ask now and then.
    fn takeover(nemesis: Nemesis) -> Self {
        Self {
            tasks: 64,
            pause: Duration::from_millis(10),
            nemesis,
            times: 1,
        }
    }

    /// The same happens often, while all ask without a pause.
    fn flat_out(nemesis: Nemesis, tasks: usize) -> Self {
        Self {
            tasks,
            pause: Duration::ZERO,
            nemesis,
            times: OFTEN,
        }
    }

    /// Runs it, puts its row into the table, and ends the test where something is wrong. How many
    /// holds were lost.
    async fn run(self, cell: &str, fleet: &mut Fleet) -> usize {
        let _permit = TRIALS.acquire().await.unwrap();
        let [crowd, holder, waiter] = [
            client(fleet).await,
            client(fleet).await,
            client(fleet).await,
        ];
        let setup = Client::builder().response_timeout(HANG).call_timeout(HANG);
        let setup = setup.connect(&fleet.url()).await.unwrap();
        // What is taken from now on, nobody but the master knows.
        let deaf = match self.nemesis {
            Nemesis::Forget(_) => Some(fleet.deafen(&Crowd::lock(0)).await),
            _ => None,
        };
        let lasting = Lasting::take(&holder, &waiter, CHANNELS).await;
        let struck = self.struck(fleet).await;
        let others = (0..self.tasks).filter(|task| !struck.contains(task));
        let others: BTreeSet<_> = others.collect();
        let mut running = Crowd::start(&setup, &crowd, self.tasks, self.pause).await;
        setup.close().await;
        running.wait_for_progress().await;
        let begun = Instant::now();
        self.inject_faults(cell, fleet, deaf).await;
        wait_for_current_master(&crowd, fleet).await;
        running.wait_for_progress().await;
        let again = crowd.mutex(&Crowd::lock(self.tasks));
        let guard = within("a lock", again.lock()).await;
        let guard = guard.expect("it can be had again");
        guard.release().await.expect("it is held");
        let tally = running.end().await;
        let kept = lasting.wrongly_kept(fleet).await;
        let lost = lasting.lost();
        wait_for_current_master(&holder, fleet).await;
        let deaf = lasting.not_woken().await;
        let outage = |of| match &of {
            of if BTreeSet::is_empty(of) => "-".to_owned(),
            of => tally.outage(of, begun).as_millis().to_string(),
        };
        let row = format!(
            "{cell:<44}{:>7}{:>8}{:>8}{:>8}{:>11}{:>6}{:>7}{:>7}{:>6}{deaf:>6}{:>6}",
            self.tasks,
            tally.grants.len(),
            outage(struck),
            outage(others),
            tally.forgotten,
            lost,
            tally.failed,
            tally.twice.len(),
            tally.wrong.len(),
            kept.len(),
        );
        tell(cell, row);
        assert!(
            tally.twice.is_empty() && tally.wrong.is_empty() && kept.is_empty() && deaf == 0,
            "{cell}: {deaf} not woken; executed twice: {:?}; wrong: {:?}; kept: {kept:?}",
            tally.twice,
            tally.wrong
        );
        lost
    }

    async fn inject_faults(&self, cell: &str, fleet: &mut Fleet, mut deaf: Option<Deaf>) {
        let mut random = Random::seeded(cell);
        let channels: Vec<_> = (0..CHANNELS).collect();
        for _ in 0..self.times {
            let key = match self.nemesis {
                Nemesis::MoveSlot => Lasting::lock(*random.one_of(&channels)),
                _ => Crowd::lock(0),
            };
            match deaf.take() {
                Some(deaf) => fleet.forget(&key, deaf).await,
                None => fleet.strike(self.nemesis, &key, &mut random).await,
            }
            sleep(random.up_to(Duration::from_millis(60))).await;
        }
    }

    /// The tasks whose master is struck.
    async fn struck(&self, fleet: &Fleet) -> BTreeSet<usize> {
        let mut struck = BTreeSet::new();
        let victim = fleet.master_of(&Crowd::lock(0)).await;
        for task in 0..self.tasks {
            if self.times > 1 || fleet.master_of(&Crowd::lock(task)).await == victim {
                struck.insert(task);
            }
        }
        struck
    }
}

async fn client(fleet: &Fleet) -> Client {
    let builder = Client::builder()
        .connect_timeout(Duration::from_secs(1))
        .response_timeout(Duration::from_millis(500));
    // These timeouts detect a paused master, but a stall can also trigger them.
    within("connecting", async {
        loop {
            match builder.clone().connect(&fleet.url()).await {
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
async fn wait_for_current_master(client: &Client, fleet: &Fleet) {
    let key = format!("{{{}}}:probe", Crowd::lock(0));
    let master = &fleet.servers()[fleet.master_of(&key).await];
    let written: i64 = master.query(&["INCR", &key]).await;
    eventually("the client uses the current master", async || {
        client.counter(&key).load().await.ok() == Some(written)
    })
    .await;
}

/// Puts a row into the table.
fn tell(cell: &str, row: String) {
    let mut table = TABLE.lock().unwrap_or_else(PoisonError::into_inner);
    table.insert(cell.to_owned(), row);
    let head = format!(
        "{:<44}  tasks   locks  outage  others  forgotten  lost failed  twice wrong  deaf  kept",
        ""
    );
    let rows: Vec<_> = table.values().map(String::as_str).collect();
    let text = format!("{head}\n{}\n", rows.join("\n"));
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("histories");
    std::fs::create_dir_all(&dir).expect("a directory can be made");
    std::fs::write(dir.join("masters.txt"), text).expect("the table can be written");
}

/// Connections end again and again while everybody asks without a pause.
async fn cut(topology: &str, mut fleet: Fleet) {
    for tasks in [64, 256] {
        for (kind, what) in [("normal", "connections"), ("pubsub", "subscriptions")] {
            let cell = format!("{topology}: {what} are cut, {tasks}");
            let trial = Trial::flat_out(Nemesis::CutClients(kind), tasks);
            trial.run(&cell, &mut fleet).await;
        }
    }
}

async fn take_over(topology: &str, mut fleet: Fleet, nemesis: Nemesis, what: &str) -> usize {
    let cell = format!("{topology}: {what}");
    Trial::takeover(nemesis).run(&cell, &mut fleet).await
}

macro_rules! takeovers {
    ($module:ident, $start:ident, $topology:literal) => {
        mod $module {
            use super::*;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn cut_connections_cost_nothing_but_time() {
                cut($topology, Fleet::$start().await).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn a_killed_master_is_followed() {
                let fleet = Fleet::$start().await;
                take_over($topology, fleet, Nemesis::KillMaster, "a master is killed").await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn a_stopped_master_is_left() {
                let fleet = Fleet::$start().await;
                take_over($topology, fleet, Nemesis::StopMaster, "a master stops").await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn what_the_next_master_has_not_heard_of_is_told_lost() {
                let (fleet, nemesis) = (Fleet::$start().await, Nemesis::Forget(Duration::ZERO));
                let lost = take_over($topology, fleet, nemesis, "a replica knows nothing").await;
                assert!(lost > 0, "the next master has heard of all");
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn a_change_by_hand_is_followed() {
                let fleet = Fleet::$start().await;
                take_over($topology, fleet, Nemesis::HandOver, "a change by hand").await;
            }
        }
    };
}

takeovers!(pair, pair, "master-replica");
takeovers!(sentinel, watched, "Sentinel");
takeovers!(cluster, cluster, "Cluster");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slots_that_move_under_load_cost_nobody_anything() {
    let mut fleet = Fleet::cluster().await;
    let trial = Trial {
        times: SLOT_MOVES,
        ..Trial::flat_out(Nemesis::MoveSlot, 64)
    };
    let lost = trial.run("Cluster: slots move", &mut fleet).await;
    assert_eq!(lost, 0);
}
