//! Raw operations on read-write locks.

use super::call::{Reply, RwCall, acquired, debug_reply, released, renewals, run};
use crate::client::Client;
use crate::error::Result;
use crate::model::{Name, Ttl};
use crate::op::{mutex, rw};

pub(super) async fn call(client: &Client, call: RwCall) -> Result<Reply> {
    match call {
        RwCall::Read {
            name,
            hold,
            count,
            ttl,
            under,
        } => {
            let (name, ttl) = (Name::new(&name)?, Ttl::fixed(ttl)?);
            let op = rw::Read::new(name, hold, (count, ttl), under.as_ref());
            run(client, &op, acquired).await
        }
        RwCall::Write {
            name,
            hold,
            count,
            ttl,
        } => {
            let (name, ttl) = (Name::new(&name)?, Ttl::fixed(ttl)?);
            let op = rw::Write::new(mutex::Acquire {
                name,
                hold,
                count,
                ttl,
                token_key: None,
            });
            run(client, &op, acquired).await
        }
        RwCall::Release {
            name,
            hold,
            leave,
            writes,
        } => {
            let name = Name::new(&name)?;
            let op = if writes {
                rw::Release::writer(name, &hold, leave)
            } else {
                rw::Release::reader(name, hold, leave)
            };
            run(client, &op, released).await
        }
        RwCall::Renew(holds) => run(client, &rw::Batch::new(renewals(holds)?), debug_reply).await,
        RwCall::ForceUnlock { name } => {
            let name = Name::new(&name)?;
            run(client, &rw::ForceUnlock { name }, debug_reply).await
        }
        RwCall::Inspect { name } => {
            let name = Name::new(&name)?;
            run(client, &rw::Inspect { name }, read).await
        }
    }
}

fn read(state: &crate::op::Inspected) -> Reply {
    let holds = state.holds.iter();
    let named = holds.map(|hold| (&hold.id, hold.exclusive, hold.count));
    let leases = state
        .holds
        .iter()
        .filter_map(|hold| hold.remaining.or(state.remaining));
    Reply {
        time: state.remaining.map(|left| left + leases.sum()),
        ..debug_reply(&named.collect::<Vec<_>>())
    }
}
