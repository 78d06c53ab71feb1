//! Arguments of `run` and `acquire`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::values::duration;

pub(crate) const RUN_USAGE: &str = "leasehold run [OPTIONS] <NAME>... -- <CMD>...";

#[derive(Debug, Args)]
pub(crate) struct Run {
    /// Lock names
    ///
    /// Several locks are acquired together, all or none. They must be of the same kind, and their
    /// order does not matter.
    #[arg(required = true, value_name = "NAME")]
    pub(crate) names: Vec<String>,

    /// Command and arguments to run, after --
    #[arg(last = true, required = true, value_name = "CMD")]
    pub(crate) command: Vec<OsString>,

    #[command(flatten)]
    pub(crate) wait_args: WaitArgs,

    /// Use a fixed lease instead of renewing
    ///
    /// CMD is terminated before the lease expires.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) lease: Option<Duration>,

    /// TTL of the lock [default: 30s]
    ///
    /// The lock is renewed every third of the TTL, and expires within one TTL after a crash.
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with = "lease")]
    pub(crate) ttl: Option<Duration>,

    /// Hold the lock for at least TIME
    ///
    /// Applies even if CMD exits sooner, so that a cron job runs only once on hosts whose clocks
    /// differ. A termination signal releases the lock early.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) min_hold: Option<Duration>,

    /// Time between SIGTERM and SIGKILL for CMD
    ///
    /// Must be less than half of --ttl or --lease. Defaults to a third of it, up to 5s.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) grace: Option<Duration>,

    #[command(flatten)]
    pub(crate) label: Label,

    #[command(flatten)]
    pub(crate) lock_args: LockArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Acquire {
    /// Lock name
    pub(crate) name: String,

    /// Time until the lock expires (required)
    ///
    /// Use `renew` to extend it.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) lease: Duration,

    #[command(flatten)]
    pub(crate) wait_args: WaitArgs,

    /// Print a JSON object
    ///
    /// Fields: name, hold, remaining_ms and, with --fenced, token (a string).
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) label: Label,

    #[command(flatten)]
    pub(crate) lock_args: LockArgs,
}

#[derive(Debug, Default, Args)]
pub(crate) struct WaitArgs {
    /// Maximum time to wait [default: no limit]
    ///
    /// TIME is a duration such as 500ms, 10s or 1h30m, or a number of seconds. It includes retries
    /// of the initial connection. Without --wait, leasehold fails immediately if it cannot connect,
    /// and after 30s if the server becomes unreachable later.
    #[arg(short, long, value_name = "TIME", value_parser = duration)]
    pub(crate) wait: Option<Duration>,

    /// Fail immediately instead of waiting
    #[arg(short, long, conflicts_with = "wait")]
    pub(crate) no_wait: bool,

    /// Exit code if busy [default: 75]
    #[arg(short = 'E', long, value_name = "CODE")]
    pub(crate) conflict_exit_code: Option<u8>,
}

#[derive(Debug, Args)]
pub(crate) struct Label {
    /// Short description of the holder
    ///
    /// Shown by `status` and `ls`, and to waiters. For `run`, defaults to the file name of CMD.
    #[arg(long, value_name = "TEXT")]
    pub(crate) label: Option<String>,
}

/// The options that select the kind of lock.
#[derive(Debug, Args)]
pub(crate) struct LockArgs {
    /// Kind: mutex, fair, read, write or semaphore
    ///
    /// Defaults to mutex, or to semaphore with --permits. A fair mutex serves waiters in FIFO
    /// order. `read` and `write` are the shared and exclusive modes of a read-write lock.
    #[arg(long, value_enum, hide_possible_values = true)]
    pub(crate) kind: Option<Kind>,

    /// Acquire one of COUNT semaphore permits
    ///
    /// All clients of the semaphore must use the same COUNT.
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    pub(crate) permits: Option<u32>,

    #[command(flatten)]
    pub(crate) format: Format,

    /// Request a fencing token
    ///
    /// The token is greater than every earlier token of the lock. `run` passes it to CMD in
    /// LEASEHOLD_TOKEN; `acquire` prints it on a second line. Not available with --kind read or
    /// --permits.
    #[arg(long)]
    pub(crate) fenced: bool,
}

/// The key format option.
#[derive(Debug, Args)]
pub(crate) struct Format {
    /// Use the plain key format (SET NX PX)
    ///
    /// This is the format of redsync, node-redlock, redis-py and many other libraries. All clients
    /// of a lock must use the same format. `ls` does not list plain locks.
    #[arg(long)]
    pub(crate) plain: bool,
}

/// The values of `--kind`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Kind {
    /// Exclusive lock
    Mutex,
    /// Exclusive lock that serves waiters in FIFO order
    Fair,
    /// Shared mode of a read-write lock
    Read,
    /// Exclusive mode of a read-write lock
    Write,
    /// One permit of a semaphore; requires --permits
    Semaphore,
}
