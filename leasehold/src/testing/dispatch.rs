//! Converts a [`Call`] into an operation and runs it.

use std::time::Duration;

use super::call::{Call, Reply, acquired, debug_reply, released, renewals, run};
use super::{counts, fair, permits, plain, rw};
use crate::client::Client;
use crate::error::Result;
use crate::model::{HoldId, Name, Ttl};
use crate::op::fence::TokenKey;
use crate::op::{Inspected, MERGED_SCRIPTS, SCRIPTS, any, multi, mutex, renew};

/// Runs one raw operation on the client's store.
///
/// # Errors
///
/// Returns the operation's error. A rejection with [`Error::Protocol`](crate::Error::Protocol),
/// such as for a key of the wrong type, is returned as a [`Reply`] instead.
pub async fn call(client: &Client, call: &Call) -> Result<Reply> {
    match call.clone() {
        Call::Acquire {
            name,
            hold,
            count,
            ttl,
        } => acquire(client, &name, hold, (count, ttl), false).await,
        Call::AcquireFenced {
            name,
            hold,
            count,
            ttl,
        } => acquire(client, &name, hold, (count, ttl), true).await,
        Call::AcquireAll { wanted, ttl } => {
            let named = |(name, hold): (String, _)| Ok((Name::new(&name)?, hold));
            let locks = wanted.into_iter().map(named).collect::<Result<_>>()?;
            let ttl = Ttl::fixed(ttl)?;
            run(client, &multi::Acquire { locks, ttl }, acquired).await
        }
        Call::Release {
            name,
            hold,
            leave,
            ttl,
        } => {
            let (name, ttl) = (Name::new(&name)?, Ttl::fixed(ttl)?);
            let op = mutex::Release {
                name,
                hold,
                target: leave,
                ttl,
            };
            run(client, &op, released).await
        }
        Call::Renew(holds) => run(client, &renew::Batch(renewals(holds)?), debug_reply).await,
        Call::ForceUnlock { name } => {
            let name = Name::new(&name)?;
            run(client, &mutex::ForceUnlock { name }, debug_reply).await
        }
        Call::Inspect { name } => {
            let name = Name::new(&name)?;
            let field =
                |hold: &crate::op::HolderEntry| (hold.id.to_string(), hold.count.to_string());
            let read = |state: &Inspected| Reply {
                time: state.remaining,
                ..debug_reply(&Vec::from_iter(state.holds.iter().map(field)))
            };
            run(client, &mutex::Inspect { name }, read).await
        }
        Call::AnyInspect { name } => {
            let name = Name::new(&name)?;
            run(client, &any::Inspect::new(&name), any_inspected).await
        }
        Call::Permits(call) => permits::call(client, call, None).await,
        Call::Rw(call) => rw::call(client, call).await,
        Call::FairAcquire { .. }
        | Call::FairRelease { .. }
        | Call::FairForceUnlock { .. }
        | Call::FairAttend { .. } => fair::call(client, call.clone()).await,
        Call::Count {
            name,
            request,
            count,
        } => counts::call(client, &name, &request, count).await,
        plain => plain::call(client, plain).await,
    }
}

async fn acquire(
    client: &Client,
    name: &str,
    hold: HoldId,
    (count, ttl): (u64, Duration),
    fenced: bool,
) -> Result<Reply> {
    let (name, ttl) = (Name::new(name)?, Ttl::fixed(ttl)?);
    let op = mutex::Acquire {
        token_key: fenced.then(|| TokenKey::new(&name, None)),
        name,
        hold,
        count,
        ttl,
    };
    run(client, &op, acquired).await
}

fn any_inspected(state: &Option<Inspected>) -> Reply {
    let Some(state) = state else {
        return debug_reply(state);
    };
    let holds = state.holds.iter();
    let named = holds.map(|hold| (&hold.id, hold.count, hold.exclusive));
    let leases = state.holds.iter().filter_map(|hold| hold.remaining);
    Reply {
        time: leases.chain(state.remaining).reduce(|sum, ttl| sum + ttl),
        ..debug_reply(&(state.kind, named.collect::<Vec<_>>(), &state.number))
    }
}

/// Returns the source of each merged script, with the name of a script that it replaces.
pub fn merged_scripts() -> impl Iterator<Item = (&'static str, &'static str)> {
    MERGED_SCRIPTS
        .iter()
        .map(|script| (script.name, script.text))
}

/// Returns the name and source of every Lua script.
pub fn scripts() -> impl Iterator<Item = (&'static str, &'static str)> {
    SCRIPTS.iter().map(|script| (script.name, script.text))
}
