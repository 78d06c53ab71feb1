//! The try and timeout forms of the blocking `with` methods.

/// Defines the two forms of `$with` that acquire with `$try_lock` and `$try_lock_for`.
///
/// The guard must have a method `fn run_and_release(self, work) -> Result<T>`.
macro_rules! try_with {
    (
        $with:ident:
        pub fn $try_with:ident = $try_lock:ident;
        pub fn $try_with_for:ident = $try_lock_for:ident;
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
        #[doc = concat!("`let Some(output) = lock.", stringify!($name), "(..)? else {..};`.")]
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
        /// # Panics
        ///
        /// If `work` panics, the lock is released and the panic propagates.
        #[track_caller]
        pub fn $name<T>(
            &self,
            $($wait: std::time::Duration,)?
            work: impl FnOnce(Lease) -> T,
        ) -> Result<Option<T>> {
            let acquired = self.$acquire($($wait)?);
            let Some(guard) = $crate::error::OptionalExtension::optional(acquired)? else {
                return Ok(None);
            };
            guard.run_and_release(work).map(Some)
        }
    };
}

pub(super) use try_with;
