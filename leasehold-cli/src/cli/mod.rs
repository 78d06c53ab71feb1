//! What can be typed. Nothing is decided here.

#[cfg(test)]
mod compat;
mod counts;
mod parse;
mod taking;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{Args, Parser, Subcommand};

pub(crate) use counts::{Counter, CounterAction, Latch, LatchAction, Semaphore, SemaphoreAction};
pub(crate) use parse::may_contain_password;
use taking::RUN_NOTES;
pub(crate) use taking::{Acquire, Form, Kind, Patience, RUN_USAGE, Run};

/// Distributed locks on Redis, Valkey or this machine: flock(1) across hosts.
#[derive(Debug, Parser)]
#[command(name = "leasehold", version, after_help = crate::exit::TABLE)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Where the locks are")]
pub(crate) struct Global {
    /// The store: redis://[user:password@]host[:port][/database], rediss: for the same under TLS,
    /// unix:///socket[?db=1&user=name&pass=word], or local:[/directory].
    ///
    /// Server URLs accept the parameters db, username, password, ssl, ssl_ca_certs, ssl_certfile
    /// and ssl_keyfile. An unsupported parameter causes a warning.
    ///
    /// Several servers: redis://host,host of which one is the master,
    /// redis-sentinel://host,host/SERVICE, redis-cluster://host,host; under TLS with rediss.
    ///
    /// Repeat --url for independent servers: `run` then acquires the lock on a majority of them
    /// (RedLock). Put every --url on the same side of the subcommand.
    ///
    /// Without it, and without --url-file, LEASEHOLD_URL_FILE and LEASEHOLD_URL, locks are those of
    /// this user on this machine, in LEASEHOLD_DIR or a directory of the user. A store that is
    /// named and cannot be reached is an error, never replaced by another. A password on a command
    /// line shows in ps: prefer --url-file or LEASEHOLD_URL.
    #[arg(long, global = true)]
    pub(crate) url: Vec<String>,

    /// A file whose lines are the URLs, mostly one, to keep a password out of ps and the
    /// environment. It should be readable by its owner only. LEASEHOLD_URL_FILE names one, too, and
    /// comes before LEASEHOLD_URL.
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "url")]
    pub(crate) url_file: Option<PathBuf>,

    /// Refuse to work on this machine only: without the URL of a server, exit with 64.
    #[arg(long, global = true)]
    pub(crate) require_distributed: bool,

    /// What stands in front of the name of every lock, such as app: for all locks of an
    /// application. Names are shown without it.
    #[arg(long, global = true, value_name = "TEXT", env = "LEASEHOLD_PREFIX")]
    pub(crate) prefix: Option<String>,

    /// Trust rediss: servers by these authorities, in a PEM file, instead of those of the system.
    #[arg(long, global = true, value_name = "FILE", env = "LEASEHOLD_CACERT")]
    pub(crate) cacert: Option<PathBuf>,

    /// The certificate to show to a rediss: server that asks for one, in a PEM file.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "LEASEHOLD_CERT",
        requires = "key"
    )]
    pub(crate) cert: Option<PathBuf>,

    /// The private key of the certificate, in a PEM file.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "LEASEHOLD_KEY",
        requires = "cert"
    )]
    pub(crate) key: Option<PathBuf>,

    /// Where a server is reached that sentinels or a cluster announce elsewhere, as in
    /// 172.18.0.2:6379=localhost:7001. Without ports: all of that host. May be said several times,
    /// or with commas.
    #[arg(
        long,
        global = true,
        value_name = "HOST[:PORT]=HOST[:PORT]",
        env = "LEASEHOLD_MAP_ADDRESS",
        value_delimiter = ',',
        value_parser = pair
    )]
    pub(crate) map_address: Vec<(String, String)>,

    /// Whether releases in a cluster are announced by SPUBLISH. All who use a lock must agree.
    /// Default: if the cluster knows it.
    #[arg(
        long,
        global = true,
        value_name = "yes|no",
        env = "LEASEHOLD_SHARDED_PUBSUB",
        value_parser = BoolishValueParser::new()
    )]
    pub(crate) sharded_pubsub: Option<bool>,

    /// With several servers that know nothing of each other: the longest lease that anybody takes.
    /// One that was started later does not count, since it may have forgotten a lock. All who use a
    /// lock must agree. Default: 30s.
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        env = "LEASEHOLD_LONGEST_LEASE",
        value_parser = time
    )]
    pub(crate) longest_lease: Option<Duration>,

    /// How many replicas must have a lock before it counts as held. Default: none.
    #[arg(long, global = true, value_name = "N", env = "LEASEHOLD_REPLICAS")]
    pub(crate) replicas: Option<u32>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Take a lock, or several, run a command, give the lock back.
    #[command(after_long_help = RUN_NOTES, override_usage = RUN_USAGE)]
    Run(Run),

    /// Take a lock for a time and print the identity of the hold, for renew and release.
    ///
    /// Nothing watches over the hold: it ends with its lease, whatever the script does then. Where
    /// one command can do the work, use run.
    Acquire(Acquire),

    /// Let a hold that acquire took last longer. Exits with 76 when it is lost.
    Renew(Renew),

    /// Give back a hold that acquire took. Exits with 76 when it was lost before.
    Release(Release),

    /// Show what a lock is, who holds it and who waits. Exits with 0 when it is held, with 1 when
    /// it is free. A number, which may be a semaphore, a latch or a counter, counts as held.
    Status(Status),

    /// List the locks that are held, in the order of their names.
    Ls(Ls),

    /// Return when a lock is free, without taking it.
    ///
    /// It looks at the lock again and again, at most 4 times a second. Another may have it by the
    /// time that this returns: to do something under the lock, use run. A number does not tell
    /// what it counts: leasehold semaphore NAME wait and leasehold latch NAME wait do.
    Wait(Wait),

    /// Break a lock of any kind, whoever holds it.
    Unlock(Unlock),

    /// Look whether the store is safe for locks: what its servers delete, forget and refuse, who
    /// takes over when one fails, and whether their clocks are right.
    ///
    /// Exits with 0 if nothing was found but notes, with 1 if the worst is a warning, and with 78
    /// if it is an error. Nothing is changed.
    Doctor(Doctor),

    /// Count permits that several share: leasehold semaphore NAME acquire.
    Semaphore(Semaphore),

    /// Wait until so many things are done: leasehold latch NAME wait.
    Latch(Latch),

    /// Count, across processes and machines: leasehold counter NAME add.
    Counter(Counter),

    /// Print a script that completes the words of this command in a shell.
    Completions(Completions),

    /// Print the manual page, or that of a subcommand: leasehold man | man -l -
    Man(Man),
}

