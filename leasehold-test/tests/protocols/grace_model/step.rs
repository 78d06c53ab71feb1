//! The steps of which a trace consists.

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Script {
    Acquire,
    Adopt,
    Renew,
    /// A downgrade, or another read under the client's write hold. It also grants a free lock.
    ReadUnderWrite,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    Tick,
    /// The server is flushed, restarts, or is demoted and promoted. It then has the key of `owner`.
    /// In a cluster, it also has a new replication ID.
    LoseData {
        server: usize,
        owner: Option<usize>,
        is_restart: bool,
    },
    /// This many witnesses have now reached the epoch.
    Announce {
        epoch: usize,
        witnesses: usize,
    },
    /// Without witnesses, the master of this epoch is promoted.
    Promote(usize),
    StartEra(usize),
    /// The witnesses have read the run ID of the master that they announced first.
    LearnRunId,
    /// That master's name now also leads to a new process, which is the master of the last epoch.
    Replace,
    /// A client of a cluster first reads the replication ID of this epoch's master.
    ReadId(usize),
    /// That master loses its marker and keeps its ID. A migration keeps the locks, and a flush does not.
    LoseMarker {
        epoch: usize,
        is_flush: bool,
    },
    Client(usize, ClientStep),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ClientStep {
    /// Sends a script to this server, which runs it at once.
    Run(Script, usize),
    /// Sends an acquire to this server, which runs it at `Arrive`.
    Send(usize),
    Arrive,
    /// Reads the age of this epoch on the request's connection, and counts the reply.
    Count(usize),
    GiveUp,
    /// Releases the lock on this server.
    Release(usize),
}
