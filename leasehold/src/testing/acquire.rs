//! Raw acquires of mutexes and write locks.

use std::time::Duration;

use super::call::{Call, Form, Reply, RwCall, acquired, run_in_form};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::model::{Expiry, HoldId, Name, Ttl};
use crate::op::fence::TokenKey;
use crate::op::{fair, mutex, plain, queue, rw};

/// Runs an acquire. With an `expiry`, it is fenced.
pub(super) async fn call(
    client: &Client,
    call: &Call,
    expiry: Option<Expiry>,
    form: Form,
) -> Result<Reply> {
    let mut mutex = match call {
        Call::Acquire {
            name,
            hold,
            count,
            ttl,
        }
        | Call::AcquireFenced {
            name,
            hold,
            count,
            ttl,
        }
        | Call::FairAcquire {
            name,
            hold,
            count,
            ttl,
            ..
        }
        | Call::Rw(RwCall::Write {
            name,
            hold,
            count,
            ttl,
        }) => mutex::Acquire {
            count: *count,
            ..new_hold(
                name,
                hold.clone(),
                *ttl,
                matches!(call, Call::AcquireFenced { .. }),
            )?
        },
        Call::PlainAcquire {
            name,
            hold,
            ttl,
            fenced,
        } => new_hold(name, hold.clone(), *ttl, *fenced)?,
        _ => {
            return Err(Error::config(format!(
                "expected an exclusive acquire, got {call:?}"
            )));
        }
    };
    if let Some(expiry) = expiry {
        mutex.token_key = Some(TokenKey::new(&mutex.name, expiry));
    }
    match call {
        Call::FairAcquire { place, .. } => {
            let op = fair::Acquire {
                keys: queue::Keys::new(&mutex.name),
                mutex,
                waiter_ttl: *place,
            };
            run_in_form(client, &op, form, acquired).await
        }
        Call::PlainAcquire { .. } => {
            run_in_form(client, &plain::Acquire(mutex), form, acquired).await
        }
        Call::Rw(_) => run_in_form(client, &rw::Write::new(mutex), form, acquired).await,
        _ => run_in_form(client, &mutex, form, acquired).await,
    }
}

pub(super) fn new_hold(
    name: &str,
    hold: HoldId,
    ttl: Duration,
    fenced: bool,
) -> Result<mutex::Acquire> {
    let name = Name::new(name)?;
    Ok(mutex::Acquire {
        token_key: fenced.then(|| TokenKey::new(&name, Expiry::Never)),
        name,
        hold,
        count: 1,
        ttl: Ttl::fixed(ttl)?,
    })
}
