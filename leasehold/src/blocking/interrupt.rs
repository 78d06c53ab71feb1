//! Cancellation of blocking waits from another thread.

use crate::engine::Stop;
use crate::error::{Error, Result};

/// A flag that lets one thread cancel blocking waits on other threads.
///
/// It affects only the calls that it is passed to, such as [`lock_interruptibly`] and
/// [`try_lock_for_interruptibly`]; a plain [`lock`] keeps waiting. The flag stays set until
/// [`clear`](Self::clear) is called, so an interrupt that arrives before the wait starts is not
/// missed. Clones share the flag, and one flag can interrupt many threads.
///
/// In async code, drop the future instead.
///
/// # Examples
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::Error;
/// use leasehold::blocking::{Client, Interrupt};
///
/// let client = Client::memory();
/// let guard = client.mutex("lock:orders:42").lock()?;
///
/// let interrupt = Interrupt::new();
/// let waiter = std::thread::spawn({
///     let (mutex, interrupt) = (client.mutex("lock:orders:42"), interrupt.clone());
///     move || mutex.lock_interruptibly(&interrupt).map(drop)
/// });
/// interrupt.interrupt();
/// assert!(matches!(waiter.join(), Ok(Err(Error::Interrupted))));
/// # guard.release()?;
/// # Ok(())
/// # }
/// ```
///
/// [`lock`]: super::Mutex::lock
/// [`lock_interruptibly`]: super::Mutex::lock_interruptibly
/// [`try_lock_for_interruptibly`]: super::Mutex::try_lock_for_interruptibly
#[doc(alias = "CancellationToken")]
#[derive(Clone, Debug, Default)]
pub struct Interrupt {
    pub(super) flag: Stop,
}

impl Interrupt {
    /// Creates a flag that is not set.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the flag, which interrupts all current and future waits that use it.
    ///
    /// This never blocks, and can be called from any thread or from an async context.
    #[doc(alias = "cancel")]
    pub fn interrupt(&self) {
        self.flag.replace(true);
    }

    /// Returns `true` if the flag is set.
    #[doc(alias = "isInterrupted")]
    #[doc(alias = "is_cancelled")]
    #[must_use]
    pub fn is_interrupted(&self) -> bool {
        self.flag.is_requested()
    }

    /// Clears the flag so that later waits are not interrupted, and returns `true` if it was set.
    #[doc(alias = "reset")]
    pub fn clear(&self) -> bool {
        self.flag.replace(false)
    }

    /// Runs `wait`, or drops it when the flag is set. Waits are cancel safe, so no hold leaks.
    pub(super) async fn run<T>(&self, wait: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.flag.requested() => Err(Error::Interrupted),
            result = wait => result,
        }
    }
}
