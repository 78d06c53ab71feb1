//! What goes wrong during a run.

use std::time::Duration;

use leasehold::Error;
use nix::sys::signal::Signal;
use tokio::time::sleep;

use crate::history::KILLED;
use crate::proxy::{Lane, Pace};
use crate::run::Place;
use crate::worker::{LATCH, LOCKS, POOL};
use crate::{Fleet, Proxy, Random, Run, Server, process};

/// A kind of fault. It strikes again and again, each time for a moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Nemesis {
    /// Nothing.
    Nothing,
    /// A worker stands still for so long.
    StopWorker(Duration),
    /// A worker is killed, and another one starts.
    KillWorker,
    /// All threads of a worker's runtime are blocked for so long.
    BlockWorker(Duration),
    /// The server stands still for so long.
    StopServer(Duration),
    /// The server is killed, and started again with what it had written.
    RestartServer,
    /// The power of the server's machine fails: what was written within the last second may be
    /// gone, unless each write was made sure of.
    PowerCut,
    /// The server cuts all connections of a type: `normal` or `pubsub`.
    CutClients(&'static str),
    /// The server answers nobody for so long.
    HoldAnswers(Duration),
    /// The server forgets its scripts.
    ForgetScripts,
    /// Somebody deletes the keys of the locks.
    Delete,
    /// Somebody breaks the locks of every kind by force-unlock.
    Break,
    /// Somebody empties the server.
    Flush,
    /// The server is at its memory limit for a while. What that means depends on its policy.
    FillMemory,
    /// The server's wall clock jumps by so many seconds.
    ShiftClock(i64),
    /// The proxy cuts every connection.
    Cut,
    /// The proxy holds up what goes in one direction, by so long, on some connections.
    Delay(Lane, Duration),
    /// Nothing gets through the proxy in one direction, for so long.
    Silence(Lane, Duration),
    /// The proxy strikes requests at random: before, in the midst of and after their execution, by
    /// a delay, silence, or an end that one side or both see.
    Disturb,
    /// The master of a lock is killed, and a replica takes over.
    KillMaster,
    /// The master of a lock stands still until a replica has taken over, and then goes on.
    StopMaster,
    /// An operator has a replica take over from the master of a lock.
    HandOver,
    /// A replica takes over that has heard nothing of its master for so long.
    Forget(Duration),
    /// The slot of a lock moves to another master.
    MoveSlot,
    /// One of all that an exclusive lock must bear, on a server that syncs every write.
    Any,
}

const BEARABLE: [Nemesis; 16] = [
    Nemesis::StopWorker(Duration::from_millis(700)),
    Nemesis::StopWorker(Duration::from_secs(3)),
    Nemesis::KillWorker,
    Nemesis::BlockWorker(Duration::from_secs(2)),
    Nemesis::StopServer(Duration::from_millis(700)),
    Nemesis::StopServer(Duration::from_secs(3)),
    Nemesis::RestartServer,
    Nemesis::CutClients("normal"),
    Nemesis::CutClients("pubsub"),
    Nemesis::HoldAnswers(Duration::from_millis(700)),
    Nemesis::ForgetScripts,
    Nemesis::FillMemory,
    Nemesis::Cut,
    Nemesis::Delay(Lane::Replies, Duration::from_millis(300)),
    Nemesis::Silence(Lane::Replies, Duration::from_secs(2)),
    Nemesis::Disturb,
];

impl Nemesis {
    fn is_of_the_network(self) -> bool {
        matches!(
            self,
            Self::Cut | Self::Delay(..) | Self::Silence(..) | Self::Disturb
        )
    }

    /// Returns the minimum number of faults in a run. Slow faults are injected less often.
    pub(crate) fn min_faults(self, place: &Place) -> usize {
        match self {
            Self::Any => BEARABLE.len(),
            Self::KillMaster | Self::StopMaster | Self::HandOver | Self::Forget(_) => match place {
                Place::Several(Fleet::Group(group)) if group.sentinels.is_empty() => 3,
                Place::Several(Fleet::Cluster(_)) => 2,
                // Sentinel takes up to ten seconds to reconfigure the old master.
                _ => 1,
            },
            Self::StopWorker(time)
            | Self::BlockWorker(time)
            | Self::StopServer(time)
            | Self::HoldAnswers(time)
            | Self::Silence(_, time) => {
                if time > Duration::from_secs(1) {
                    2
                } else {
                    4
                }
            }
            Self::PowerCut | Self::Delay(..) | Self::Disturb => 3,
            Self::MoveSlot | Self::RestartServer => 5,
            _ => 8,
        }
    }

    /// Returns the time that workers may take to recover from a fault or a stall.
    pub(crate) fn recovery_time(self, ttl: Duration) -> Duration {
        match self {
            // Without faults no waiter should have to wait for a lease to expire.
            Self::Nothing => Duration::from_secs(1),
            _ => ttl,
        }
    }

