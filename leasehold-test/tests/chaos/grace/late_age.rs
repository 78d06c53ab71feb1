//! The client reads the era's age long after the lock script has replied.

use std::pin::pin;
use std::time::Duration;

use leasehold_test::proxy::{Action, Flow, Point, Trigger};
use leasehold_test::{Group, Partition, long_timeouts, step};
use tokio::time::timeout;

const TTL: Duration = Duration::from_secs(4);
/// A sentinel's report confirms a reply for 2 s.
const REPORTS_EXPIRE: Duration = Duration::from_millis(2_100);

/// The age keeps rising on a master that the sentinels have replaced in the meantime. Reports from
/// before the lock script's reply would therefore confirm a grant beside the new master's holder.
#[tokio::test]
async fn an_age_that_is_read_late_needs_recent_reports() {
    let group = Group::start().await;
    let partition = Partition::prepare(&group).await;
    let builder = long_timeouts().ttl(TTL).failover_grace(TTL);
    let builder = builder.map_addresses(partition.addresses());
    let client = builder.connect(&partition.url()).await.unwrap();
    let first = step("the first grace", client.mutex("first").lock()).await;
    let _ = first.unwrap().forget();

    let proxy = partition.master_proxy();
    let query = Trigger::matching(|args| args.iter().any(|arg| arg == "leasehold:era"));
    proxy.reject(query, "NOSCRIPT No matching script");
    let load = Trigger::matching(|args| args.iter().any(|arg| arg.contains("master_replid")));
    let load = proxy.inject(load, Point::BeforeExecution, Action::Stall);
    let mutex = client.mutex("second");
    let mut locking = pin!(mutex.lock());
    tokio::select! {
        () = step("the second query", load.fired()) => {}
        result = &mut locking => panic!("the client has not read the age: {result:?}"),
    }
    partition.set_sentinel_flow(Flow::Stopped);
    timeout(REPORTS_EXPIRE, &mut locking).await.unwrap_err();
    load.resume();
    let unconfirmed = timeout(Duration::from_secs(1), &mut locking).await;
    assert!(unconfirmed.is_err(), "{unconfirmed:?}");

    partition.set_sentinel_flow(Flow::Immediate);
    drop(step("the sentinels' reports", locking).await.unwrap());
}
