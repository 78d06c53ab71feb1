//! Fault injection for chaos runs.

use std::time::Duration;

use leasehold::Error;
use nix::sys::signal::Signal;
use tokio::time::sleep;

use crate::history::KILLED;
use crate::proxy::{Direction, Flow};
use crate::run::Store;
use crate::worker::{LATCH, LOCKS, PERMITS};
use crate::{Deployment, Proxy, Random, Run, Server, process};

/// A kind of fault. A run injects it repeatedly, each time briefly.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Nemesis {
    /// No fault.
    NoFault,
    /// Pauses a worker for the given time.
    PauseWorker(Duration),
    /// Kills a worker and starts a new one.
    KillWorker,
    /// Blocks all threads of a worker's runtime for the given time.
    BlockWorker(Duration),
    /// Pauses the server for the given time.
    PauseServer(Duration),
    /// Kills the server and restarts it with its persisted data.
    RestartServer,
    /// Simulates a power failure, which loses the last second of writes.
    PowerCut,
    /// Kills all connections of one type: `normal` or `pubsub`.
    KillClients(&'static str),
    /// Suspends all clients with `CLIENT PAUSE` for the given time.
    PauseClients(Duration),
    /// Flushes the server's script cache.
    FlushScripts,
    /// Deletes the keys of the locks.
    Delete,
    /// Force-unlocks every lock.
    ForceUnlock,
    /// Runs `FLUSHALL`.
    Flush,
    /// Briefly puts the server over its memory limit. The effect depends on the eviction policy.
    FillMemory,
    /// Shifts the server's wall clock by the given number of seconds.
    ShiftClock(i64),
    /// Closes every connection at the proxy.
    Disconnect,
    /// Delays traffic in one direction by the given time, on some connections.
    Delay(Direction, Duration),
    /// Blocks traffic in one direction for the given time.
    Blackhole(Direction, Duration),
    /// Delays, stalls or disconnects random requests before, during or after their execution.
    FlakyNetwork,
    /// Kills a lock's master and fails over to a replica.
    KillMaster,
    /// Pauses a lock's master until a replica has been promoted, and then resumes it.
    PauseMaster,
    /// Performs a manual failover of a lock's master.
    ManualFailover,
    /// Fails over to a replica that lags by the given time.
    LossyFailover(Duration),
    /// Moves a lock's slot to another master.
    MoveSlot,
    /// A mix of the faults that an exclusive lock must tolerate on a server that syncs every write.
    Any,
}

const TOLERATED: [Nemesis; 16] = [
    Nemesis::PauseWorker(Duration::from_millis(700)),
    Nemesis::PauseWorker(Duration::from_secs(3)),
    Nemesis::KillWorker,
    Nemesis::BlockWorker(Duration::from_secs(2)),
    Nemesis::PauseServer(Duration::from_millis(700)),
    Nemesis::PauseServer(Duration::from_secs(3)),
    Nemesis::RestartServer,
    Nemesis::KillClients("normal"),
    Nemesis::KillClients("pubsub"),
    Nemesis::PauseClients(Duration::from_millis(700)),
    Nemesis::FlushScripts,
    Nemesis::FillMemory,
    Nemesis::Disconnect,
    Nemesis::Delay(Direction::Replies, Duration::from_millis(300)),
    Nemesis::Blackhole(Direction::Replies, Duration::from_secs(2)),
    Nemesis::FlakyNetwork,
];

impl Nemesis {
    fn is_network_fault(self) -> bool {
        matches!(
            self,
            Self::Disconnect | Self::Delay(..) | Self::Blackhole(..) | Self::FlakyNetwork
        )
    }

    /// Returns the minimum number of faults in a run. Slow faults are injected less often.
    pub(crate) fn min_faults(self, store: &Store) -> usize {
        match self {
            Self::Any => TOLERATED.len(),
            Self::KillMaster
            | Self::PauseMaster
            | Self::ManualFailover
            | Self::LossyFailover(_) => match store {
                Store::Replicated(Deployment::Group(group)) if group.sentinels.is_empty() => 3,
                Store::Replicated(Deployment::Cluster(_)) => 2,
                // Sentinel takes up to ten seconds to reconfigure the old master.
                _ => 1,
            },
            Self::PauseWorker(time)
            | Self::BlockWorker(time)
            | Self::PauseServer(time)
            | Self::PauseClients(time)
            | Self::Blackhole(_, time) => {
                if time > Duration::from_secs(1) {
                    2
                } else {
                    4
                }
            }
            Self::PowerCut | Self::Delay(..) | Self::FlakyNetwork => 3,
            Self::MoveSlot | Self::RestartServer => 5,
            _ => 8,
        }
    }