    /// Strikes once. Everything is as before when this returns, but for what was forgotten.
    pub(crate) async fn strike(self, run: &mut Run) {
        match self {
            Self::Nothing => sleep(Duration::from_millis(100)).await,
            Self::Any => {
                // Each fault once, then at random.
                let next = BEARABLE.get(run.injected);
                let one = *next.unwrap_or_else(|| run.random.one_of(&BEARABLE));
                Box::pin(one.strike(run)).await;
            }
            Self::Break => {
                run.tell("Break", "", true);
                let client = run.client().await;
                for lock in LOCKS {
                    let broken = client.force_unlock(lock).await;
                    broken.expect("a lock can be broken");
                }
                match client.force_unlock(POOL.0).await {
                    // With no permit out, it is a number like any other.
                    Ok(_) | Err(Error::Protocol(_)) => {}
                    Err(error) => panic!("permits can be taken back: {error}"),
                }
                run.tell("Break", "", false);
            }
            Self::StopWorker(_) | Self::KillWorker | Self::BlockWorker(_) => {
                self.strike_worker(run).await;
            }
            Self::Forget(lag) if run.injected == 0 => self.lose_count_down(run, lag).await,
            _ => {
                let name = format!("{self:?}");
                run.tell(&name, "", true);
                let seed = run.random.number();
                match &mut run.place {
                    Place::Server(_, Some(proxy)) if self.is_of_the_network() => {
                        self.strike_proxy(proxy, seed).await;
                    }
                    Place::Server(server, _) => self.strike_server(server).await,
                    Place::Several(fleet) => {
                        let lock = *run.random.one_of(&LOCKS);
                        fleet.strike(self, lock, &mut run.random).await;
                    }
                    Place::Local(_) => panic!("this fault needs a server"),
                }
                run.tell(&name, "", false);
            }
        }
    }

    /// Injects the fault in the way most likely to cause its violation.
    ///
    /// When a server loses data, a holder normally reconnects and notices before another worker
    /// acquires its lock. So this pauses one worker, which by itself is safe, from just before the
    /// server is killed until the others have reconnected.
    pub(crate) async fn provoke_violation(self, run: &mut Run) {
        let pause_after = match (self, &run.place) {
            (Self::RestartServer, _) => Duration::ZERO,
            (Self::PowerCut, _) => Duration::from_millis(900),
            (Self::Forget(lag), Place::Several(fleet)) => {
                fleet.ready(LATCH.0).await;
                lag
            }
            _ => return self.strike(run).await,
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
        tokio::join!(pause, self.strike(run));
        sleep(Duration::from_millis(700)).await;
        process::signal(pid, Signal::SIGCONT);
    }

    /// Fails over to a replica that has missed an acknowledged count-down of the latch, so that the
    /// final count is wrong whatever the workers do during the `lag`.
    async fn lose_count_down(self, run: &mut Run, lag: Duration) {
        let (name, client) = (format!("{self:?}"), run.client().await);
        run.tell(&name, "", true);
        let Place::Several(fleet) = &mut run.place else {
            panic!("{self:?} needs a replica");
        };
        let deaf = fleet.deafen(LATCH.0).await;
        let counted = client.latch(LATCH.0).count_down().await;
        counted.expect("failed to count down the latch");
        client.close().await;
        sleep(lag).await;
        fleet.forget(LATCH.0, deaf).await;
        run.record_count_down();
        run.tell(&name, "", false);
    }

    async fn strike_worker(self, run: &mut Run) {
        let count = run.workers.len() as u64;
        let index = usize::try_from(run.random.between(0, count)).expect("it is one of few");
        let victim = run.workers[index].plan.name.clone();
        if let Self::KillWorker = self {
            // Stop the worker first, so that it does not keep running after its recorded death.
            run.workers[index].pause();
            run.tell(KILLED, &victim, true);
            run.workers.remove(index).kill().await;
            run.spawn();
            return;
        }
        let name = format!("{self:?}");
        run.tell(&name, &victim, true);
        match self {
            Self::StopWorker(time) => {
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
        run.tell(&name, &victim, false);
    }

    async fn strike_server(self, server: &mut Server) {
        match self {
            Self::StopServer(time) => {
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
            Self::CutClients(kind) => {
                server.query::<u64>(&["CLIENT", "KILL", "TYPE", kind]).await;
            }
            Self::HoldAnswers(time) => {
                let millis = time.as_millis().to_string();
                server
                    .query::<()>(&["CLIENT", "PAUSE", &millis, "ALL"])
                    .await;
                sleep(time).await;
            }
            Self::ForgetScripts => server.query(&["SCRIPT", "FLUSH"]).await,
            Self::Delete => {
                let keys = ["DEL", POOL.0].into_iter().chain(LOCKS);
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
            Self::ShiftClock(seconds) => server.shift_clock(seconds),
            _ => panic!("{self:?} is no fault of a server"),
        }
    }

    async fn strike_proxy(self, proxy: &Proxy, seed: u64) {
        match self {
            Self::Cut => proxy.cut_all(),
            Self::Delay(lane, time) => {
                let mut random = Random::fixed(seed);
                for connection in 0..proxy.connections() {
                    if random.between(0, 2) == 0 {
                        proxy.pace_of(connection, lane, Pace::Delayed(time));
                    }
                }
                sleep(Duration::from_secs(1)).await;
                proxy.pace(lane, Pace::Free);
            }
            Self::Silence(lane, time) => {
                proxy.pace(lane, Pace::Stopped);
                sleep(time).await;
                proxy.pace(lane, Pace::Free);
            }
            Self::Disturb => {
                proxy.disturb(seed, 50);
                sleep(Duration::from_secs(1)).await;
                proxy.calm();
            }
            _ => panic!("{self:?} is no fault of a proxy"),
        }
    }
}
