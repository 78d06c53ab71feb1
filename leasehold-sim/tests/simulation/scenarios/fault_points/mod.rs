//! Connection faults at every point of every lock command, with the call either awaited or
//! canceled.
//!
//! A rival client acquires the lock in a loop. It checks mutual exclusion, and that the lock
//! becomes free soon after the client under test (the subject) releases it. Leases last a minute,
//! so expiry cannot hide a missing release.

mod fixture;
mod rival;

use std::time::Duration;

use leasehold_sim::sim::time::sleep;
use leasehold_sim::{Client, Error, Lease, Mutex, MutexGuard, Result, Wire};
use leasehold_test::scripts::hashes;

use crate::world::link::Scope;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::trap::{Point, Trap};
use fixture::Fixture;

const LEASE: Duration = Duration::from_secs(60);
/// The TTL of a renewed lease. The first renewal is due after a third of it.
const TTL: Duration = Duration::from_secs(12);
/// The subject's response timeout on a muted connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The subject's outage timeout when the server stays unreachable.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long any step may take. No lease expires in that time.
const HANG: Duration = Duration::from_secs(20);
const SHORT_DELAY: Duration = Duration::from_millis(30);

/// The operation that the fault interrupts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    Acquire,
    /// A second acquire by the same owner.
    ReentrantAcquire,
    /// A release that leaves the owner's outer hold in place.
    ReentrantRelease,
    Adopt,
    Extend,
    /// A renewal by the watchdog.
    Renew,
    Release,
    /// The second command of a native release.
    Publish,
    ForceUnlock,
    /// The `SUBSCRIBE` of a waiter.
    Subscribe,
    /// The waiter's second attempt, after it has subscribed.
    Retry,
    /// The heartbeat of a waiter for a fair lock.
    Heartbeat,
}

impl Operation {
    /// Returns `true` if the subject waits for a lock that another client holds.
    fn is_waiting(self) -> bool {
        matches!(self, Self::Subscribe | Self::Retry | Self::Heartbeat)
    }
}

/// What happens to the connection at the fault point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    Cut,
    /// Like `Cut`, and the next connection is closed during its handshake.
    CutTwice,
    /// Like `Cut`, and the server is unreachable until the call returns or is canceled.
    Unreachable,
    Mute,
    /// Like `Mute`, but the buffered data is delivered after all clients have moved on.
    DeliverLate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Variant {
    Default,
    Fenced,
    Plain,
    /// The subject may not run `CLIENT KILL`, so a request on an old connection can still execute.
    NoClientKill,
    Fair,
    /// The subject is a reader, and the other clients are writers.
    Reader,
    Writer,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    operation: Operation,
    variant: Variant,
    point: Point,
    failure: Failure,
    /// `true` if the caller awaits the result, `false` if it cancels the call.
    awaited: bool,
}

/// Runs an operation under every combination of fault point, failure and cancellation.
async fn at_every_point(operation: Operation, variant: Variant) {
    let server = Server::start("").await;
    let acl = "ACL SETUSER restricted on nopass ~* &* +@all -client";
    let acl: Vec<_> = acl.split(' ').collect();
    server.query::<()>(&acl).await;
    for point in Point::ALL {
        for failure in [
            Failure::Cut,
            Failure::CutTwice,
            Failure::Unreachable,
            Failure::Mute,
            Failure::DeliverLate,
        ] {
            match (operation, failure) {
                // A delayed force-unlock cannot be kept from removing the next holder's lock.
                (Operation::ForceUnlock, Failure::DeliverLate) => continue,
                // The subject could not open its pub/sub connection.
                (Operation::Subscribe, Failure::Unreachable) => continue,
                _ => {}
            }
            for awaited in [true, false] {
                let case = Case {
                    operation,
                    variant,
                    point,
                    failure,
                    awaited,
                };
                Fixture::new(server, case).await.run().await;
            }
        }
    }
    let keys: Vec<String> = server.query(&["KEYS", "*Case*"]).await;
    assert!(keys.iter().all(|key| key.contains("token")), "{keys:?}");
}

#[test]
fn acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Acquire, Variant::Default));
}

#[test]
fn acquire_without_client_kill_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Acquire, Variant::NoClientKill));
}

#[test]
fn fenced_acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Acquire, Variant::Fenced));
}

#[test]
fn plain_acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Acquire, Variant::Plain));
}

#[test]
fn subscribe_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Subscribe, Variant::Default));
}

#[test]
fn acquire_retry_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Retry, Variant::Default));
}

#[test]
fn reentrant_acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(
        Operation::ReentrantAcquire,
        Variant::Default,
    ));
}

#[test]
fn reentrant_release_tolerates_any_connection_fault() {
    simulate(at_every_point(
        Operation::ReentrantRelease,
        Variant::Default,
    ));
}

#[test]
fn adopt_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Adopt, Variant::Default));
}

#[test]
fn plain_adopt_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Adopt, Variant::Plain));
}

#[test]
fn extend_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Extend, Variant::Default));
}

#[test]
fn renewal_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Renew, Variant::Default));
}

#[test]
fn plain_renewal_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Renew, Variant::Plain));
}

#[test]
fn release_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Release, Variant::Default));
}

#[test]
fn the_publish_of_a_release_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Publish, Variant::Default));
}

#[test]
fn plain_release_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Release, Variant::Plain));
}

#[test]
fn force_unlock_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::ForceUnlock, Variant::Default));
}

#[test]
fn plain_force_unlock_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::ForceUnlock, Variant::Plain));
}

