//! The algorithms and background tasks of every lock kind.
//!
//! An acquisition runs in [`acquire`](mod@acquire), which sends each request through an `Attempt`.
//! A grant becomes a [`Hold`], which the watchdog renews and an [`OwnedHold`] releases. `dispatch`
//! maps a lock [`Kind`] to the store's operations.

mod acquire;
pub(crate) mod admin;
mod attempt;
mod client_record;
mod close;
mod delayed_releases;
mod disconnect;
mod dispatch;
pub(crate) mod election;
mod exit;
mod fair;
mod hand_off;
mod hold;
#[cfg(feature = "test-util")]
pub(crate) mod introspect;
mod invalidations;
pub(crate) mod job;
mod job_run;
mod kind;
mod lease;
mod lease_set;
pub(crate) mod live_check;
pub(crate) mod multi;
mod observer;
mod owned_hold;
mod reaper;
pub(crate) mod redlock;
mod reentrancy;
mod release;
mod request;
mod retry;
mod schedule;
mod shared;
mod shutdown;
mod slow_poll;
mod spec;
mod state;
mod subscriptions;
pub(crate) mod succession;
mod trace;
mod turns;
mod upgrade;
mod wait_queue;
mod warnings;
mod watchdog;

pub(crate) use acquire::acquire;
pub(crate) use client_record::client_info;
pub(crate) use close::{LiveHolds, close};
pub(crate) use dispatch::MutexHolder;
pub(crate) use hand_off::add_permits;
pub(crate) use hold::Hold;
pub(crate) use job_run::Recorder;
pub(crate) use kind::Kind;
pub(crate) use lease::{adopt, downgrade, extend};
pub(crate) use lease_set::LeaseSet;
pub(crate) use observer::Observer;
pub(crate) use owned_hold::OwnedHold;
pub(crate) use request::{AcquireRequest, MIN_REQUEST_TIME, WaitLimit};
pub(crate) use state::{Engine, EngineConfig};
pub(crate) use subscriptions::Subscriptions;
pub(crate) use upgrade::try_upgrade;
pub(crate) use warnings::{report_failure, warn_of_alias};
#[cfg(feature = "blocking")]
pub(crate) use {close::flush_releases, exit::warn_unreleased};