    /// Returns the time that workers may take to recover from a fault or a stall.
    pub(crate) fn recovery_time(self, ttl: Duration) -> Duration {
        match self {
            // Without faults no waiter should have to wait for a lease to expire.
            Self::NoFault => Duration::from_secs(1),
            // New locks pause on a master that may have lost its data.
            Self::RestartServer
            | Self::PowerCut
            | Self::KillMaster
            | Self::PauseMaster
            | Self::ManualFailover
            | Self::LossyFailover(_)
            | Self::Any => ttl + Duration::from_secs(3),
            _ => ttl,
        }
    }

    /// Injects the fault once and reverts it. Only lost data is not restored.
    pub(crate) async fn inject(self, run: &mut Run) {
        match self {
            Self::NoFault => sleep(Duration::from_millis(100)).await,
            Self::Any => {
                // Each fault once, then at random.
                let next = TOLERATED.get(run.injected);
                let one = *next.unwrap_or_else(|| run.random.one_of(&TOLERATED));
                Box::pin(one.inject(run)).await;
            }
            Self::ForceUnlock => {
                run.record_fault("Break", "", true);
                let client = run.client().await;
                for lock in LOCKS {
                    let unlocked = client.force_unlock(lock).await;
                    unlocked.expect("failed to force-unlock");
                }
                match client.force_unlock(PERMITS.0).await {
                    // Without held permits, the semaphore is indistinguishable from a counter.
                    Ok(_) | Err(Error::Protocol(_)) => {}
                    Err(error) => panic!("failed to revoke the permits: {error}"),
                }
                run.record_fault("Break", "", false);
            }
            Self::PauseWorker(_) | Self::KillWorker | Self::BlockWorker(_) => {
                self.inject_on_worker(run).await;
            }
            Self::LossyFailover(lag) if run.injected == 0 => self.lose_count_down(run, lag).await,
            _ => {
                let name = format!("{self:?}");
                run.record_fault(&name, "", true);
                let seed = run.random.number();
                match &mut run.store {
                    Store::Server(_, Some(proxy)) if self.is_network_fault() => {
                        self.inject_on_proxy(proxy, seed).await;
                    }
                    Store::Server(server, _) => self.inject_on_server(server).await,
                    Store::Replicated(deployment) => {
                        let lock = *run.random.one_of(&LOCKS);
                        deployment.inject(self, lock, &mut run.random).await;
                    }
                    Store::Local(_) => panic!("this fault needs a server"),
                }
                run.record_fault(&name, "", false);
            }
        }
    }

    /// Injects the fault in the way most likely to cause its violation.
    ///
    /// When a server loses data, a holder normally reconnects and notices before another worker
    /// acquires its lock. So this pauses one worker, which by itself is safe, from just before the
    /// server is killed until the others have reconnected.
    pub(crate) async fn provoke_violation(self, run: &mut Run) {
        let pause_after = match (self, &run.store) {
            (Self::RestartServer, _) => Duration::ZERO,
            (Self::PowerCut, _) => Duration::from_millis(900),
            (Self::LossyFailover(lag), Store::Replicated(deployment)) => {
                deployment.synced_master(LATCH.0).await;
                lag
            }
            _ => return self.inject(run).await,
        };
        let worker = &run.workers[run.injected % run.workers.len()];
        let pid = worker.pid();
        // The worker records the pause itself, as a stall.
        let pause = async {
            if !pause_after.is_zero() {
                sleep(pause_after).await;
            }
            process::signal(pid, Signal::SIGSTOP);
        };
        tokio::join!(pause, self.inject(run));
        sleep(Duration::from_millis(700)).await;
        process::signal(pid, Signal::SIGCONT);
    }

