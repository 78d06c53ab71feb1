//! The manual's hooks for Kubernetes, with only their addresses and paths replaced.

use leasehold_test::group::SERVICE;
use leasehold_test::{Server, within};
use tokio::process::{Child, Command};

use crate::script::address;
use crate::shard::{Shard, Topology, repoint_if_stranded};

pub(crate) const MANUAL: &str = include_str!("../../../leasehold/src/manual/planned_failovers.md");
const CONTRIB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../contrib/");

/// Returns the commands of the server with Sentinel, of its sentinel, and of a cluster node.
fn hooks() -> [String; 3] {
    let command = |rest: &str| {
        let is_in_block = |line: &&str| line.starts_with("              ");
        Vec::from_iter(rest.lines().take_while(is_in_block)).join("\n")
    };
    let hooks: Vec<_> = MANUAL.split("- |\n").skip(1).map(command).collect();
    hooks.try_into().unwrap()
}

fn start_hook(hook: &str, shard: &Shard) -> Child {
    let (master, cli) = (&shard.nodes[0], Server::cli().display().to_string());
    let mut hook = hook
        .replace("redis-cli -p 6379", &format!("{cli} -p {}", master.port()))
        .replace("localhost:6379", &address(master))
        .replace("/hooks/", CONTRIB)
        .replace("/proc/1/fd/2", "&2")
        .replace("mymaster", SERVICE);
    for (index, sentinel) in shard.sentinels.iter().enumerate() {
        hook = hook.replace(&format!("redis-{index}.redis:26379"), &address(sentinel));
    }
    let mut command = Command::new("sh");
    command.args(["-c", &hook]).env("CLI", cli);
    command.kill_on_drop(true).spawn().unwrap()
}

async fn start_shard(topology: Topology) -> Shard {
    let mut shard = Shard::start_without_era(topology, 2).await;
    shard.settings = shard.settings.prefix("app:");
    shard.start_old_era().await;
    shard
}

async fn assert_succeeds(mut hook: Child) {
    assert!(within("the hook", hook.wait()).await.unwrap().success());
}

#[tokio::test]
async fn a_pod_with_a_master_and_a_sentinel_stops_without_a_grace() {
    let mut shard = start_shard(Topology::Sentinel).await;
    let [server_hook, sentinel_hook, _] = hooks();
    let mut sentinel_hook = start_hook(&sentinel_hook, &shard);
    assert_succeeds(start_hook(&server_hook, &shard)).await;
    assert!(sentinel_hook.try_wait().unwrap().is_none());
    shard.nodes[0].kill();
    assert_succeeds(sentinel_hook).await;
    shard.sentinels[0].kill();
    assert!(!shard.is_in_grace().await);
}

#[tokio::test]
async fn a_pod_with_a_cluster_master_stops_without_a_grace() {
    let mut shard = start_shard(Topology::Cluster).await;
    let [.., hook] = hooks();
    assert_succeeds(start_hook(&hook, &shard)).await;
    shard.nodes[0].kill();
    let successor = &shard.nodes[shard.masters().await[0]];
    let mut others = shard.nodes[1..].iter();
    let replica = others.find(|it| it.port() != successor.port()).unwrap();
    repoint_if_stranded(replica, successor).await;
    assert!(!shard.is_in_grace().await);
}
