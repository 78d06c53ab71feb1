//! Raw operations on semaphores with expiring permits.

use std::num::NonZeroU64;

use super::call::{PermitCall, Reply, acquired, debug_reply, released, renewals, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{Expiry, Name, Ttl};
use crate::op::permit::{
    Acquire, Add, Batch, Delete, Inspect, Inspected, Keys, Release, Restore, SetAll, SetNew,
};

pub(super) async fn call(
    client: &Client,
    call: PermitCall,
    size: Option<NonZeroU64>,
) -> Result<Reply> {
    let keys =
        |name: String| Name::new(&name).map(|name| Keys::sized(name, size).expiring(Expiry::IfNew));
    match call {
        PermitCall::Acquire { name, hold, ttl } => {
            let (keys, ttl) = (keys(name)?, Ttl::fixed(ttl)?);
            run(client, &Acquire { keys, hold, ttl }, acquired).await
        }
        PermitCall::Restore {
            name,
            hold,
            ttl,
            may_overdraw,
        } => {
            let (keys, ttl) = (keys(name)?, Ttl::fixed(ttl)?);
            let acquire = Acquire { keys, hold, ttl };
            run(
                client,
                &Restore {
                    acquire,
                    may_overdraw,
                },
                acquired,
            )
            .await
        }
        PermitCall::Release { name, hold } => {
            let keys = keys(name)?;
            run(client, &Release { keys, hold }, released).await
        }
        PermitCall::Renew(holds) => run(client, &Batch::new(renewals(holds)?), debug_reply).await,
        PermitCall::Inspect { name, hold } => {
            let (keys, hold) = (keys(name)?, Some(hold));
            let read = |state: &Inspected| Reply {
                time: state.remaining(),
                ..debug_reply(&(state.available, state.acquired, state.all, state.is_held()))
            };
            run(client, &Inspect { keys, hold }, read).await
        }
        PermitCall::SetNew { name, permits } => {
            run(client, &SetNew(keys(name)?, permits), debug_reply).await
        }
        PermitCall::SetAll { name, permits } => {
            run(client, &SetAll(keys(name)?, permits), debug_reply).await
        }
        PermitCall::Add { name, permits } => {
            run(client, &Add(keys(name)?, permits), debug_reply).await
        }
        PermitCall::Delete { name } => run(client, &Delete(keys(name)?), debug_reply).await,
    }
}
