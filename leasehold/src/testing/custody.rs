//! The raw operation on a custody key.

use std::time::Duration;

use super::call::{Reply, debug_reply, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{Name, Ttl};
use crate::op::custody::{Custodian, Update};

/// Takes the custody `key` for an adopter or for recovery. Without a TTL, deletes it.
///
/// # Errors
///
/// See [`call`](super::call()).
pub async fn update_custody(
    client: &Client,
    key: &str,
    is_adopter: bool,
    ttl: Option<Duration>,
) -> Result<Reply> {
    let update = Update {
        key: Name::new(key)?,
        custodian: if is_adopter {
            Custodian::Adopter
        } else {
            Custodian::Recovery
        },
        ttl: ttl.map(Ttl::fixed).transpose()?,
    };
    run(client, &update, debug_reply).await
}
