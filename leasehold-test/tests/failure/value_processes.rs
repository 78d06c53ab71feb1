//! Processes that share a mutex's value while they are paused, killed, cut off and failed over.

use std::cell::{Cell, RefCell};

use futures_util::future::join_all;
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::time::{TEST_TIMEOUT, eventually_within};
use leasehold_test::{HolderProcess, NO_SYNC_DELAY, Proxy, Server, eventually, long_timeouts};

const PROGRAM: &str = env!("CARGO_BIN_EXE_value_user");
const PROCESSES: usize = 5;
/// Each of these happens twice, to a holder that has read the counter.
const FAULTS: [Fault; 5] = [
    Fault::Pause("write"),
    Fault::Pause("unchecked"),
    Fault::Kill,
    Fault::Cut(Direction::Requests),
    Fault::Cut(Direction::Replies),
];

#[derive(Clone, Copy)]
enum Fault {
    Pause(&'static str),
    Kill,
    Cut(Direction),
}

#[derive(Debug, Default)]
struct Tally {
    acknowledged: Cell<usize>,
    unknown: Cell<usize>,
    /// The outcomes of the writes that were delayed until other holders had written.
    stale: RefCell<Vec<String>>,
    faults: Cell<usize>,
    is_in_fault: Cell<bool>,
}

impl Tally {
    async fn reaches(&self, count: usize) {
        eventually_within(TEST_TIMEOUT, "more writes", async || {
            self.acknowledged.get() >= count
        })
        .await;
    }

    async fn work(&self, proxy: &Proxy, mode: &str) {
        let spawn = || HolderProcess::spawn(PROGRAM, &proxy.url(), "x", &[mode]);
        let mut process = spawn();
        while self.acknowledged.get() < 1_000 || self.faults.get() < 10 {
            assert_eq!(process.line().await, "read");
            let faults = self.faults.get();
            let is_due = faults < 10 && self.acknowledged.get() > 90 * faults;
            let outcome = if is_due && !self.is_in_fault.replace(true) {
                let outcome = self.inject(FAULTS[faults % 5], &mut process, proxy).await;
                self.faults.set(faults + 1);
                self.is_in_fault.set(false);
                outcome
            } else {
                process.send("write").await;
                process.line().await
            };
            match outcome.as_str() {
                "acknowledged" => self.acknowledged.update(|count| count + 1),
                "unknown" | "kill" => self.unknown.update(|count| count + 1),
                _ => {}
            }
            if outcome == "kill" {
                process.kill().await;
                process = spawn();
            } else {
                process.send("again").await;
            }
        }
    }

    async fn inject(&self, fault: Fault, process: &mut HolderProcess, proxy: &Proxy) -> String {
        // Each other process may still report one earlier write.
        let others_have_written = self.reaches(self.acknowledged.get() + PROCESSES);
        match fault {
            Fault::Kill => {
                process.send("write").await;
                return "kill".to_owned();
            }
            Fault::Pause(write) => {
                process.pause();
                others_have_written.await;
                process.resume();
                process.send(write).await;
            }
            Fault::Cut(direction) => {
                proxy.set_flow(direction, Flow::Stopped);
                process.send("write").await;
                others_have_written.await;
                proxy.set_flow(direction, Flow::Immediate);
                if let Direction::Replies = direction {
                    proxy.disconnect_all();
                    return process.line().await;
                }
            }
        }
        let outcome = process.line().await;
        self.stale.borrow_mut().push(outcome.clone());
        outcome
    }
}

/// Returns the outcomes of all writes, and the final count, which `read` queries.
#[expect(clippy::print_stdout, reason = "the tally explains a failure")]
async fn increment(mode: &str, read: &[&str]) -> (Tally, usize) {
    let mut master = Server::start_with(&NO_SYNC_DELAY).await;
    let mut replica = Server::start_with(&NO_SYNC_DELAY).await;
    replica.restart_as_replica_of(master.port()).await;
    master.wait_for_replicas(1).await;
    let proxies = join_all((0..PROCESSES).map(|_| Proxy::start(master.port()))).await;
    let tally = Tally::default();
    let workers = join_all(proxies.iter().map(|proxy| tally.work(proxy, mode)));
    tokio::join!(workers, async {
        for count in [300, 700] {
            tally.reaches(count).await;
            master.kill();
            std::mem::swap(&mut master, &mut replica);
            master.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
            for proxy in &proxies {
                proxy.set_upstream(master.port());
                proxy.disconnect_all();
            }
            replica.restart_as_replica_of(master.port()).await;
        }
    });
    let count = master.query(read).await;
    println!("{mode}: count {count}, {tally:?}");
    (tally, count)
}

#[tokio::test]
async fn a_guarded_counter_loses_no_acknowledged_increment() {
    let (tally, count) = increment("guarded", &["HGET", "{x}:leasehold_value", "value"]).await;
    let (acknowledged, stale) = (tally.acknowledged.get(), tally.stale.take());
    assert!((acknowledged..=acknowledged + tally.unknown.get()).contains(&count));
    assert!(!stale.contains(&"acknowledged".to_owned()));
    // The client itself refuses two. Others are unknown if their connection ends.
    assert!(stale.iter().filter(|outcome| *outcome == "lost").count() > 2);
}

#[tokio::test]
async fn a_counter_with_get_and_set_loses_increments() {
    let (tally, count) = increment("unguarded", &["GET", "count"]).await;
    assert!(count < tally.acknowledged.get());
}

#[tokio::test]
async fn a_hundred_callers_compute_once_and_once_more_after_a_kill() {
    for kills in [0, 1] {
        let server = Server::start().await;
        let finish = long_timeouts()
            .connect(&server.url())
            .await
            .unwrap()
            .latch("finish");
        server.query::<()>(&["SET", "finish", "1"]).await;
        let spawn = |index: usize| {
            HolderProcess::spawn(
                PROGRAM,
                &server.url(),
                "x",
                &["compute", &index.to_string()],
            )
        };
        let mut processes: Vec<_> = (0..10).map(spawn).collect();
        let computing = async || {
            server
                .query::<Vec<usize>>(&["LRANGE", "computing", "0", "-1"])
                .await
        };
        eventually("every process waits", async || {
            server.subscribers("redisson_lock__channel:{x}").await == 10
                && !computing().await.is_empty()
        })
        .await;
        if kills > 0 {
            processes.remove(computing().await[0]).kill().await;
        }
        finish.count_down().await.unwrap();
        let results = join_all(processes.iter_mut().map(HolderProcess::line)).await;
        let computed = computing().await;
        assert_eq!(computed.len(), 1 + kills);
        assert_eq!(
            results,
            vec![computed[kills].to_string().repeat(10); 10 - kills]
        );
    }
}
