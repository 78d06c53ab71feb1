//! A service moves from rslock to Leasehold and back, one replica at a time, as the manual describes.
#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{Client, Wire};
use leasehold_test::{HANG, LONG, Server, long_timeouts};
use rslock::LockManager;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const NAME: &str = "lock:orders:42";
const WORK: Duration = Duration::from_millis(2);
/// How many requests every replica serves after each step of the deploy.
const REQUESTS_PER_STEP: u32 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    Old,
    New,
}

enum Replica {
    Old(LockManager),
    New(Client),
}

impl Replica {
    async fn start(version: Version, url: &str) -> Self {
        match version {
            Version::Old => Self::Old(LockManager::new(vec![url])),
            Version::New => Self::New(
                long_timeouts()
                    .wire(Wire::Plain)
                    .connect(url)
                    .await
                    .unwrap(),
            ),
        }
    }

    async fn serve(&self, is_held: &Cell<bool>) {
        let work = async {
            assert!(!is_held.replace(true), "two holders");
            sleep(WORK).await;
            is_held.set(false);
        };
        match self {
            Self::Old(manager) => {
                let lock = manager.acquire_no_guard(NAME, LONG).await.unwrap();
                work.await;
                manager.unlock(&lock).await;
            }
            Self::New(client) => {
                let guard = client.mutex(NAME).fixed_lease(LONG).lock().await.unwrap();
                work.await;
                guard.release().await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn three_replicas_roll_from_rslock_and_back_without_an_overlap_or_a_failure() {
    let server = Server::start().await;
    let is_held = Cell::new(false);
    let versions = [(); 3].map(|()| Cell::new(Version::Old));
    let (served, mut progress) = watch::channel([0; 3]);
    let run_replica = async |index: usize| -> () {
        loop {
            let version = versions[index].get();
            let replica = Replica::start(version, &server.url()).await;
            while versions[index].get() == version {
                replica.serve(&is_held).await;
                served.send_modify(|served| served[index] += 1);
                sleep(WORK * 8).await;
            }
            if let Replica::New(client) = replica {
                client.close().await;
            }
        }
    };
    let deploy = async {
        for target in [Version::New, Version::Old] {
            for version in &versions {
                version.set(target);
                served.send_replace([0; 3]);
                let step = progress
                    .wait_for(|served| served.iter().all(|count| *count >= REQUESTS_PER_STEP));
                timeout(HANG, step)
                    .await
                    .expect("no replica starves")
                    .unwrap();
            }
        }
    };
    tokio::select! {
        _ = join_all((0..3).map(&run_replica)) => unreachable!("the replicas keep running"),
        () = deploy => {}
    }
}
