//! A writer that goes on as a reader, struck on its way.

use std::sync::Arc;

use leasehold::testing::stats;
use leasehold_test::proxy::{Aim, Point, Proxy, Then};
use leasehold_test::{HANG, Server, eventually, long_timeouts, within};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::timeout;

use crate::fault_points::{LEASE, SILENCE};
use crate::support::connect;

/// Strikes one of its two requests. If the caller stays, it reads in the end and others may, too;
/// if it goes, nothing is left.
async fn struck(server: Arc<Server>, script: &str, (point, then): (Point, Then), kept: bool) {
    let what = format!("{script} {point:?} {then:?} {kept}");
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().response_timeout(SILENCE);
    let subject = builder.connect(&proxy.url()).await.unwrap();
    let others = connect(&server.url()).await;
    let others = others.rw_lock(&what);
    let lock = subject.rw_lock(&what).fixed_lease(LEASE);
    let writer = lock.write().await.unwrap();
    let fault = proxy.plan(Aim::script(script), point, then);
    let step = tokio::spawn(writer.downgrade());
    fault.fired().await;
    if kept {
        let reader = within(&what, step).await.unwrap().unwrap();
        assert!(others.try_write().await.unwrap().is_none(), "{what}");
        let other = others.try_read().await.unwrap();
        assert!(other.is_some(), "{what}: the writer is still there");
        other.unwrap().release().await.unwrap();
        reader.release().await.unwrap();
    } else {
        step.abort();
        drop(step.await);
    }
    let next = timeout(HANG, others.write()).await;
    let next = next.unwrap_or_else(|_| panic!("{what}: nobody lets go"));
    next.unwrap().release().await.unwrap();
    let done = async || stats(&subject).left() == 0;
    eventually(&format!("nothing is left: {what}"), done).await;
}

#[tokio::test]
async fn a_downgrade_may_fail_anywhere() {
    let server = Arc::new(Server::start().await);
    let (local, mut cells) = (LocalSet::new(), JoinSet::new());
    for script in ["rw_read", "rw_release"] {
        for point in [
            Point::BeforeExecution,
            Point::HalfSent,
            Point::AfterExecution,
        ] {
            for then in [Then::Cut, Then::Mute] {
                for kept in [true, false] {
                    let cell = struck(Arc::clone(&server), script, (point, then), kept);
                    cells.spawn_local_on(cell, &local);
                }
            }
        }
    }
    let all = async {
        while let Some(cell) = cells.join_next().await {
            cell.unwrap();
        }
    };
    local.run_until(all).await;
    assert_eq!(server.keys().await, Vec::<String>::new());
}
