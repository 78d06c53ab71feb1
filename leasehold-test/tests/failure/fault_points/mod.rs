//! Every point at which a connection can fail: each command of a lock, struck at each place of its
//! way, with the caller still there and with the caller gone.
//!
//! A rival that takes the lock again and again sees that nobody else is in, and that it gets in
//! soon after the subject has let go. Leases are a minute long: what comes sooner was not freed by
//! a TTL.

mod downgrade;
mod fixture;
mod rival;

use std::sync::Arc;
use std::time::Duration;

use leasehold::{Client, Error, Lease, Mutex, MutexGuard, Result, Wire};
use leasehold_test::proxy::{Aim, Point};
use leasehold_test::{HANG, Server};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;

use fixture::Scene;

const LEASE: Duration = Duration::from_secs(60);
/// A renewed lease, renewed for the first time after a third of it.
const TTL: Duration = Duration::from_secs(12);
/// How long the subject bears a missing answer.
const SILENCE: Duration = Duration::from_secs(1);
/// How long it bears a missing server that does not come back.
const OUTAGE: Duration = Duration::from_secs(4);
const MOMENT: Duration = Duration::from_millis(30);

/// What the subject does when it is struck.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Acquire,
    /// A second entry of an owner.
    Enter,
    /// An owner leaves, and is still in.
    Leave,
    Adopt,
    Extend,
    /// What the watchdog does.
    Renew,
    Release,
    ForceUnlock,
    /// The lock is busy, and the subject asks to be told of its end.
    Listen,
    /// It asks once more when it listens.
    AskAgain,
    /// The lock is a fair one and busy, and the subject says that it still waits.
    Attend,
}

impl Step {
    /// Whether the subject waits for a lock that somebody else has.
    fn waits(self) -> bool {
        matches!(self, Self::Listen | Self::AskAgain | Self::Attend)
    }
}

/// How the fault goes on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Cut,
    /// Cut, and so is the next connection before it can be used.
    CutTwice,
    /// Cut, and nobody is there until the caller has its answer or is gone.
    Away,
    Mute,
    /// Mute, and what was on its way arrives when everybody has gone on.
    Late,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flavour {
    Usual,
    Fenced,
    Plain,
    /// The subject may not end its old connections at the server.
    Barred,
    Fair,
    /// The subject reads, and the others write.
    Reader,
    Writer,
}

#[derive(Clone, Copy, Debug)]
struct Cell {
    step: Step,
    flavour: Flavour,
    point: Point,
    ending: Ending,
    /// Whether the caller waits for its answer.
    kept: bool,
}

/// Runs a step at every point.
async fn at_every_point(step: Step, flavour: Flavour) {
    let server = Arc::new(Server::start().await);
    let barred = "ACL SETUSER barred on nopass ~* &* +@all -client";
    let barred: Vec<_> = barred.split(' ').collect();
    server.query::<()>(&barred).await;
    let (local, mut cells) = (LocalSet::new(), JoinSet::new());
    for point in [
        Point::BeforeExecution,
        Point::HalfSent,
        Point::AfterExecution,
    ] {
        for ending in [
            Ending::Cut,
            Ending::CutTwice,
            Ending::Away,
            Ending::Mute,
            Ending::Late,
        ] {
            match (step, ending) {
                // What is broken late may be the next one's lock: nothing tells them apart.
                (Step::ForceUnlock, Ending::Late) => continue,
                // Nobody is there to listen to.
                (Step::Listen, Ending::Away) => continue,
                _ => {}
            }
            for kept in [true, false] {
                let cell = Cell {
                    step,
                    flavour,
                    point,
                    ending,
                    kept,
                };
                let scene = Scene::new(Arc::clone(&server), cell);
                cells.spawn_local_on(async { scene.await.run().await }, &local);
            }
        }
    }
    let all = async {
        while let Some(cell) = cells.join_next().await {
            cell.unwrap();
        }
    };
    local.run_until(all).await;
    assert!(server.keys().await.iter().all(|key| key.contains("token")));
}