/// In which format the lock is kept.
#[derive(Debug, Args)]
pub(crate) struct Format {
    /// The lock is in the plain format, SET NAME TOKEN NX PX: that of redsync, node-redlock,
    /// redis-py and many others. All who use one name must use one format; ls does not list it.
    #[arg(long)]
    pub(crate) plain: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Renew {
    /// The lock.
    pub(crate) name: String,

    /// The hold, as acquire printed it.
    #[arg(long, value_name = "ID")]
    pub(crate) hold: String,

    /// How long the lock is to be held from now on; what is left of it is never shortened.
    /// Default: 30s.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) lease: Option<Duration>,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Release {
    /// The lock.
    pub(crate) name: String,

    /// The hold, as acquire printed it.
    #[arg(long, value_name = "ID")]
    pub(crate) hold: String,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Status {
    /// The lock.
    pub(crate) name: String,

    /// One line of JSON: name, held, and if it is there: kind, remaining_ms, holding (how many),
    /// holders, waiting, waiters, number. Of each holder and waiter: hold, count, exclusive,
    /// remaining_ms, host, pid, program, label, since_ms; null is what is not known.
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Wait {
    /// The lock.
    pub(crate) name: String,

    /// How long to wait. Default: for ever; then a server that does not answer for 30s ends it.
    #[arg(short, long, value_name = "TIME", value_parser = time)]
    pub(crate) wait: Option<Duration>,

    /// The exit code when the lock is still held at the end of the wait. Default: 75.
    #[arg(short = 'E', long, value_name = "CODE")]
    pub(crate) conflict_exit_code: Option<u8>,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Ls {
    /// Which names: * stands for any text, ? for one character.
    #[arg(default_value = "*")]
    pub(crate) pattern: String,

    /// A JSON array of objects as of status.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// A JSON array with an object for each server: name, what, worst, findings. Of each finding:
    /// severity (note, warning or error), topic, seen, why, cure; null is what there is not.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Unlock {
    /// The lock.
    pub(crate) name: String,

    /// Yes, break it: its holder learns of it at its next renewal, so for a while two may work.
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// The shell.
    pub(crate) shell: clap_complete::Shell,
}

#[derive(Debug, Args)]
pub(crate) struct Man {
    /// The subcommand.
    pub(crate) subcommand: Option<String>,
}

/// Two texts with = between them.
fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (from, to) = text.split_once('=').ok_or("there is no = in it")?;
    Ok((from.to_owned(), to.to_owned()))
}

/// A time with units, or as flock(1) takes it: a number of seconds.
fn time(text: &str) -> Result<Duration, String> {
    let wrong =
        |error: String| format!("{error}; write it as 10s, 1m30s, or 0.5 for half a second");
    if !text.contains(|each: char| !each.is_ascii_digit() && each != '.') {
        let seconds: f64 = text.parse().map_err(|_| wrong("no number".to_owned()))?;
        return Duration::try_from_secs_f64(seconds).map_err(|error| wrong(error.to_string()));
    }
    // humantime would read `5M` as five months, and `1 30s` as 130 seconds.
    if text
        .split(|c: char| !c.is_alphabetic())
        .any(|unit| unit == "M")
    {
        return Err("the unit M is ambiguous; write m for minutes, or months".to_owned());
    }
    let is_digit = |c: char| c.is_ascii_digit();
    let mut pairs = text.split_whitespace().zip(text.split_whitespace().skip(1));
    if pairs.any(|(left, right)| left.ends_with(is_digit) && right.starts_with(is_digit)) {
        return Err(wrong("a number has no unit".to_owned()));
    }
    humantime::parse_duration(text).map_err(|error| wrong(error.to_string()))
}
