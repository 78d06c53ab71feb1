//! Raw operations on locks in the plain key format.

use super::call::{Call, Reply, acquired, debug_reply, released, renewals, run};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::model::{Name, Ttl};
use crate::op::fence::TokenKey;
use crate::op::plain;

pub(super) async fn call(client: &Client, call: Call) -> Result<Reply> {
    match call {
        Call::PlainAcquire {
            name,
            hold,
            ttl,
            fenced,
        } => {
            let (name, ttl) = (Name::new(&name)?, Ttl::fixed(ttl)?);
            let op = plain::Acquire {
                token_key: fenced.then(|| TokenKey::new(&name, None)),
                name,
                hold,
                ttl,
            };
            run(client, &op, acquired).await
        }
        Call::PlainRelease { name, hold } => {
            let name = Name::new(&name)?;
            run(client, &plain::Release { name, hold }, released).await
        }
        Call::PlainRenew(holds) => run(client, &plain::Batch(renewals(holds)?), debug_reply).await,
        Call::PlainForceUnlock { name } => {
            let name = Name::new(&name)?;
            run(client, &plain::ForceUnlock { name }, debug_reply).await
        }
        Call::PlainInspect { name } => {
            let name = Name::new(&name)?;
            let read = |state: &crate::op::Inspected| Reply {
                time: state.remaining,
                ..debug_reply(&state.holds.first().map(|hold| &hold.id))
            };
            run(client, &plain::Inspect { name }, read).await
        }
        _ => Err(Error::config(format!(
            "expected a plain-format lock operation, got {call:?}"
        ))),
    }
}
