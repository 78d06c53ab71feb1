//! A lock that moves to another shard during the failover could have a second holder on the successor.

use leasehold_test::{Cluster, Server};

use crate::script::{Script, assert_only_refused_by};
use crate::shard::{NO_PINGS, settings, start_old_era};

/// A key of the first master.
const KEY: &str = "{b}";

/// Starts two masters, the first of which has a replica and an era.
async fn start() -> (Cluster, Script) {
    let args = [&NO_PINGS[..], &["--cluster-allow-replica-migration", "no"]].concat();
    let cluster = Cluster::with_replicas(2, 1, &args).await;
    start_old_era(settings(), &cluster.url(), &cluster.servers[0], 1).await;
    let script = Script::new(&cluster.servers[0], 1).options(&["-p", ""]);
    (cluster, script)
}

async fn slot(server: &Server) -> String {
    let slot: u16 = server.query(&["CLUSTER", "KEYSLOT", KEY]).await;
    slot.to_string()
}

async fn cancel_migration(master: &Server) {
    let stable = ["CLUSTER", "SETSLOT", &slot(master).await, "STABLE"];
    master.query::<()>(&stable).await;
}

#[tokio::test]
async fn a_running_migration_prevents_the_failover() {
    let refusal = (2, "is migrating");
    let (cluster, script) = start().await;
    cluster.mark_migrating(KEY, 0, 1).await;
    script.clone().run().await.assert(refusal.0, refusal.1);
    let outcome = script.without("no_slot_is_migrating").run().await;
    assert_ne!(outcome.code, Some(refusal.0), "{outcome:#?}");
}

#[tokio::test]
async fn a_client_that_was_redirected_keeps_the_grace() {
    assert_only_refused_by("errorstat_ASK", (1, "(condition 4)"), async |prepare| {
        let (cluster, script) = start().await;
        let run = prepare(script).run_until("fail_over").await;
        cluster.mark_migrating(KEY, 0, 1).await;
        let mut connection = cluster.servers[0].connection().await;
        let reply = redis::cmd("GET").arg(KEY).exec_async(&mut connection).await;
        assert_eq!(reply.unwrap_err().code(), Some("ASK"));
        cancel_migration(&cluster.servers[0]).await;
        run.finish().await
    })
    .await;
}

#[tokio::test]
async fn a_migrated_key_keeps_the_grace() {
    assert_only_refused_by("cmdstat_migrate", (1, "(condition 4)"), async |prepare| {
        let (cluster, script) = start().await;
        cluster.servers[0].query::<()>(&["SET", KEY, ""]).await;
        let run = prepare(script).run_until("fail_over").await;
        cluster.begin_migration(KEY, 0, 1).await;
        cancel_migration(&cluster.servers[0]).await;
        run.finish().await
    })
    .await;
}

#[tokio::test]
async fn a_moved_slot_keeps_the_grace() {
    assert_only_refused_by(
        "slots_are_unchanged",
        (1, "the slots of"),
        async |prepare| {
            let (cluster, script) = start().await;
            let run = prepare(script).run_until("fail_over").await;
            cluster.move_slot(KEY, 1).await;
            run.finish().await
        },
    )
    .await;
}

/// These need features of Redis 8.4 or later.
mod on_redis_8 {
    use leasehold_test::eventually;

    use super::*;

    async fn import_atomically(cluster: &Cluster, to: usize) {
        let (target, slot) = (&cluster.servers[to], slot(&cluster.servers[0]).await);
        let import = ["CLUSTER", "MIGRATION", "IMPORT", &slot, &slot];
        target.query::<()>(&import).await;
        for server in &cluster.servers {
            eventually("the migration has ended", async || {
                let info: String = server.query(&["CLUSTER", "INFO"]).await;
                info.contains("cluster_slot_migration_active_tasks:0")
            })
            .await;
        }
        assert_eq!(cluster.master_of(KEY, None).await, to);
    }

    #[tokio::test]
    async fn an_atomic_migration_keeps_the_grace() {
        let counter = "cmdstat_cluster[|]syncslots";
        assert_only_refused_by(counter, (1, "(condition 4)"), async |prepare| {
            let (cluster, script) = start().await;
            let run = prepare(script).run_until("fail_over").await;
            import_atomically(&cluster, 1).await;
            import_atomically(&cluster, 0).await;
            run.finish().await
        })
        .await;
    }

    #[tokio::test]
    async fn a_master_that_no_longer_counts_redirects_prevents_the_failover() {
        let refusal = (2, "stopped counting");
        assert_only_refused_by("redirects_are_counted", refusal, async |prepare| {
            let (cluster, script) = start().await;
            let mut connection = cluster.servers[0].connection().await;
            for kind in 0..130 {
                let fail = format!("return redis.error_reply('KIND{kind} failed')");
                let mut eval = redis::cmd("EVAL");
                let reply = eval.arg(fail).arg(0).exec_async(&mut connection).await;
                reply.unwrap_err();
            }
            prepare(script).run().await
        })
        .await;
    }
}
