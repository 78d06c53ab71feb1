//! Common arguments for `redis-server`.

/// Server arguments that sync every write to disk before the reply. Such a server keeps its data
/// across a restart, and counts towards a RedLock quorum as soon as it starts.
pub const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// Server arguments that remove the five-second delay before the first sync of a replica.
pub const NO_SYNC_DELAY: [&str; 2] = ["--repl-diskless-sync-delay", "0"];
