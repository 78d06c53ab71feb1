//! Finds out which mutexes belong to an election or a job.

use std::time::SystemTime;

use leasehold::{Client, Leader, LockKind, Status};
use tokio::task::JoinSet;

use crate::command::job;

pub(super) enum Purpose {
    Lock,
    Election(Leader),
    /// A job that is claimed until this time.
    Job(SystemTime),
}

/// Reads the purpose of each lock concurrently, so that the requests share a pipeline.
pub(super) async fn add_to(client: &Client, locks: Vec<Status>) -> Vec<(Status, Purpose)> {
    let mut reads = JoinSet::new();
    for status in locks {
        let client = client.clone();
        reads.spawn(async move {
            let purpose = read(&client, &status).await;
            (status, purpose)
        });
    }
    reads.join_all().await
}

/// Treats a lock whose records cannot be read as an ordinary one.
async fn read(client: &Client, status: &Status) -> Purpose {
    if status.kind != LockKind::Mutex {
        return Purpose::Lock;
    }
    let (election, job) = (
        client.election(&status.name),
        job::handle(client, &status.name),
    );
    match tokio::join!(election.leader(), job.claimed_until()) {
        (Ok(Some(leader)), _) => Purpose::Election(leader),
        (_, Ok(Some(until))) => Purpose::Job(until),
        _ => Purpose::Lock,
    }
}
