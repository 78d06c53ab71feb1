//! This library and others contend for the same locks.
//!
//! Every fact is tested both ways: each side once as the one who holds, and once as the other.
//! `./check interop` builds the drivers first, and shows the table of what was run.

mod fair;
mod fixture;
mod multi_lock;
mod mutex;
mod old_redisson;
mod plain;
mod quorum;
mod read_write;
mod semaphores;
mod sentinel_cluster;
mod soak;
mod table;
mod tokens;
mod topology;