#[tokio::test]
async fn an_acquire_may_fail_anywhere() {
    at_every_point(Step::Acquire, Flavour::Usual).await;
}

#[tokio::test]
async fn an_acquire_may_fail_anywhere_and_arrive_late() {
    at_every_point(Step::Acquire, Flavour::Barred).await;
}

#[tokio::test]
async fn a_fenced_acquire_may_fail_anywhere() {
    at_every_point(Step::Acquire, Flavour::Fenced).await;
}

#[tokio::test]
async fn a_plain_acquire_may_fail_anywhere() {
    at_every_point(Step::Acquire, Flavour::Plain).await;
}

#[tokio::test]
async fn a_subscription_may_fail_anywhere() {
    at_every_point(Step::Listen, Flavour::Usual).await;
}

#[tokio::test]
async fn a_second_try_may_fail_anywhere() {
    at_every_point(Step::AskAgain, Flavour::Usual).await;
}

#[tokio::test]
async fn an_owners_entry_may_fail_anywhere() {
    at_every_point(Step::Enter, Flavour::Usual).await;
}

#[tokio::test]
async fn an_owners_leaving_may_fail_anywhere() {
    at_every_point(Step::Leave, Flavour::Usual).await;
}

#[tokio::test]
async fn an_adoption_may_fail_anywhere() {
    at_every_point(Step::Adopt, Flavour::Usual).await;
}

#[tokio::test]
async fn a_plain_adoption_may_fail_anywhere() {
    at_every_point(Step::Adopt, Flavour::Plain).await;
}

#[tokio::test]
async fn an_extension_may_fail_anywhere() {
    at_every_point(Step::Extend, Flavour::Usual).await;
}

#[tokio::test]
async fn a_renewal_may_fail_anywhere() {
    at_every_point(Step::Renew, Flavour::Usual).await;
}

#[tokio::test]
async fn a_plain_renewal_may_fail_anywhere() {
    at_every_point(Step::Renew, Flavour::Plain).await;
}

#[tokio::test]
async fn a_release_may_fail_anywhere() {
    at_every_point(Step::Release, Flavour::Usual).await;
}

#[tokio::test]
async fn a_plain_release_may_fail_anywhere() {
    at_every_point(Step::Release, Flavour::Plain).await;
}

#[tokio::test]
async fn a_force_unlock_may_fail_anywhere() {
    at_every_point(Step::ForceUnlock, Flavour::Usual).await;
}

#[tokio::test]
async fn a_plain_force_unlock_may_fail_anywhere() {
    at_every_point(Step::ForceUnlock, Flavour::Plain).await;
}

#[tokio::test]
async fn a_fair_acquire_may_fail_anywhere() {
    at_every_point(Step::Acquire, Flavour::Fair).await;
}

#[tokio::test]
async fn a_second_fair_try_may_fail_anywhere() {
    at_every_point(Step::AskAgain, Flavour::Fair).await;
}

#[tokio::test]
async fn a_sign_of_life_may_fail_anywhere() {
    at_every_point(Step::Attend, Flavour::Fair).await;
}

#[tokio::test]
async fn a_fair_release_may_fail_anywhere() {
    at_every_point(Step::Release, Flavour::Fair).await;
}

#[tokio::test]
async fn a_fair_force_unlock_may_fail_anywhere() {
    at_every_point(Step::ForceUnlock, Flavour::Fair).await;
}

#[tokio::test]
async fn a_read_may_fail_anywhere() {
    at_every_point(Step::Acquire, Flavour::Reader).await;
}

#[tokio::test]
async fn a_readers_second_try_may_fail_anywhere() {
    at_every_point(Step::AskAgain, Flavour::Reader).await;
}

#[tokio::test]
async fn a_readers_entry_may_fail_anywhere() {
    at_every_point(Step::Enter, Flavour::Reader).await;
}

#[tokio::test]
async fn a_readers_leaving_may_fail_anywhere() {
    at_every_point(Step::Leave, Flavour::Reader).await;
}

#[tokio::test]
async fn a_readers_renewal_may_fail_anywhere() {
    at_every_point(Step::Renew, Flavour::Reader).await;
}

