//! Opens a connection, authenticates, and finds out what the server can do.

mod address_choice;
pub(super) mod address_map;
pub(super) mod attempt;
pub(super) mod backoff;
pub(super) mod capabilities;
pub(super) mod dial;
pub(super) mod handshake;
pub(super) mod identity;
mod last_address;
pub(super) mod login_error;
pub(super) mod master;
pub(super) mod membership;
pub(super) mod negotiation;
pub(super) mod probe;
pub(super) mod reauth;
pub(super) mod replication_state;
mod resolver;
pub(super) mod role;
pub(super) mod run_id;
pub(super) mod settings;
pub(super) mod size_warnings;
pub(super) mod temporary_key;
