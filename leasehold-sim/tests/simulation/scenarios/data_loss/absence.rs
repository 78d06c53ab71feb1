//! A restarted server waits for an absent holder, and counts no other client in its place.

use leasehold_sim::MutexGuard;
use leasehold_sim::sim::time::sleep;

use super::{connect, lock, restart};
use crate::scenarios::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

/// A master with a replica, and two clients that know of each other. Each holds a lock.
struct Fleet {
    master: Server,
    present: App,
    present_guard: Option<MutexGuard>,
    absent: App,
    absent_guard: MutexGuard,
}

impl Fleet {
    async fn start() -> Self {
        let servers = Deployment::start(Topology::MovingAddress, "").await;
        let (master, _) = servers.roles(0).await;
        let (present, absent) = (connect(master).await, connect(master).await);
        let present_guard = Some(lock(&present, "lock:a").await);
        let absent_guard = lock(&absent, "lock:b").await;
        sleep(secs(2)).await;
        Self {
            master,
            present,
            present_guard,
            absent,
            absent_guard,
        }
    }

    async fn release_present_guard(&mut self) {
        self.present_guard.take().unwrap().release().await.unwrap();
    }

    /// Waits until the number of entries in the roster has changed.
    async fn entries_change(&self) {
        let fields = || self.master.query::<u32>(&["HLEN", "leasehold:roster"]);
        let before = fields().await;
        while fields().await == before {
            sleep(millis(1)).await;
        }
    }

    /// Restarts the master once `witness` has read its roster, which a longer lease makes it do.
    async fn restart_after_reading_of(&self, witness: &App) {
        let longer = witness.client.mutex("lock:d").ttl(secs(31));
        let _ = tokio::join!(longer.try_lock(), async {
            sleep(millis(50)).await;
            restart(self.master, millis(300)).await;
        });
    }

    async fn assert_rival_waits_for_the_absent_holder(&self) {
        let _rival = lock(&connect(self.master).await, "lock:b").await;
        assert!(!self.absent_guard.is_held());
    }
}

#[test]
fn a_client_that_leaves_a_restarted_server_counts_only_for_itself() {
    simulate(async {
        let mut fleet = Fleet::start().await;
        let _silence = fleet.absent.impair(Effect::Silence);
        fleet.release_present_guard().await;
        restart(fleet.master, millis(300)).await;
        fleet.present.client.clone().close().await;
        fleet.assert_rival_waits_for_the_absent_holder().await;
    });
}

#[test]
fn a_client_that_has_left_before_a_restart_does_not_count_for_an_absent_one() {
    simulate(async {
        let mut fleet = Fleet::start().await;
        let witness = connect(fleet.master).await;
        let _third = lock(&witness, "lock:c").await;
        let _silence = fleet.absent.impair(Effect::Silence);
        let _lag = wire::impair(Scope::BetweenServers, Effect::Silence);
        fleet.release_present_guard().await;
        let crash = async {
            // The leaving client is still waiting for the replica.
            sleep(millis(100)).await;
            fleet.restart_after_reading_of(&witness).await;
        };
        tokio::join!(fleet.present.client.clone().close(), crash);
        fleet.assert_rival_waits_for_the_absent_holder().await;
    });
}

#[test]
fn a_client_that_leaves_again_does_not_count_for_an_absent_one() {
    simulate(async {
        let mut fleet = Fleet::start().await;
        let _distance = fleet.present.impair(Effect::Delay(millis(100)));
        let _lag = wire::impair(Scope::BetweenServers, Effect::Delay(secs(2)));
        fleet.release_present_guard().await;
        fleet.entries_change().await;
        let _silence = fleet.absent.impair(Effect::Silence);
        // The replica has not confirmed the leave in time, so the entry returns.
        fleet.entries_change().await;
        sleep(millis(75)).await;
        restart(fleet.master, millis(300)).await;
        fleet.assert_rival_waits_for_the_absent_holder().await;
    });
}

#[test]
fn a_client_that_is_used_while_it_leaves_does_not_count_for_an_absent_one() {
    simulate(async {
        let mut fleet = Fleet::start().await;
        let witness = connect(fleet.master).await;
        let _third = lock(&witness, "lock:c").await;
        let _distance = fleet.present.impair(Effect::Delay(millis(100)));
        fleet.release_present_guard().await;
        fleet.entries_change().await;
        let _silence = fleet.absent.impair(Effect::Silence);
        let again = fleet.present.client.mutex("lock:a");
        let crash = async {
            // The reply to the leave arrives, but the next reading does not reach the server.
            sleep(millis(25)).await;
            fleet.restart_after_reading_of(&witness).await;
        };
        let _ = tokio::join!(again.try_lock(), crash);
        fleet.assert_rival_waits_for_the_absent_holder().await;
    });
}

#[test]
fn a_client_that_has_joined_in_a_pause_does_not_count_after_a_second_restart() {
    simulate(async {
        let fleet = Fleet::start().await;
        let _silence = fleet.absent.impair(Effect::Silence);
        restart(fleet.master, millis(300)).await;
        let second_restart = async {
            sleep(secs(4)).await;
            restart(fleet.master, millis(300)).await;
        };
        tokio::join!(
            fleet.assert_rival_waits_for_the_absent_holder(),
            second_restart
        );
    });
}
