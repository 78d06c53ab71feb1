//! What can be said to `run` and `acquire`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::{Format, time};

pub(crate) const RUN_USAGE: &str = "leasehold run [OPTIONS] <NAME>... -- <CMD>...";

pub(super) const RUN_NOTES: &str = "\
The command gets LEASEHOLD_NAME and LEASEHOLD_HOLD, the identity of the hold, LEASEHOLD_TOKEN if
the hold is fenced, and LEASEHOLD_URL without its password if there is a URL; if that came from a
file, LEASEHOLD_URL_FILE names it. With several names, the first three have a line for each lock, in
the order of the names. Signals are passed on to it. In a terminal it has the foreground;
if standard output is a pipe, only when it asks for it, since a pager at the other end needs the
terminal, too.

When the lease would end within the grace, the command and all its descendants get TERM, and KILL
before it ends; also when leasehold itself hangs or is killed. Descendants that live on after the
command has ended by itself are left alone. On this machine they keep the lock until they end, as
with flock(1), and leasehold is silent about it; on a server they do not.

If the command exits after TERM, INT, HUP or QUIT, or is killed by a signal, leasehold keeps and
renews the lock until all its descendants have exited. Those that the signal missed get TERM.

Times are written as 500ms, 10s, 5m, 1h30m, or as a number of seconds. Exit codes: see
leasehold --help.";

#[derive(Debug, Args)]
pub(crate) struct Run {
    /// The lock; or several of one kind, which are taken together, all of them or none, whatever
    /// their order.
    #[arg(required = true, value_name = "NAME")]
    pub(crate) names: Vec<String>,

    /// The command and its arguments, behind a double hyphen.
    #[arg(last = true, required = true, value_name = "CMD")]
    pub(crate) command: Vec<OsString>,

    #[command(flatten)]
    pub(crate) patience: Patience,

    /// Take the lock for this time and do not renew it. The command is ended before it is over.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) lease: Option<Duration>,

    /// The time that the lock outlives a crash; renewed every third of it. Default: 30s.
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "lease")]
    pub(crate) ttl: Option<Duration>,

    /// Keep the lock until this long after it was taken, even if the command ends sooner: for
    /// cron on hosts whose clocks differ. A signal cuts it short. Default: 0s.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) min_hold: Option<Duration>,

    /// How long the command has to end after TERM, before KILL. Less than half of the lease.
    /// Default: a third of the lease, at most 5s.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) grace: Option<Duration>,

    #[command(flatten)]
    pub(crate) label: Label,

    #[command(flatten)]
    pub(crate) form: Form,
}

#[derive(Debug, Args)]
pub(crate) struct Acquire {
    /// The lock.
    pub(crate) name: String,

    /// How long the lock is taken for. It is not renewed, except by `renew`.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) lease: Duration,

    #[command(flatten)]
    pub(crate) patience: Patience,

    /// One line of JSON: name, hold, remaining_ms, and if fenced: token, as a text.
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) label: Label,

    #[command(flatten)]
    pub(crate) form: Form,
}

#[derive(Debug, Default, Args)]
pub(crate) struct Patience {
    /// How long to wait. Default: for ever; then a server that does not answer for 30s ends it.
    #[arg(short, long, value_name = "TIME", value_parser = time)]
    pub(crate) wait: Option<Duration>,

    /// Do not wait: exit at once if it cannot be had.
    #[arg(short, long, conflicts_with = "wait")]
    pub(crate) no_wait: bool,

    /// The exit code when it could not be had in that time. Default: 75.
    #[arg(short = 'E', long, value_name = "CODE")]
    pub(crate) conflict_exit_code: Option<u8>,
}

#[derive(Debug, Args)]
pub(crate) struct Label {
    /// What this is for, in a few words: shown to others by status, ls and waiting runs. Default
    /// for run: the name of the command's file.
    #[arg(long, value_name = "TEXT")]
    pub(crate) label: Option<String>,
}

/// What there is to choose about a lock that is taken.
#[derive(Debug, Args)]
pub(crate) struct Form {
    /// What to take. Default: a mutex, or with --permits a semaphore.
    #[arg(long, value_enum)]
    pub(crate) kind: Option<Kind>,

    /// How many may have a permit of the semaphore at once. All who use it must say the same.
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    pub(crate) permits: Option<u32>,

    #[command(flatten)]
    pub(crate) format: Format,

    /// Get a fencing token: a number higher than that of every fenced hold of the lock before.
    /// run gives it to the command as LEASEHOLD_TOKEN, acquire prints it as a second line. Who
    /// shares a lock, by --kind read or --permits, gets none.
    #[arg(long)]
    pub(crate) fenced: bool,
}

/// The kinds of lock that can be taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Kind {
    /// One hold at a time.
    Mutex,
    /// One hold at a time, in the order of arrival.
    Fair,
    /// Beside all who read, and while nobody writes.
    Read,
    /// While nobody reads nor writes.
    Write,
    /// As many holds at a time as --permits says.
    Semaphore,
}
