//! Elects one of three nodes as the leader, while an observer follows the changes.
//!
//! ```sh
//! cargo run -p leasehold --example leader_election
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
#![allow(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use leasehold::{Client, Election, Leadership};
use tokio::task::JoinSet;

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    // If the leader crashes, another node takes over within the TTL.
    let election = client
        .election("lock:scheduler")
        .ttl(Duration::from_secs(10));

    // In a real deployment, each node is a process.
    let mut nodes = JoinSet::new();
    for node in ["node-1", "node-2", "node-3"] {
        let election = election.clone();
        // If the node loses the leadership, `run` cancels the work and campaigns again.
        nodes.spawn(async move {
            let work = async |leadership| lead(node, leadership).await;
            election.run(node, work).await
        });
    }
    let result = tokio::select! {
        results = nodes.join_all() => results.into_iter().collect(),
        failure = follow(&election) => failure,
    };

    client.close().await;
    result
}

/// Does the leader's work. A service would loop here; returning makes the node resign.
async fn lead(node: &str, leadership: Leadership) {
    println!("started {node} in term {}", leadership.term());
    tokio::time::sleep(Duration::from_millis(100)).await;
    println!("finished {node}");
}

/// Prints each change of the leader. Any process can do this without being a candidate.
async fn follow(election: &Election) -> leasehold::Result<()> {
    let mut observer = election.observe();
    loop {
        match observer.next().await? {
            Some(leader) => println!("observer: the leader is {}", leader.value),
            None => println!("observer: there is no leader"),
        }
    }
}
