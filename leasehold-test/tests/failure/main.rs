//! Targeted fault injection: lost requests and replies, crashes and failovers.
//!
//! Part of `./check full`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod backlog;
mod blocked;
mod cluster;
mod crash;
mod data_loss;
mod deduplication;
mod descriptors;
mod dns;
mod election;
mod exit;
mod failover;
mod fault_points;
mod full_server;
mod hand_off;
mod intents;
mod large_replies;
mod large_requests;
mod latency;
mod leases;
mod memory_growth;
mod merged;
mod merged_readers;
mod migration;
mod multi_lock;
mod one_view;
mod proxy;
mod recovery;
mod rediscovery;
mod reentry;
mod refusals;
mod refused_batches;
mod replicas;
mod replication;
mod resharding;
mod sentinel;
mod slot_migration;
mod support;
mod suspend;
mod unix_socket;
mod unpolled;
mod value;
mod value_processes;
