//! Turns [`Error::Busy`] into `None`.

use super::{Error, Result};

/// Treats a busy lock as an ordinary result of a `try_` method.
///
/// # Examples
///
/// ```
/// use leasehold::OptionalExtension;
///
/// # async fn example(mutex: leasehold::Mutex) -> leasehold::Result<()> {
/// let Some(guard) = mutex.try_lock().await.optional()? else {
///     return Ok(()); // busy
/// };
/// guard.release().await
/// # }
/// ```
pub trait OptionalExtension<T> {
    /// Converts `Ok(value)` to `Ok(Some(value))`, and [`Error::Busy`] to `Ok(None)`.
    ///
    /// # Errors
    ///
    /// Returns any other error unchanged.
    fn optional(self) -> Result<Option<T>>;
}

impl<T> OptionalExtension<T> for Result<T> {
    fn optional(self) -> Result<Option<T>> {
        match self {
            Err(Error::Busy) => Ok(None),
            result => result.map(Some),
        }
    }
}
