//! The erased future of a public method that is `Sync`.

use std::pin::Pin;

/// A [`BoxFuture`](futures_util::future::BoxFuture) that is also `Sync`.
pub(crate) type SyncFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + Sync + 'a>>;
