//! Leasehold and other libraries contend for the same locks.
//!
//! Every case runs in both directions, with each library as the first holder. `./check interop`
//! builds the drivers and prints a table of the cases that passed.

mod fair;
mod fixture;
mod min_hold;
mod multi_lock;
mod mutex;
mod old_leasehold;
mod old_redisson;
mod plain;
mod quorum;
mod read_write;
mod recovery;
mod rolling_deploy;
mod semaphores;
mod sentinel_cluster;
mod soak;
mod table;
mod tokens;
mod topology;
