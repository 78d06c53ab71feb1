//! Raw operations with handle settings for which [`Call`] has no field.

use std::num::NonZeroU64;
use std::time::Duration;

use super::call::{Call, PermitCall, Reply, RwCall, acquired, debug_reply, run};
use super::permits;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Token, Ttl};
use crate::op::fence::{Raise, TokenKey};
use crate::op::{fair, mutex, plain, queue, rw};

/// Runs a raw operation as a handle with this [`size`](crate::PermitSemaphore::size) would.
///
/// # Errors
///
/// See [`call`](super::call()).
pub async fn call_sized(client: &Client, call: &PermitCall, size: NonZeroU64) -> Result<Reply> {
    permits::call(client, call.clone(), Some(size)).await
}

/// Runs a raw acquire as a fenced handle with this [`token_ttl`](crate::Mutex::token_ttl) would.
///
/// # Errors
///
/// Returns [`Error::Config`] unless `call` acquires a mutex, a fair lock or a write lock. See
/// [`call`](super::call()) for other errors.
pub async fn call_with_token_ttl(
    client: &Client,
    call: &Call,
    token_ttl: Duration,
) -> Result<Reply> {
    let fenced = |name: &str, hold: &HoldId, count: u64, ttl: Duration| -> Result<_> {
        let name = Name::new(name)?;
        Ok(mutex::Acquire {
            token_key: Some(TokenKey::new(&name, Some(Ttl::of_token(token_ttl)?))),
            name,
            hold: hold.clone(),
            count,
            ttl: Ttl::fixed(ttl)?,
        })
    };
    match call {
        Call::AcquireFenced {
            name,
            hold,
            count,
            ttl,
        } => run(client, &fenced(name, hold, *count, *ttl)?, acquired).await,
        Call::Rw(RwCall::Write {
            name,
            hold,
            count,
            ttl,
        }) => {
            let op = rw::Write::new(fenced(name, hold, *count, *ttl)?);
            run(client, &op, acquired).await
        }
        Call::FairAcquire {
            name,
            hold,
            count,
            ttl,
            place,
        } => {
            let op = fair::Acquire {
                keys: queue::Keys::new(&Name::new(name)?),
                mutex: fenced(name, hold, *count, *ttl)?,
                waiter_ttl: *place,
            };
            run(client, &op, acquired).await
        }
        Call::PlainAcquire {
            name, hold, ttl, ..
        } => run(client, &to_plain(fenced(name, hold, 1, *ttl)?), acquired).await,
        _ => Err(Error::config(format!(
            "expected an exclusive acquire, got {call:?}"
        ))),
    }
}

fn to_plain(mutex: mutex::Acquire) -> plain::Acquire {
    plain::Acquire {
        name: mutex.name,
        hold: mutex.hold,
        ttl: mutex.ttl,
        token_key: mutex.token_key,
    }
}

/// Raises the fencing token counter of the lock `name` to `token`, as a RedLock does.
///
/// # Errors
///
/// See [`call`](super::call()).
pub async fn raise_token(
    client: &Client,
    name: &str,
    token: Token,
    token_ttl: Option<Duration>,
) -> Result<Reply> {
    let ttl = token_ttl.map(Ttl::of_token).transpose()?;
    let counter = TokenKey::new(&Name::new(name)?, ttl);
    run(client, &Raise { counter, token }, debug_reply).await
}
