//! Keys expire early on a successor whose clock is ahead.
//!
//! These tests need a server that runs under libfaketime.

use std::time::Duration;

use leasehold_test::Cluster;
use tokio::time::Instant;

use crate::script::{Script, assert_only_refused_by};
use crate::shard::{NO_PINGS, settings, start_old_era};

async fn start() -> (Cluster, Script) {
    let cluster = Cluster::with_clocks(1, 1, &NO_PINGS).await;
    start_old_era(settings(), &cluster.url(), &cluster.servers[0], 1).await;
    let script = Script::new(&cluster.servers[0], 1);
    (cluster, script)
}

async fn start_of_era(cluster: &Cluster, node: usize) -> u64 {
    let field = ["HGET", "leasehold:era{0}", "direct"];
    let value: String = cluster.servers[node].query(&field).await;
    value.split(' ').next().unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_large_lead_keeps_the_grace() {
    assert_only_refused_by("clock_is_close", (1, "(condition 5)"), async |prepare| {
        let (cluster, script) = start().await;
        cluster.servers[1].set_clock_lead(Duration::from_millis(30));
        prepare(script).run().await
    })
    .await;
}

#[tokio::test]
async fn a_small_lead_delays_the_handover_and_the_start_of_the_era() {
    let (cluster, script) = start().await;
    let lead = Duration::from_millis(12);
    cluster.servers[1].set_clock_lead(lead);
    let (old_start, started) = (start_of_era(&cluster, 0).await, Instant::now());
    script.run().await.assert_handed_over();
    // Valkey reads its clock only once per millisecond.
    let least = lead.saturating_sub(Duration::from_millis(1));
    assert!(started.elapsed() >= least * 200);
    assert!(Duration::from_millis(start_of_era(&cluster, 1).await - old_start) >= least);
}
