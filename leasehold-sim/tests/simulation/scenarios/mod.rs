//! Scripted simulations, each for one behavior.

mod calls;
mod client_record;
mod dead_connections;
mod denied_wait;
mod deployments;
mod fault_points;
mod grace;
mod loops;
mod master;
mod memory;
mod multi_locks;
mod one_connection;
mod outages;
mod overload;
mod owners;
mod red_lock;
mod replicas;
mod semaphores;
mod silent_release;
mod single_flight;
mod slow_callers;
mod slow_links;
mod stalled_callers;
mod support;
mod turns;
mod upgrade;
