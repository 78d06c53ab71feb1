//! Raw operations with handle settings for which [`Call`] has no field.

use std::num::NonZeroU64;
use std::time::Duration;

use super::call::{Call, Form, PermitCall, Reply, debug_reply, run};
use super::{acquire, permits};
use crate::client::Client;
use crate::error::Result;
use crate::model::{Expiry, Name, Token, Ttl};
use crate::op::fence::{Raise, TokenKey};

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
/// Returns [`Error::Config`](crate::Error::Config) unless `call` acquires a mutex, a fair lock or a
/// write lock. See [`call`](super::call()) for other errors.
pub async fn call_with_token_ttl(
    client: &Client,
    call: &Call,
    token_ttl: Duration,
) -> Result<Reply> {
    acquire::call(client, call, Some(expiry_of(token_ttl)?), Form::Script).await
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
    let expiry = token_ttl.map(expiry_of).transpose()?;
    let counter = TokenKey::new(&Name::new(name)?, expiry.unwrap_or_default());
    run(client, &Raise { counter, token }, debug_reply).await
}

/// A `token_ttl` of zero stands for the default.
fn expiry_of(token_ttl: Duration) -> Result<Expiry> {
    if token_ttl.is_zero() {
        return Ok(Expiry::IfNew);
    }
    Ttl::of_token(token_ttl).map(Expiry::After)
}
