//! Behaviour specific to Redis: key formats, scripts, connections, ACLs and RedLock.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

mod acl;
mod bug_cases;
mod capabilities;
mod compat;
mod connections;
mod credentials;
mod damaged_keys;
mod doctor;
mod election;
mod error_details;
mod error_messages;
mod failover_grace;
mod fair;
mod fencing;
mod golden;
mod host_lists;
mod late_requests;
mod lazy;
mod loops;
mod permit_aliases;
mod permit_size;
mod permits;
mod pipelining;
mod plain_format;
mod protocol_doc;
mod red_lock;
mod red_lock_cases;
mod red_lock_members;
mod redis_store;
mod round_trips;
mod run_once;
mod rw_format;
mod scripts;
mod shutdown;
mod tls;
mod tracking;