#[test]
fn fair_acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Acquire, Variant::Fair));
}

#[test]
fn fair_acquire_retry_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Retry, Variant::Fair));
}

#[test]
fn fair_heartbeat_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Heartbeat, Variant::Fair));
}

#[test]
fn fair_release_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Release, Variant::Fair));
}

#[test]
fn fair_force_unlock_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::ForceUnlock, Variant::Fair));
}

#[test]
fn read_acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Acquire, Variant::Reader));
}

#[test]
fn read_acquire_retry_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Retry, Variant::Reader));
}

#[test]
fn reentrant_read_acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::ReentrantAcquire, Variant::Reader));
}

#[test]
fn reentrant_read_release_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::ReentrantRelease, Variant::Reader));
}

#[test]
fn read_renewal_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Renew, Variant::Reader));
}

#[test]
fn read_release_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Release, Variant::Reader));
}

#[test]
fn write_acquire_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Acquire, Variant::Writer));
}

#[test]
fn write_release_tolerates_any_connection_fault() {
    simulate(at_every_point(Operation::Release, Variant::Writer));
}

impl Case {
    fn mutex(self, client: &Client) -> Mutex {
        let mutex = client
            .mutex(&format!("{self:?}"))
            .outage(self.call_timeout());
        let mutex = match self.operation {
            Operation::Renew => mutex.ttl(TTL),
            // Adopting a fixed lease would only read it.
            Operation::Adopt => mutex.ttl(LEASE),
            _ => mutex.fixed_lease(LEASE),
        };
        match self.variant {
            Variant::Default | Variant::NoClientKill => mutex,
            // `Fixture::new` configures these on the client.
            Variant::Fair | Variant::Reader | Variant::Writer => mutex,
            Variant::Fenced => mutex.fenced(),
            Variant::Plain => mutex.wire(Wire::Plain),
        }
    }

    /// Returns the subject's call and outage timeout.
    fn call_timeout(self) -> Duration {
        match self.failure {
            Failure::Unreachable => OUTAGE_TIMEOUT,
            _ => HANG,
        }
    }

    /// The subject's response timeout. Only a muted connection needs it to fire.
    fn response_timeout(self) -> Duration {
        match self.failure {
            Failure::Mute | Failure::DeliverLate => RESPONSE_TIMEOUT,
            Failure::Cut | Failure::CutTwice | Failure::Unreachable => HANG,
        }
    }

    /// Selects the request that triggers the fault.
    fn trap(self, scope: Scope) -> Trap {
        let [acquire, release, renew, force_unlock] = match self.variant {
            Variant::Default | Variant::Fenced | Variant::NoClientKill => [
                "mutex_acquire",
                "mutex_release",
                "renew",
                "mutex_force_unlock",
            ],
            Variant::Plain => [
                "plain_acquire",
                "plain_release",
                "plain_renew",
                "plain_force_unlock",
            ],
            Variant::Fair => ["fair_acquire", "fair_release", "renew", "fair_force_unlock"],
            Variant::Reader => ["rw_read", "rw_release", "rw_renew", "rw_force_unlock"],
            Variant::Writer => ["rw_write", "rw_release", "renew", "rw_force_unlock"],
        };
        let words = match self.operation {
            Operation::Subscribe => vec!["SUBSCRIBE".to_owned()],
            Operation::Retry => hashes(acquire),
            Operation::Heartbeat => hashes("fair_attend"),
            Operation::Acquire if self.variant == Variant::Plain => vec!["SET".to_owned()],
            Operation::Acquire | Operation::ReentrantAcquire => hashes(acquire),
            Operation::Release if release == "mutex_release" => vec!["HDEL".to_owned()],
            Operation::Publish => vec!["PUBLISH".to_owned()],
            Operation::ReentrantRelease | Operation::Release => hashes(release),
            Operation::Adopt | Operation::Extend | Operation::Renew => hashes(renew),
            Operation::ForceUnlock => hashes(force_unlock),
        };
        let mut trap = Trap::new(scope, words, self.point);
        if self.operation == Operation::Retry {
            trap.skip = 1;
        }
        trap
    }
}

/// Runs the operation, and returns the guard if it acquires one.
async fn perform(
    operation: Operation,
    mutex: Mutex,
    guard: Option<MutexGuard>,
) -> Result<Option<MutexGuard>> {
    let guard = || guard.expect("this operation needs a guard");
    match operation {
        Operation::Acquire | Operation::ReentrantAcquire => mutex.lock().await.map(Some),
        Operation::Subscribe | Operation::Retry | Operation::Heartbeat => {
            mutex.lock().await.map(Some)
        }
        Operation::ReentrantRelease | Operation::Release | Operation::Publish => {
            guard().release().await.map(|()| None)
        }
        Operation::Adopt => mutex.adopt(guard().forget()).await.map(Some),
        Operation::Extend => guard().extend(LEASE).await.map(|()| None),
        Operation::Renew => wait_for_renewal(guard().lease()).await.map(|()| None),
        Operation::ForceUnlock => mutex.force_unlock().await.map(|_| None),
    }
}

/// Waits until the watchdog has renewed the lease.
async fn wait_for_renewal(lease: Lease) -> Result<()> {
    let mut left = lease.remaining();
    loop {
        sleep(SHORT_DELAY * 5).await;
        let now = lease.remaining();
        if now.is_zero() {
            return Err(Error::from(leasehold_sim::Loss::Expired));
        }
        if now > left {
            return Ok(());
        }
        left = now;
    }
}
