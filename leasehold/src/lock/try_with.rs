//! The try and timeout forms of the `with` methods.

/// Defines the two forms of `$with` that acquire with `$try_lock` and `$try_lock_for`.
///
/// The guard must have a method `async fn scope(self, work) -> Result<T>`.
macro_rules! try_with {
    (
        $with:ident:
        pub async fn $try_with:ident = $try_lock:ident;
        pub async fn $try_with_for:ident = $try_lock_for:ident;
    ) => {
        try_with!(
            @method $try_with() = $try_lock, $with,
            "Runs `work` under the lock if it can be acquired without waiting."
        );
        try_with!(
            @method $try_with_for(wait) = $try_lock_for, $with,
            "Runs `work` under the lock if it can be acquired within `wait`, which does not limit \
             `work` itself."
        );
    };
    (@method $name:ident($($wait:ident)?) = $acquire:ident, $with:ident, $summary:literal) => {
        #[doc = $summary]
        ///
        /// Always match on the `Option`, as in
        #[doc = concat!("`let Some(output) = lock.", stringify!($name), "(..).await? else {..};`.")]
        /// The compiler does not warn if you discard it, which also discards any error of `work`.
        ///
        /// Returns `None`, without calling `work`, if the lock is busy. Otherwise behaves like
        #[doc = concat!("[`", stringify!($with), "`](Self::", stringify!($with), ").")]
        ///
        /// # Errors
        ///
        /// Apart from `Busy`, returns the same errors as
        #[doc = concat!("[`", stringify!($acquire), "`](Self::", stringify!($acquire), "),")]
        /// and [`Error::Lost`](crate::Error::Lost) if the lock is lost before it is released.
        ///
        /// # Cancel safety
        ///
        /// Dropping the future cancels `work` and releases the lock.
        pub async fn $name<T>(
            &self,
            $($wait: std::time::Duration,)?
            work: impl AsyncFnOnce(Lease) -> T,
        ) -> Result<Option<T>> {
            let acquire = futures_util::FutureExt::boxed(self.$acquire($($wait)?));
            let Some(guard) = $crate::error::OptionalExtension::optional(acquire.await)? else {
                return Ok(None);
            };
            guard.scope(work).await.map(Some)
        }
    };
}

pub(super) use try_with;