#[tokio::test]
async fn a_readers_release_may_fail_anywhere() {
    at_every_point(Step::Release, Flavour::Reader).await;
}

#[tokio::test]
async fn a_write_may_fail_anywhere() {
    at_every_point(Step::Acquire, Flavour::Writer).await;
}

#[tokio::test]
async fn a_writers_release_may_fail_anywhere() {
    at_every_point(Step::Release, Flavour::Writer).await;
}

impl Cell {
    fn mutex(self, client: &Client) -> Mutex {
        let mutex = client.mutex(&format!("{self:?}")).outage(self.patience());
        let mutex = match self.step {
            Step::Renew => mutex.ttl(TTL),
            // A fixed lease is only looked at.
            Step::Adopt => mutex.ttl(LEASE),
            _ => mutex.fixed_lease(LEASE),
        };
        match self.flavour {
            Flavour::Usual | Flavour::Barred => mutex,
            // By their clients.
            Flavour::Fair | Flavour::Reader | Flavour::Writer => mutex,
            Flavour::Fenced => mutex.fenced(),
            Flavour::Plain => mutex.wire(Wire::Plain),
        }
    }

    /// How long a call of the subject lasts at most.
    fn patience(self) -> Duration {
        match self.ending {
            Ending::Away => OUTAGE,
            _ => HANG,
        }
    }

    /// The subject's response timeout. Only a muted connection needs it to fire.
    fn response_timeout(self) -> Duration {
        match self.ending {
            Ending::Mute | Ending::Late => SILENCE,
            Ending::Cut | Ending::CutTwice | Ending::Away => HANG,
        }
    }

    /// The request that is struck.
    fn aim(self) -> Aim {
        let [acquire, release, renew, force_unlock] = match self.flavour {
            Flavour::Usual | Flavour::Fenced | Flavour::Barred => [
                "mutex_acquire",
                "mutex_release",
                "renew",
                "mutex_force_unlock",
            ],
            Flavour::Plain => [
                "plain_acquire",
                "plain_release",
                "plain_renew",
                "plain_force_unlock",
            ],
            Flavour::Fair => ["fair_acquire", "fair_release", "renew", "fair_force_unlock"],
            Flavour::Reader => ["rw_read", "rw_release", "rw_renew", "rw_force_unlock"],
            Flavour::Writer => ["mutex_acquire", "rw_release", "renew", "rw_force_unlock"],
        };
        match self.step {
            Step::Listen => Aim::command("SUBSCRIBE"),
            Step::AskAgain => Aim::script(acquire).nth(2),
            Step::Attend => Aim::script("fair_attend"),
            Step::Acquire | Step::Enter => Aim::script(acquire),
            Step::Leave | Step::Release => Aim::script(release),
            Step::Adopt | Step::Extend | Step::Renew => Aim::script(renew),
            Step::ForceUnlock => Aim::script(force_unlock),
        }
    }
}

/// Does what is to be struck. What it gets is returned, too.
async fn act(step: Step, mutex: Mutex, guard: Option<MutexGuard>) -> Result<Option<MutexGuard>> {
    let guard = || guard.expect("this step needs a guard");
    match step {
        Step::Acquire | Step::Enter => mutex.lock().await.map(Some),
        Step::Listen | Step::AskAgain | Step::Attend => mutex.lock().await.map(Some),
        Step::Leave | Step::Release => guard().release().await.map(|()| None),
        Step::Adopt => mutex.adopt(guard().forget()).await.map(Some),
        Step::Extend => guard().extend(LEASE).await.map(|()| None),
        Step::Renew => renewed(guard().lease()).await.map(|()| None),
        Step::ForceUnlock => mutex.force_unlock().await.map(|_| None),
    }
}

/// Returns when the watchdog has renewed a lease.
async fn renewed(lease: Lease) -> Result<()> {
    let mut left = lease.remaining();
    loop {
        sleep(MOMENT * 5).await;
        let now = lease.remaining();
        if now.is_zero() {
            return Err(Error::Lost("it ran out"));
        }
        if now > left {
            return Ok(());
        }
        left = now;
    }
}
