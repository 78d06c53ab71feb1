//! The settings and calls of crash recovery.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use super::Client;
use super::builder::ClientBuilder;
use crate::error::{Error, Result};

impl ClientBuilder {
    /// Enables [crash recovery](crate::manual::crash_recovery): if this process dies, another one
    /// on the same host releases its locks, instead of leaving them to their TTL.
    ///
    /// The client records its renewed locks in a file in `dir`, and releases those of dead
    /// processes that used the same directory, hosts and database. Unless it is
    /// [`lazy`](Self::lazy), connecting waits for those releases, for up to one more
    /// [connect timeout](Self::connect_timeout).
    ///
    /// The directory is created if its parent exists. It must belong to this user, must not be
    /// writable by others, and must be on a local file system, preferably a tmpfs. Otherwise, and
    /// on Windows, connecting fails with [`Error::Config`]. The setting applies only to Redis.
    ///
    /// # Sharing a directory
    ///
    /// The processes must run as the same user. Their URLs must have the same database, and the
    /// same hosts and ports in any order: `localhost` and `127.0.0.1` count as different stores.
    /// Prefixes and credentials may differ, if the ACL allows the release. A `RedLock` needs a
    /// recovering client for each server.
    ///
    /// # Cost
    ///
    /// A client keeps an `flock` on its file. It checks the other files when it connects, and then
    /// five times per second, on its own runtime. Each acquire and each release costs one small
    /// blocking write, so prefer a tmpfs such as `/run`. Every client checks every file, so give
    /// each group of up to about 50 processes a directory of its own.
    ///
    /// The [delay](Self::recovery_delay) starts when a client first finds a file unlocked. After
    /// it, the client keeps up to 128 releases in flight, so many locks take longer. If that many
    /// wait for a frozen Cluster master, they delay the rest until the client has given up on its
    /// connection.
    ///
    /// # Unrecorded locks
    ///
    /// A lock lasts for its TTL if the file was damaged or removed, or had no room for the lock:
    /// the disk was full, or the client had more than about 260,000 holds. A client warns once if
    /// it cannot record a lock, and acquires it anyway. A client that has lost its file, or could
    /// not create it, records no further locks.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> leasehold::Result<()> {
    /// let builder = leasehold::Client::builder().recovery_dir("/run/orders");
    /// let client = builder.connect("redis://127.0.0.1/").await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "robust")]
    #[must_use]
    pub fn recovery_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.recovery_dir = Some(dir.into());
        self
    }

    /// Sets how long others must wait after this process's death before they release its locks.
    ///
    /// Defaults to 500 ms, and must be at most one hour. A write that the process has already sent
    /// gets only this time to finish, so choose more than the resource's timeout, or use
    /// [fencing](crate::manual::fencing). The delay never extends a TTL.
    #[doc(alias = "lock_delay")]
    #[must_use]
    pub fn recovery_delay(mut self, delay: Duration) -> Self {
        self.recovery_delay = Some(delay);
        self
    }
}

impl Client {
    /// Releases the locks of the processes that have died so far, each after its delay.
    ///
    /// A client with a [recovery directory](ClientBuilder::recovery_dir) also does this in the
    /// background. Returns how many locks it has recovered in either way since it was created.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if the client has no recovery directory, [`Error::Unavailable`] if
    /// that cannot be listed, or the error of a failed release, which the client keeps retrying.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the releases continue in the background.
    pub async fn recover(&self) -> Result<u64> {
        match &self.engine.recovery {
            Some(recovery) => recovery.pass().await,
            None => Err(Error::invalid(
                &["recovery_dir"],
                "recovery requires `recovery_dir` and a Redis URL",
            )),
        }
    }

    /// Returns the file in which the client records its locks, or `None` without a
    /// [recovery directory](ClientBuilder::recovery_dir) or if the disk was full.
    ///
    /// No lock of this client is recovered while any process has this descriptor or a copy of it
    /// open. **It is close-on-exec,** so pass it explicitly to each child process that works under a
    /// lock. Likewise, an `exec` of this process counts as its death.
    ///
    /// Truncating the file to zero bytes leaves all present and future locks of the client to their
    /// TTL. **Never unlock it:** other clients would take this one for dead, and release its locks.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if the file descriptor cannot be duplicated.
    ///
    /// # Examples
    ///
    /// The shell moves the file from its stdin to descriptor 9, which the program then inherits.
    ///
    /// ```
    /// use std::process::{Child, Command, Stdio};
    ///
    /// fn spawn(client: &leasehold::Client, program: &str) -> std::io::Result<Child> {
    ///     let file = client.recovery_file().map_err(std::io::Error::other)?;
    ///     Command::new("sh")
    ///         .args(["-c", r#"exec "$@" 9<&0 </dev/null"#, "sh", program])
    ///         .stdin(file.map_or_else(Stdio::null, Stdio::from))
    ///         .spawn()
    /// }
    /// ```
    pub fn recovery_file(&self) -> Result<Option<File>> {
        match &self.engine.recovery {
            Some(recovery) => recovery.file(),
            None => Ok(None),
        }
    }
}
