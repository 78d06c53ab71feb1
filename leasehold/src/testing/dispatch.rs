//! Converts a [`Call`] into an operation and runs it.

use super::call::{
    Call, Form, Reply, RwCall, acquired, debug_reply, released, render, renewals, run, run_in_form,
};
use super::{acquire, counts, inspect, permits};
use crate::client::Client;
use crate::engine::Kind;
use crate::engine::introspect::{self, HoldSpec, dispatch};
use crate::error::Result;
use crate::model::{HoldId, LeaseTerm, Name, Ttl};
use crate::op::{MERGED_SCRIPTS, SCRIPTS, any, fair, multi, plain, queue, renew, rw};

/// Runs one raw operation on the client's store.
///
/// # Errors
///
/// Returns the operation's error. A rejection with [`Error::Protocol`](crate::Error::Protocol),
/// such as for a key of the wrong type, is returned as a [`Reply`] instead.
pub async fn call(client: &Client, call: &Call) -> Result<Reply> {
    call_in_form(client, call, Form::Script).await
}

/// Like [`call`], but lets a server's client send an acquire or release in another form. The first
/// poll queues the request.
///
/// # Errors
///
/// See [`call`].
pub async fn call_in_form(client: &Client, call: &Call, form: Form) -> Result<Reply> {
    match call.clone() {
        Call::Acquire { .. }
        | Call::AcquireFenced { .. }
        | Call::FairAcquire { .. }
        | Call::PlainAcquire { .. } => acquire::call(client, call, None, form).await,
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
            let ttl = Ttl::fixed(ttl)?;
            release(client, form, Kind::Mutex, &name, hold, leave, ttl).await
        }
        Call::FairRelease {
            name,
            hold,
            leave,
            ttl,
        } => {
            let ttl = Ttl::fixed(ttl)?;
            release(client, form, Kind::Fair, &name, hold, leave, ttl).await
        }
        Call::PlainRelease { name, hold } => {
            release(client, form, Kind::Plain, &name, hold, 0, Ttl::DEFAULT).await
        }
        Call::Renew(holds) => run(client, &renew::Batch(renewals(holds)?), debug_reply).await,
        Call::PlainRenew(holds) => run(client, &plain::Batch(renewals(holds)?), debug_reply).await,
        Call::ForceUnlock { name } => force_unlock(client, Kind::Mutex, &name).await,
        Call::FairForceUnlock { name } => force_unlock(client, Kind::Fair, &name).await,
        Call::PlainForceUnlock { name } => force_unlock(client, Kind::Plain, &name).await,
        Call::Inspect { name } => inspect(client, Kind::Mutex, &name).await,
        Call::PlainInspect { name } => inspect(client, Kind::Plain, &name).await,
        Call::AnyInspect { name } => {
            run(client, &any::Inspect::new(&Name::new(&name)?), inspect::any).await
        }
        Call::FairAttend { name, holds, place } => {
            let op = fair::Heartbeat {
                keys: queue::Keys::new(&Name::new(&name)?),
                holds,
                waiter_ttl: place,
            };
            let is_queued = |state: &_| *state != fair::WaiterState::Missing;
            let read = |states: &Vec<_>| debug_reply(&Vec::from_iter(states.iter().map(is_queued)));
            run(client, &op, read).await
        }
        Call::Permits(call) => permits::call(client, call, None).await,
        Call::Rw(call) => call_rw(client, call, form).await,
        Call::Count {
            name,
            request,
            count,
        } => counts::call(client, &name, &request, count).await,
    }
}

async fn call_rw(client: &Client, call: RwCall, form: Form) -> Result<Reply> {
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
            run_in_form(client, &op, form, acquired).await
        }
        RwCall::Write { .. } => acquire::call(client, &Call::Rw(call), None, form).await,
        RwCall::Release {
            name,
            hold,
            leave,
            writes,
        } => {
            let kind = if writes { Kind::Write } else { Kind::Read };
            release(client, form, kind, &name, hold, leave, Ttl::DEFAULT).await
        }
        RwCall::Renew(holds) => run(client, &rw::Batch::new(renewals(holds)?), debug_reply).await,
        RwCall::ForceUnlock { name } => force_unlock(client, Kind::Write, &name).await,
        RwCall::Inspect { name } => inspect(client, Kind::Write, &name).await,
    }
}

async fn release(
    client: &Client,
    form: Form,
    kind: Kind,
    name: &str,
    hold: HoldId,
    count: u64,
    ttl: Ttl,
) -> Result<Reply> {
    let spec = HoldSpec::new(kind, &Name::new(name)?, hold, LeaseTerm::Fixed(ttl));
    let (store, options) = form.target(client);
    let response = dispatch::release_to(store, &spec, count, ttl, options);
    render(response.await, released)
}

async fn force_unlock(client: &Client, kind: Kind, name: &str) -> Result<Reply> {
    let (store, options) = introspect::target(client.engine());
    let response = dispatch::force_unlock(store, kind, &Name::new(name)?, options);
    render(response.await, debug_reply)
}

async fn inspect(client: &Client, kind: Kind, name: &str) -> Result<Reply> {
    let (store, options) = introspect::target(client.engine());
    let response = dispatch::inspect(store, kind, &Name::new(name)?, options);
    render(response.await, inspect::lock)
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
