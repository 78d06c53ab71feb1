//! Arguments of `elect` and `leader`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;

use super::locks::{Label, SignalArgs};
use super::recovery::RecoveryArgs;
use super::values::duration;

pub(crate) const ELECT_USAGE: &str = "leasehold elect [OPTIONS] <NAME> -- <CMD>...";

#[derive(Debug, Args)]
pub(crate) struct Elect {
    /// Election name
    pub(crate) name: String,

    /// Command and arguments to run, after --
    #[arg(last = true, required = true, value_name = "CMD")]
    pub(crate) command: Vec<OsString>,

    /// Value to publish while leader [default: the host name]
    ///
    /// Any text of up to 4096 bytes, such as an address. `leader` prints it.
    #[arg(long, value_name = "TEXT")]
    pub(crate) value: Option<String>,

    /// TTL of the leader's lease [default: 30s]
    ///
    /// The URL's parameter lock_ttl replaces that default.
    ///
    /// The lease is renewed every third of the TTL. After a crash, another candidate is elected
    /// within one TTL. `doctor` prints the least TTL that outlasts a failover.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) ttl: Option<Duration>,

    /// Time between SIGTERM and SIGKILL for CMD after a loss
    ///
    /// Must be less than half of --ttl. Defaults to a third of it, up to 5s.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) grace: Option<Duration>,

    /// Keep the counter of terms forever
    ///
    /// By default, it expires a day after the last term has begun. Use this if Redisson's
    /// RFencedLock shares the name.
    #[arg(long, hide_short_help = true)]
    pub(crate) keep_keys: bool,

    #[command(flatten)]
    pub(crate) signals: SignalArgs,

    #[command(flatten)]
    pub(crate) recovery: RecoveryArgs,

    #[command(flatten)]
    pub(crate) label: Label,
}

#[derive(Debug, Args)]
pub(crate) struct Leader {
    /// Election name
    pub(crate) name: String,

    /// Keep running, and print a line for each change
    ///
    /// A leader that is replaced immediately may be skipped. During an outage, leasehold prints a
    /// warning and keeps retrying.
    #[arg(long)]
    pub(crate) watch: bool,

    /// Print the time of each line, by this host's clock
    ///
    /// A line starts with the time in UTC. A JSON object gets the field time_ms.
    #[arg(long)]
    pub(crate) timestamps: bool,

    /// Print one JSON object per line
    ///
    /// Fields: name, and leader, which is null or has value, term (a string) and hold.
    #[arg(long)]
    pub(crate) json: bool,
}