    /// Fails over to a replica that has missed an acknowledged count-down of the latch, so that the
    /// final count is wrong whatever the workers do during the `lag`.
    async fn lose_count_down(self, run: &mut Run, lag: Duration) {
        let (name, client) = (format!("{self:?}"), run.client().await);
        run.record_fault(&name, "", true);
        let Store::Replicated(deployment) = &mut run.store else {
            panic!("{self:?} needs a replica");
        };
        let stale = deployment.stop_replication(LATCH.0).await;
        let counted = client.latch(LATCH.0).count_down().await;
        counted.expect("failed to count down the latch");
        client.close().await;
        sleep(lag).await;
        deployment.fail_over_to_stale(LATCH.0, stale).await;
        run.record_count_down();
        run.record_fault(&name, "", false);
    }

    async fn inject_on_worker(self, run: &mut Run) {
        let count = run.workers.len() as u64;
        let index = usize::try_from(run.random.between(0, count)).expect("index out of range");
        let victim = run.workers[index].plan.name.clone();
        if let Self::KillWorker = self {
            // Stop the worker first, so that it does not keep running after its recorded death.
            run.workers[index].pause();
            run.record_fault(KILLED, &victim, true);
            run.workers.remove(index).kill().await;
            run.spawn();
            return;
        }
        let name = format!("{self:?}");
        run.record_fault(&name, &victim, true);
        match self {
            Self::PauseWorker(time) => {
                run.workers[index].pause();
                sleep(time).await;
                run.workers[index].resume();
            }
            Self::BlockWorker(time) => {
                run.workers[index].block(time).await;
                sleep(time).await;
            }
            _ => {}
        }
        run.record_fault(&name, &victim, false);
    }

    async fn inject_on_server(self, server: &mut Server) {
        match self {
            Self::PauseServer(time) => {
                server.pause();
                sleep(time).await;
                server.resume();
            }
            Self::RestartServer => {
                server.kill();
                sleep(Duration::from_millis(100)).await;
                server.restart().await;
            }
            Self::PowerCut => server.restart_without_last_second().await,
            Self::KillClients(kind) => {
                server.query::<u64>(&["CLIENT", "KILL", "TYPE", kind]).await;
            }
            Self::PauseClients(time) => {
                let millis = time.as_millis().to_string();
                server
                    .query::<()>(&["CLIENT", "PAUSE", &millis, "ALL"])
                    .await;
                sleep(time).await;
            }
            Self::FlushScripts => server.query(&["SCRIPT", "FLUSH"]).await,
            Self::Delete => {
                let keys = ["DEL", PERMITS.0].into_iter().chain(LOCKS);
                server.query::<u64>(&keys.collect::<Vec<_>>()).await;
            }
            Self::Flush => server.query(&["FLUSHALL"]).await,
            Self::FillMemory => {
                server
                    .query::<()>(&["CONFIG", "SET", "maxmemory", "1"])
                    .await;
                sleep(Duration::from_millis(200)).await;
                server
                    .query::<()>(&["CONFIG", "SET", "maxmemory", "0"])
                    .await;
            }
            Self::ShiftClock(seconds) => server.shift_clock(seconds).await,
            _ => panic!("{self:?} is not a server fault"),
        }
    }

    async fn inject_on_proxy(self, proxy: &Proxy, seed: u64) {
        match self {
            Self::Disconnect => proxy.disconnect_all(),
            Self::Delay(direction, time) => {
                let mut random = Random::fixed(seed);
                for connection in 0..proxy.connections() {
                    if random.between(0, 2) == 0 {
                        proxy.set_connection_flow(connection, direction, Flow::Delayed(time));
                    }
                }
                sleep(Duration::from_secs(1)).await;
                proxy.set_flow(direction, Flow::Immediate);
            }
            Self::Blackhole(direction, time) => {
                proxy.set_flow(direction, Flow::Stopped);
                sleep(time).await;
                proxy.set_flow(direction, Flow::Immediate);
            }
            Self::FlakyNetwork => {
                proxy.inject_random(seed, 50);
                sleep(Duration::from_secs(1)).await;
                proxy.clear_faults();
            }
            _ => panic!("{self:?} is not a proxy fault"),
        }
    }
}
