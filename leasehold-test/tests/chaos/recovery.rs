//! Contending processes that are killed at random moments, and that recover each other's locks.

use std::cell::{Cell, RefCell};
use std::fs;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_test::{Deployment, HolderProcess, Nemesis, Random, long_timeouts};
use tokio::time::sleep;

/// For each topology.
const KILLS: usize = 340;
const PROCESSES: usize = 5;
const FAILOVERS: [Nemesis; 3] = [
    Nemesis::KillMaster,
    Nemesis::ManualFailover,
    Nemesis::KillMaster,
];

async fn kill_holders(mut servers: Deployment, replicas: &str) {
    // By default, each new master would wait until the long leases of the killed processes had ended.
    let url = servers.url() + "?failover_grace=off";
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().to_str().unwrap();
    let random = RefCell::new(Random::seeded("recovery"));
    let (kills, has_faults) = (Cell::new(0), Cell::new(true));
    let kill_repeatedly = async |_| {
        while kills.get() < KILLS || has_faults.get() {
            let options = ["--replicas", replicas, "--delay", "10"];
            let mut holder =
                HolderProcess::spawn(env!("CARGO_BIN_EXE_crashing"), &url, dir, &options);
            holder.send(&format!("contend {dir}")).await;
            assert_eq!(holder.line().await, "working");
            let lifetime = random.borrow_mut().up_to(Duration::from_millis(100));
            sleep(lifetime).await;
            holder.kill().await;
            kills.set(kills.get() + 1);
            assert_eq!(fs::read_to_string(temp.path().join("violation")).ok(), None);
        }
    };
    let fail_over = async {
        for nemesis in FAILOVERS {
            let due = kills.get() + KILLS / (FAILOVERS.len() + 1);
            while kills.get() < due {
                sleep(Duration::from_millis(10)).await;
            }
            servers.inject(nemesis, "lock", &mut Random::fixed(0)).await;
        }
        has_faults.set(false);
    };
    tokio::join!(join_all((0..PROCESSES).map(kill_repeatedly)), fail_over);

    let client = long_timeouts()
        .recovery_dir(dir)
        .connect(&url)
        .await
        .unwrap();
    client.recover().await.unwrap();
    let forgotten = fs::read_to_string(temp.path().join("forgotten")).unwrap();
    for name in forgotten.lines() {
        assert!(client.mutex(name).is_locked().await.unwrap(), "{name}");
    }
    // A failover can undo the latest releases.
    let remaining = client.list("own:*").await.unwrap().len();
    assert!(remaining <= 2 * PROCESSES * FAILOVERS.len(), "{remaining}");
    let (kills, forgotten) = (kills.get(), forgotten.lines().count());
    eprintln!("{kills} kills, {forgotten} forgotten locks kept, {remaining} left to their TTL");
}

#[tokio::test]
async fn recovery_frees_no_valid_lock_on_a_master_and_its_replica() {
    kill_holders(Deployment::pair().await, "1").await;
}

#[tokio::test]
async fn recovery_frees_no_valid_lock_with_sentinel() {
    kill_holders(Deployment::sentinel().await, "2").await;
}

#[tokio::test]
async fn recovery_frees_no_valid_lock_in_a_cluster() {
    kill_holders(Deployment::cluster().await, "1").await;
}
