//! When a RedLock reports that it is lost.

use leasehold_sim::sim::time::sleep;
use leasehold_sim::{Client, RedLock};

use super::{NAME, start_servers};
use crate::scenarios::support::{App, millis, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::count_warnings;

/// What finds out that a key is gone.
#[derive(Clone, Copy, Debug)]
enum Finder {
    DroppedGuard,
    AwaitedRelease,
    Watchdog,
}

fn count_losses() -> usize {
    count_warnings("lock lost")
}

async fn connect(servers: &[Server]) -> (Vec<App>, RedLock) {
    let mut apps = vec![];
    for server in servers {
        apps.push(App::connect(Client::builder().key_tracking(false), &server.url()).await);
    }
    let lock = RedLock::new(apps.iter().map(|app| &app.client), NAME);
    (apps, lock)
}

#[test]
fn a_red_lock_reports_one_loss_and_only_without_a_majority() {
    simulate(async {
        let servers = start_servers(3).await;
        let (_apps, lock) = connect(&servers).await;
        for missing in 1..=3 {
            for finder in [
                Finder::DroppedGuard,
                Finder::AwaitedRelease,
                Finder::Watchdog,
            ] {
                let (guard, before) = (lock.lock().await.unwrap(), count_losses());
                sleep(secs(1)).await;
                for server in &servers[..missing] {
                    assert!(server.query::<bool>(&["DEL", NAME]).await);
                }
                let is_lost = missing > 1;
                match finder {
                    Finder::DroppedGuard => drop(guard),
                    Finder::AwaitedRelease => assert_eq!(guard.release().await.is_err(), is_lost),
                    Finder::Watchdog => {
                        sleep(secs(11)).await;
                        assert_eq!(guard.lease().loss().is_some(), is_lost);
                        assert_eq!(count_losses() - before, usize::from(is_lost));
                    }
                }
                sleep(secs(1)).await;
                let losses = count_losses() - before;
                assert_eq!(losses, usize::from(is_lost), "{missing}, {finder:?}");
            }
        }
    });
}

#[test]
fn a_red_lock_that_regains_each_server_in_turn_reports_no_loss() {
    simulate(async {
        let servers = start_servers(3).await;
        let (_apps, lock) = connect(&servers).await;
        let guard = lock.lock().await.unwrap();
        for server in &servers {
            sleep(secs(25)).await;
            assert!(server.query::<bool>(&["DEL", NAME]).await);
        }
        sleep(secs(25)).await;
        guard.release().await.unwrap();
        assert_eq!(count_losses(), 0);
    });
}

#[test]
fn a_red_lock_reports_its_expiry_once_while_its_runtime_is_blocked() {
    simulate(async {
        let servers = start_servers(3).await;
        let (apps, lock) = connect(&servers).await;
        let _guard = lock.ttl(secs(3)).lock().await.unwrap();
        sleep(millis(100)).await;
        let _blocks = Vec::from_iter(apps.iter().map(|app| app.host.block()));
        servers[0].kill();
        sleep(secs(5)).await;
        assert_eq!(count_losses(), 0);
        servers[1].kill();
        servers[2].kill();
        sleep(secs(5)).await;
        assert_eq!(count_losses(), 1);
    });
}
