//! Whether a client is still open.

use std::pin::Pin;

use tokio::sync::SetOnce;

use crate::error::{Error, Result};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ShutdownReason {
    CloseCalled,
    LastHandleDropped,
    RuntimeShutDown,
}

impl From<ShutdownReason> for Error {
    fn from(reason: ShutdownReason) -> Self {
        Self::Closed(match reason {
            ShutdownReason::CloseCalled => "`close` was called",
            ShutdownReason::LastHandleDropped => "its last handle was dropped",
            ShutdownReason::RuntimeShutDown => "the runtime that created it has shut down",
        })
    }
}

/// A signal that ends every pending call and task of a client.
#[derive(Debug, Default)]
pub(crate) struct Shutdown(SetOnce<ShutdownReason>);

impl Shutdown {
    /// Closes the client. Returns `false`, and keeps the first reason, if it was already closed.
    pub(crate) fn trigger(&self, reason: ShutdownReason) -> bool {
        self.0.set(reason).is_ok()
    }

    /// Returns [`Error::Closed`] if the client is closed.
    pub(crate) fn check(&self) -> Result<()> {
        self.0.get().map_or(Ok(()), |&reason| Err(reason.into()))
    }

    /// Waits until the client is closed.
    pub(crate) async fn triggered(&self) -> ShutdownReason {
        *self.0.wait().await
    }

    /// Runs `call`, unless the client is closed before it completes.
    pub(crate) async fn while_open<T, E: From<Error>>(
        &self,
        call: Pin<&mut impl Future<Output = Result<T, E>>>,
    ) -> Result<T, E> {
        self.check()?;
        tokio::select! {
            biased;
            result = call => result,
            reason = self.triggered() => Err(Error::from(reason).into()),
        }
    }
}
