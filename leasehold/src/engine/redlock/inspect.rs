//! Reads a RedLock on each of its servers, without acquiring it.

use std::time::Duration;

use super::distinct;
use super::node::{Node, Nodes};
use crate::error::{Answer, Result};
use crate::model::Timestamp;
use crate::store::join::join_all;

/// Runs one read per server, for up to `timeout`. Returns each reply with the vote that the server
/// would cast if the lock were free.
pub(crate) async fn inspect<T: Send>(
    nodes: &Nodes,
    timeout: Duration,
    reads: Vec<impl Future<Output = Result<Option<T>>> + Send>,
) -> Result<Vec<(Answer, Option<T>)>> {
    let deadline = nodes.clock.now().after(timeout);
    let mut replies = vec![];
    for (node, read) in nodes.all.iter().zip(reads) {
        replies.push(inspect_node(node, deadline, read));
    }
    let replies = join_all(replies).await;
    // The servers that replied have also identified themselves.
    distinct::check_before_round(nodes).await?;
    Ok(replies)
}

async fn inspect_node<T>(
    node: &Node,
    deadline: Timestamp,
    read: impl Future<Output = Result<Option<T>>>,
) -> (Answer, Option<T>) {
    let reply = async {
        match node.with_epoch(std::pin::pin!(read)).await {
            Ok(found) => (node.classify_grant().await, found),
            Err(error) => (Answer::Failed(error), None),
        }
    };
    let reply = node.await_reply(deadline, reply).await;
    reply.unwrap_or_else(|answer| (answer, None))
}
