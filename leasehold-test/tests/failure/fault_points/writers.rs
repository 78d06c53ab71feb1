//! Connection faults during an upgrade, and during the requests of a writer with preference.

use std::sync::Arc;

use leasehold::OptionalExtension;
use leasehold::testing::stats;
use leasehold_test::proxy::{Action, Point, Proxy, Trigger};
use leasehold_test::{Server, eventually, long_timeouts, spawn, step};
use tokio::task::{JoinSet, LocalSet};

use crate::fault_points::{LEASE, RESPONSE_TIMEOUT};
use crate::support::connect;

#[derive(Clone, Copy, Debug)]
struct Case {
    point: Point,
    then: Action,
    awaited: bool,
}

/// An awaited upgrade must succeed once, and a canceled one must leave only the read lock.
async fn upgrade_with_fault(server: Arc<Server>, case: Case) {
    let label = format!("{:?} {:?} {}", case.point, case.then, case.awaited);
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().response_timeout(RESPONSE_TIMEOUT);
    let subject = builder.connect(&proxy.url()).await.unwrap();
    let others = connect(&server.url()).await.rw_lock(&label);
    let lock = subject.rw_lock(&label).fixed_lease(LEASE).fenced();
    let reader = lock.read().await.unwrap();
    let fault = proxy.inject(Trigger::script("rw_upgrade"), case.point, case.then);
    if case.awaited {
        let (writer, _) = tokio::join!(step(&label, reader.try_upgrade()), fault.fired());
        let writer = writer.unwrap();
        assert!(writer.token().is_some(), "{label}");
        let count = others.write_hold_count(writer.hold_id()).await.unwrap();
        assert_eq!(count, 1, "{label}");
        writer.release().await.unwrap();
    } else {
        tokio::select! {
            biased;
            _ = fault.fired() => {}
            result = reader.try_upgrade() => panic!("{label}: ended before the fault: {result:?}"),
        }
    }
    eventually(&label, async || stats(&subject).owed == 0).await;
    assert!(!others.is_write_locked().await.unwrap(), "{label}");
    let count = others.read_hold_count(reader.hold_id()).await.unwrap();
    assert_eq!(count, 1, "{label}");
    reader.release().await.unwrap();
}

/// Whether the request was granted or recorded an intent, the rollback must leave neither.
async fn write_with_fault(server: Arc<Server>, case: Case) {
    for has_reader in [false, true] {
        let label = format!(
            "{:?} {:?} {} {has_reader}",
            case.point, case.then, case.awaited
        );
        let proxy = Proxy::start(server.port()).await;
        let builder = long_timeouts().response_timeout(RESPONSE_TIMEOUT);
        let subject = builder.connect(&proxy.url()).await.unwrap();
        let others = connect(&server.url()).await.rw_lock(&label);
        let reader = match has_reader {
            true => Some(others.read().await.unwrap()),
            false => None,
        };
        let fault = proxy.inject(Trigger::script("rw_write"), case.point, case.then);
        let lock = subject.rw_lock(&label).fixed_lease(LEASE).prefer_writers();
        let writer = spawn(async move { lock.write().await.unwrap() });
        fault.fired().await;
        if case.awaited {
            drop(reader);
            step(&label, writer).await.unwrap().release().await.unwrap();
        } else {
            writer.abort();
            drop(writer.await);
        }
        eventually(&label, async || stats(&subject).left() == 0).await;
        assert!(
            others.try_read().await.optional().unwrap().is_some(),
            "{label}"
        );
    }
}

async fn at_every_fault_point<F: Future<Output = ()> + 'static>(
    run: impl Fn(Arc<Server>, Case) -> F,
) {
    let server = Arc::new(Server::start().await);
    let (local, mut cases) = (LocalSet::new(), JoinSet::new());
    for point in [Point::BeforeExecution, Point::AfterExecution] {
        for then in [Action::Disconnect, Action::Stall] {
            for awaited in [true, false] {
                let case = Case {
                    point,
                    then,
                    awaited,
                };
                cases.spawn_local_on(run(Arc::clone(&server), case), &local);
            }
        }
    }
    local.run_until(cases.join_all()).await;
}

#[tokio::test]
async fn upgrade_tolerates_any_connection_fault() {
    at_every_fault_point(upgrade_with_fault).await;
}

#[tokio::test]
async fn a_writer_with_preference_tolerates_any_connection_fault() {
    at_every_fault_point(write_with_fault).await;
}
