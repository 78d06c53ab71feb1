//! The command-line syntax. Doc comments in this module are the help text.
//!
//! The files in `help/` are the sections that follow the options in `help` and the man pages.
//! Only the man page has those of `run`.

#[cfg(test)]
mod compat;
mod counts;
mod election;
mod examples;
mod job;
mod locks;
mod names;
mod parse;
mod recovery;
mod redact;
mod sources;
mod summary;
mod top;
mod value;
mod values;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{Args, Parser, Subcommand, ValueEnum};

pub(crate) use counts::{Counter, CounterAction, Latch, LatchAction, Semaphore, SemaphoreAction};
pub(crate) use election::{ELECT_USAGE, Elect, Leader};
pub(crate) use job::{Job, JobAction, JobArgs, MONTH, Period};
pub(crate) use locks::{Acquire, FlockArgs, Format, Kind, LockArgs, RUN_USAGE, Run, WaitArgs};
pub(crate) use recovery::Recover;
pub(crate) use redact::{may_contain_password, redacted};
pub(crate) use sources::{Sources, without_advice};
pub(crate) use summary::summary;
pub(crate) use top::Top;
pub(crate) use value::{Value, ValueAction};
pub(crate) use values::Grace;
use values::{address_mapping, cleaned_text, duration, grace, log_level};

/// The top-level help. It groups the subcommands, because one line for each would not fit a screen.
const HELP_TEMPLATE: &str = "\
{about}

Usage: {usage}

{before-help}Commands:
  run                        Run a command while holding a lock
  acquire, renew, release    Hold a lock across several commands
  status, ls, top            Show one lock, all locks, or a live view
  wait, unlock, recover      Wait for a lock; free it by force or after a crash
  job, value                 Manage the runs of a job, or a lock's value
  elect, leader              Run a command on one elected host; show the leader
  semaphore, latch, counter  Manage a semaphore, countdown latch or counter
  doctor                     Check that the servers are configured safely
  help, man, completions     Print a command's help, a man page or completions

Options:
{options}{after-help}";

/// Distributed locks on Redis or Valkey: flock(1) across hosts
#[derive(Debug, Parser)]
#[command(name = "leasehold", version)]
#[command(after_long_help = [include_str!("help/leasehold.txt"), crate::exit::TABLE].join("\n"))]
#[command(help_template = HELP_TEMPLATE, after_help = examples::first(examples::RUN))]
#[command(max_term_width = 80)]
#[command(mut_subcommands(examples::add_to_short_help))]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Connection options")]
pub(crate) struct Global {
    /// Store URL [env: LEASEHOLD_URL]
    ///
    /// One server: redis://[user:password@]host[:port][/database], or
    /// unix:///path[?db=1&user=name&pass=password].
    ///
    /// A master and its replicas: redis://host,host. Sentinel: redis-sentinel://host,host/SERVICE.
    /// Cluster: redis-cluster://host,host. For TLS, replace redis with rediss.
    ///
    /// Repeat --url for independent servers: `run` then acquires the lock on a majority of them
    /// (RedLock), and `status`, `wait`, `unlock`, `recover` and `doctor` use all of them.
    ///
    /// The local store, local:[/directory], is not shared with other hosts or users.
    ///
    /// Passwords on the command line are visible in ps(1); prefer --url-file or LEASEHOLD_URL. See
    /// also URLs in `leasehold help`.
    #[arg(long, global = true)]
    pub(crate) url: Vec<String>,

    /// Read the URL from FILE [env: LEASEHOLD_URL_FILE]
    ///
    /// Keeps the password out of ps(1) and the environment. The file has one URL per line.
    ///
    /// The credentials can rotate. `leasehold help` describes that and the file's format.
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "url")]
    pub(crate) url_file: Option<PathBuf>,

    /// Refuse the local store
    ///
    /// Exits with 64 if a local: URL or LEASEHOLD_DIR selects it.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) require_distributed: bool,

    /// Prefix for lock names
    ///
    /// For example, "app:". Names are printed without the prefix.
    #[arg(
        long,
        global = true,
        value_name = "TEXT",
        env = "LEASEHOLD_PREFIX",
        hide_env_values = true,
        hide_short_help = true
    )]
    pub(crate) prefix: Option<String>,

    /// CA certificates for verifying the server (PEM)
    ///
    /// Replaces the system trust store. May also be the server's own certificate, such as a
    /// self-signed one. Requires a TLS URL.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "LEASEHOLD_CACERT",
        hide_short_help = true
    )]
    pub(crate) cacert: Option<PathBuf>,

    /// Client certificate for mutual TLS (PEM)
    ///
    /// Requires --key. Both files are read again for every new connection, so they can rotate.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "LEASEHOLD_CERT",
        requires = "key",
        hide_short_help = true
    )]
    pub(crate) cert: Option<PathBuf>,

    /// Private key of the client certificate (PEM)
    ///
    /// Requires --cert.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "LEASEHOLD_KEY",
        hide_env_values = true,
        requires = "cert",
        hide_short_help = true
    )]
    pub(crate) key: Option<PathBuf>,

    /// Name for SNI and in the server's certificate
    ///
    /// Defaults to the host in the URL. Use it to connect through a tunnel or by IP address.
    #[arg(
        long,
        visible_alias = "sni",
        global = true,
        value_name = "NAME",
        env = "LEASEHOLD_TLS_SERVER_NAME",
        hide_short_help = true
    )]
    pub(crate) tls_server_name: Option<String>,

    /// Accept any server certificate
    ///
    /// Anyone on the network path can then impersonate the server and read the password, so
    /// leasehold prints a warning. For a self-signed certificate, use --cacert instead; the two
    /// cannot be combined. A nested leasehold inherits this option unless it has its own URL.
    #[arg(
        long,
        global = true,
        env = "LEASEHOLD_INSECURE",
        value_parser = BoolishValueParser::new(),
        hide_short_help = true
    )]
    pub(crate) insecure: bool,

    /// Map an address announced by Sentinel or Cluster to a reachable one
    ///
    /// For servers behind NAT, as in 172.18.0.2:6379=localhost:7001. Omit the ports to map every
    /// port of a host. Repeat the option or separate mappings with commas.
    #[arg(
        long,
        global = true,
        value_name = "HOST[:PORT]=HOST[:PORT]",
        env = "LEASEHOLD_MAP_ADDRESS",
        value_delimiter = ',',
        value_parser = address_mapping,
        hide_short_help = true
    )]
    pub(crate) map_address: Vec<(String, String)>,

    /// Use sharded pub/sub (SPUBLISH) for release notifications in a cluster
    ///
    /// Defaults to yes if the cluster supports it. All clients of a lock must use the same setting.
    /// Also accepts true/false, on/off and 1/0.
    #[arg(
        long,
        global = true,
        value_name = "yes|no",
        env = "LEASEHOLD_SHARDED_PUBSUB",
        value_parser = BoolishValueParser::new(),
        hide_short_help = true,
        hide_possible_values = true
    )]
    pub(crate) sharded_pubsub: Option<bool>,

    /// Time limit for each attempt to connect [default: 3s]
    ///
    /// Covers DNS, TCP, TLS and the login. On a slow link, allow for six round trips.
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        env = "LEASEHOLD_CONNECT_TIMEOUT",
        value_parser = duration,
        hide_short_help = true
    )]
    pub(crate) connect_timeout: Option<Duration>,

    /// How long the server may take to start its reply [default: 2s]
    ///
    /// See Slow links in `leasehold help`.
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        env = "LEASEHOLD_RESPONSE_TIMEOUT",
        value_parser = duration,
        hide_short_help = true
    )]
    pub(crate) response_timeout: Option<Duration>,

    /// Maximum TTL that any client of a RedLock uses [default: 30s]
    ///
    /// A server that restarted within this time may have lost locks, so it does not count toward
    /// the quorum unless it fsyncs every write. All clients of a lock must use the same value.
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        env = "LEASEHOLD_LONGEST_LEASE",
        value_parser = duration,
        hide_short_help = true
    )]
    pub(crate) longest_lease: Option<Duration>,

    /// Number of replicas that must acknowledge a lock [default: 0]
    ///
    /// Uses WAIT to reduce the risk of losing the lock in a failover.
    #[arg(
        long,
        global = true,
        value_name = "N",
        env = "LEASEHOLD_REPLICAS",
        hide_short_help = true
    )]
    pub(crate) replicas: Option<u32>,

    /// Pause for a whole lease after a restart or Sentinel failover, or `off`
    ///
    /// By default, holders restore their locks after a restart, a failover, a flush or an eviction,
    /// while new locks pause for about 2s. The value `off` turns that off.
    ///
    /// With TIME, which is the longest lease of any client, locks stay exclusive even if a holder
    /// is cut off. On a new master, or one that is used for the first time, new locks pause for
    /// TIME plus 2s. `renew` fails during that grace. A longer --ttl or --lease is an error. All
    /// clients of a lock need this setting. The manual's page on the grace has the conditions.
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        env = "LEASEHOLD_FAILOVER_GRACE",
        value_parser = grace,
        hide_short_help = true
    )]
    pub(crate) failover_grace: Option<Grace>,

    /// Directory in which processes record their locks for crash recovery
    ///
    /// `run` and `elect` record their locks there, so that another process can release them even if
    /// the helper processes are killed too. Use this only where the whole job is killed together,
    /// as in a container or a systemd unit. The manual's page on crash recovery explains why.
    ///
    /// DIR is created if its parent exists. It must belong to this user, must not be writable by
    /// others, and must be on a local file system.
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "LEASEHOLD_RECOVERY_DIR",
        hide_short_help = true
    )]
    pub(crate) recovery_dir: Option<PathBuf>,

    /// Print the library's events on stderr, down to LEVEL
    ///
    /// `warn` shows failed renewals and lost connections, `debug` also each acquisition and
    /// release, and `trace` each renewal. The default is LEASEHOLD_LOG, or `off`. An invalid
    /// variable causes only a warning.
    #[arg(long, global = true, value_name = "LEVEL")]
    #[arg(value_parser = log_level(), ignore_case = true, hide_short_help = true)]
    pub(crate) log: Option<tracing::level_filters::LevelFilter>,

    #[arg(skip)]
    pub(crate) sources: Sources,
}

// Only the chosen subcommand is built, to start faster. A doc comment on its arguments' struct
// would then replace the description here.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub(crate) enum Command {
    /// Run a command while holding a lock
    ///
    /// Acquires the lock, renews it while CMD runs, releases it, and exits with CMD's exit code.
    ///
    /// If the lease would expire within the grace period, CMD and its descendants receive SIGTERM,
    /// then SIGKILL before it expires. This happens even if leasehold hangs or is killed.
    ///
    /// The options of flock(1) work, except for -u, -F and the file descriptor form. Unlike flock,
    /// `run` needs -- before CMD, and exits with 75 instead of 1 if the lock is busy.
    ///
    /// The man page describes signals, termination, background processes and the environment of
    /// CMD. Read it with `leasehold man run | man -l -`.
    #[command(after_long_help = [crate::exit::TABLE, examples::RUN].join("\n\n"))]
    #[command(override_usage = RUN_USAGE)]
    Run(Box<Run>),

    /// Acquire a lock for a fixed time and print its hold ID
    ///
    /// Pass the hold ID to `renew` and `release`. The lock is not renewed automatically, and your
    /// script is not stopped when the lease expires. Prefer `run` if the work is a single command.
    #[command(after_long_help = examples::ACQUIRE)]
    Acquire(Acquire),

    /// Extend the lease of a lock obtained with `acquire`
    ///
    /// Accepts a hold ID from `acquire` or `run`, but not the token of another library. Exits with
    /// 76 if the lock was already lost.
    #[command(after_long_help = examples::RENEW)]
    Renew(Renew),

    /// Release a lock obtained with `acquire`
    ///
    /// Accepts a hold ID from `acquire` or `run`, but not the token of another library. Exits with
    /// 76 if the lock was already lost.
    #[command(after_long_help = examples::RELEASE)]
    Release(Release),

    /// Show the holders and waiters of a lock
    ///
    /// Exits with 0 if the lock is held and with 1 if it is free. An existing semaphore, latch or
    /// counter counts as held.
    ///
    /// It lists the waiters of a fair mutex. For another lock, it counts the clients that listen
    /// for the release, if the ACL allows PUBSUB NUMSUB.
    ///
    /// A holder that has "stopped renewing" is dead, paused or disconnected. That shows within 5s, or
    /// within half of its TTL if its client has failover_grace=off. The renewal is unknown for a new hold of a long-running client, a local lock,
    /// a lock of `acquire`, the library's minimum hold, and a holder that uses another library.
    ///
    /// A local lock that a descendant of CMD has inherited from `run` does not expire. `status`
    /// names its hold file, and `fuser FILE` lists the processes that have it open.
    ///
    /// For a RedLock, repeat --url for each server. `status` connects to a majority, and then waits
    /// up to 2s for a server. It exits with 0 if a majority has the lock, with 1 if a majority of
    /// servers that count report it as free, and with 69 if the replies prove neither. If the keys
    /// belong to different clients, it still exits with 0, and says that nobody has a majority.
    ///
    /// For a job, it also shows the claim, which does not change the exit code. The JSON then has
    /// claimed_until_ms and last_run, in the format of `job --json`. While new locks pause, the
    /// JSON of a single server has grace_remaining_ms, and a lock that appears free may still be
    /// held.
    #[command(after_long_help = examples::STATUS)]
    Status(Status),

    /// List held locks
    ///
    /// Scans the whole keyspace, up to a thousand keys per round trip, and prints the list at the
    /// end. If stderr is a terminal, it shows its progress there. It reports a lock whose key is
    /// not UTF-8 in a warning, because no command can name it.
    ///
    /// Once a scan has made progress, `ls` retries for up to 30s during an outage. After a
    /// reconnect or a failover, it scans that master again. It exits with 69 after about eight such
    /// restarts per master.
    #[command(after_long_help = examples::LS)]
    Ls(Ls),

    /// Show held locks in a live, interactive view
    ///
    /// Shows the same locks as `ls`, and keeps the list current. Needs a terminal, and honors
    /// NO_COLOR.
    #[command(after_long_help = [include_str!("help/top.txt"), top::EXAMPLES].join("\n"))]
    Top(Top),

    /// Wait until a lock is free, without acquiring it
    ///
    /// Polls the lock, backing off to one poll every 250ms. Another client may acquire the lock
    /// before this command exits; use `run` to do work under the lock. For a semaphore or a latch,
    /// use `leasehold semaphore NAME wait` or `leasehold latch NAME wait`.
    ///
    /// With one URL, it also waits while new locks pause, because the master may have forgotten the
    /// lock. If it cannot check for a pause, it only warns.
    ///
    /// For a RedLock, repeat --url for each server. The wait ends once `status` would report the
    /// lock as free. If --wait expires, leasehold exits with 75 if the lock is busy, and with 69 if
    /// too few servers reply or count.
    #[command(after_long_help = examples::WAIT)]
    Wait(Wait),

    /// Force-unlock a lock, regardless of its holder
    ///
    /// Frees a lock of any kind, notifies its waiters, and prints each holder that it evicted. For
    /// a semaphore, it revokes all leased permits. A reader or permit holder that joins during the
    /// command may be evicted without being listed.
    ///
    /// For a RedLock, repeat --url for each server. `unlock` changes nothing unless a majority
    /// replies, and warns about each server on which the key may remain.
    #[command(after_long_help = examples::UNLOCK)]
    Unlock(Unlock),

    /// Release the locks of processes that have died on this host
    ///
    /// Checks --recovery-dir five times per second, and releases the locks that dead processes have
    /// listed there, each after the delay that its holder chose. A holder that is stopped or
    /// disconnected keeps its locks. The URL must name the same hosts and database as the holder's.
    /// For a RedLock, repeat --url for each server. The lock counts once per server.
    /// A lock whose TTL does not exceed its delay is left to expire.
    ///
    /// Logs each recovered lock on stderr, because --log defaults to warn. After a termination
    /// signal, it makes a last pass, prints the number of recovered locks, and exits with 0. A
    /// second signal ends that pass.
    ///
    /// It exits with 69 if its only server is unreachable at startup, or if an outage prevents a
    /// release in its last pass. It outlasts any other outage.
    #[command(after_long_help = examples::RECOVER)]
    Recover(Recover),

    /// Run a command while this process is the elected leader
    ///
    /// Waits until it is elected, and then supervises CMD as `run` does. CMD receives the same
    /// variables, with the term in LEASEHOLD_TOKEN. The term is a fencing token. CMD must stay in
    /// the foreground: when it exits, leasehold terminates the processes that it has left.
    ///
    /// If the leadership is lost or about to expire, leasehold terminates CMD and its descendants,
    /// campaigns again, and restarts CMD in the next term that it wins. It exits with 76 instead if
    /// it also received a termination signal, if CMD and the wait for its descendants had already
    /// ended, or if a process that it cannot kill keeps running after the loss. A SIGHUP before the
    /// loss does not count.
    ///
    /// If it cannot connect at startup, leasehold exits with 69. It reports a later outage on
    /// stderr and keeps retrying, also if TLS fails. If the server begins to reject its password
    /// or to deny a permission, it retries for 30s, and then exits with 77. It retries the password
    /// of a URL file without a limit. It also retries an error reply that it does not know for 30s.
    ///
    /// Signal N ends a campaign with exit code 128+N. A campaign ignores the reload signals SIGUSR1
    /// and SIGUSR2, and also SIGHUP unless leasehold has a terminal.
    ///
    /// When CMD exits by itself or after a termination signal, leasehold resigns and exits with
    /// CMD's exit code.
    #[command(after_long_help = examples::ELECT, override_usage = ELECT_USAGE)]
    Elect(Elect),

    /// Show the leader of an election
    ///
    /// Prints the leader's value and term. Exits with 1 if there is none, and with 69 if it cannot
    /// connect at startup. A leader that has crashed is shown until its lock is free.
    #[command(after_long_help = examples::LEADER)]
    Leader(Leader),

    /// Show or reset the runs of a job
    ///
    /// Shows the claimed period, the last two runs and the last success of `run --cron` or
    /// --once-per, or of a job of the library. A run that the library reports as finished counts as
    /// a success. Exits with 1 if the job has never run or, with --max-age, has not succeeded
    /// recently. `ls --jobs` lists all jobs.
    ///
    /// A period is "due" if its run was interrupted or could not start. The next `run` repeats it.
    ///
    /// CMD has succeeded if it exited with 0. It has failed if it exited otherwise, could not start
    /// or exceeded --max-hold.
    #[command(after_long_help = examples::JOB)]
    Job(Job),

    /// Check that the servers are configured safely for locks
    ///
    /// Acquires and releases scratch locks, also on the local store. On a server, checks eviction,
    /// persistence, ACLs, replication, failover and clock skew, without changing any setting. Exits
    /// with 78 if it finds an error, with 1 if the worst finding is a warning, and with 0
    /// otherwise.
    ///
    /// It checks every server behind the URL, including replicas, sentinels and cluster nodes. For
    /// a RedLock, it also warns on stderr about each server that does not count toward the quorum
    /// yet.
    #[command(after_long_help = examples::DOCTOR)]
    Doctor(Doctor),

    /// Read or write the value that a lock guards
    ///
    /// Anyone can read the value, but only the current exclusive holder of the lock can change it.
    /// A --plain lock, a permit and a RedLock have no value.
    ///
    /// A pipe or file gets the exact bytes of the value, with no added newline. A write uses the
    /// hold of the innermost `run` or `elect`, or --hold. After exit code 69, the write may have
    /// been applied.
    #[command(after_long_help = examples::VALUE)]
    Value(Value),

    /// Manage a counting semaphore
    ///
    /// `set`, `add` or the first `run --permits` creates the semaphore. Until then, `acquire`
    /// waits, and prints a notice after one second.
    ///
    /// Do not mix the action `acquire` with `run --permits` on one name. A permit without a lease
    /// lowers the total, and `run --permits` then rejects the mismatch.
    #[command(after_long_help = examples::SEMAPHORE)]
    Semaphore(Semaphore),

    /// Manage a countdown latch
    #[command(after_long_help = examples::LATCH)]
    Latch(Latch),

    /// Manage an atomic counter
    #[command(after_long_help = examples::COUNTER)]
    Counter(Counter),

    /// Print a shell completion script
    #[command(after_long_help = examples::COMPLETIONS)]
    Completions(Completions),

    /// Print a man page in roff format
    #[command(after_long_help = examples::MAN)]
    Man(Man),
}

impl Command {
    /// Returns `true` if the subcommand has `--quiet`.
    pub(crate) fn is_quiet(&self) -> bool {
        match self {
            Self::Run(run) => run.wait_args.quiet,
            Self::Acquire(Acquire { wait_args, .. })
            | Self::Semaphore(Semaphore { wait_args, .. })
            | Self::Latch(Latch { wait_args, .. }) => wait_args.quiet,
            Self::Wait(wait) => wait.quiet,
            _ => false,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Renew {
    /// Lock name
    pub(crate) name: String,

    /// Hold ID printed by `acquire`
    #[arg(long, value_name = "ID", value_parser = cleaned_text())]
    pub(crate) hold: String,

    /// New lease, counted from now [default: 30s]
    ///
    /// The URL's parameter lock_ttl replaces that default.
    ///
    /// Never shortens the remaining lease.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) lease: Option<Duration>,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Release {
    /// Lock name
    pub(crate) name: String,

    /// Hold ID printed by `acquire`
    #[arg(long, value_name = "ID", value_parser = cleaned_text())]
    pub(crate) hold: String,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Lock name
    pub(crate) name: String,

    /// Print a JSON object
    ///
    /// Fields: name, held and, if the lock exists, kind, remaining_ms, holding (the number of
    /// holders), holders, waiting and waiters (of a fair mutex), waiting_clients (all others),
    /// number. Each holder and waiter has hold, count, exclusive, remaining_ms, host, pid, program,
    /// label, since_ms (when the client connected), held_for_ms, hold_file, stopped_renewing.
    /// Unknown values are null.
    ///
    /// For a RedLock, held is null if the result is unknown. The other fields of a held lock come
    /// from the server whose expiry would end the majority. The array servers has one object per
    /// URL, with address (host and port) and state (held, free, recently_started or unavailable).
    /// Depending on the state, it has status (this object for that server alone), counts_in_ms (the
    /// time until the server counts) or error (the cause).
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Wait {
    /// Lock name
    pub(crate) name: String,

    /// Maximum time to wait [default: no limit]
    ///
    /// TIME is a duration such as 500ms, 10s or 1h30m, or a number of seconds. It includes retries
    /// of the initial connection. Without --wait, leasehold fails immediately if no server replies,
    /// and after 30s if the server becomes unreachable later. With it, leasehold exits with 69 a
    /// few seconds after TIME if the server does not reply. See Timeouts in `leasehold help`.
    ///
    /// As in flock(1), --timeout is an alias.
    #[arg(short, long, alias = "timeout", value_name = "TIME", value_parser = duration)]
    #[arg(overrides_with = "wait")]
    pub(crate) wait: Option<Duration>,

    /// Exit code if still held [default: 75]
    #[arg(short = 'E', long, value_name = "CODE")]
    #[arg(overrides_with = "conflict_exit_code")]
    pub(crate) conflict_exit_code: Option<u8>,

    /// Print nothing if still held
    ///
    /// Errors and warnings are still reported.
    #[arg(short, long)]
    #[arg(overrides_with = "quiet")]
    pub(crate) quiet: bool,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Ls {
    /// Glob pattern for lock names
    ///
    /// Use * to match any string and ? to match one character.
    #[arg(default_value = "*")]
    pub(crate) pattern: String,

    /// List jobs and their last runs instead of locks
    ///
    /// Lists every job that has run and was not reset, without progress or retries. With --json,
    /// the objects are those of `job --json`. A job that cannot be read has only name and error.
    #[arg(long)]
    pub(crate) jobs: bool,

    /// Include locks in the plain key format (SET NX PX)
    ///
    /// This reads the start of every string that matches the pattern, so give a pattern on a large
    /// server. It finds only the locks that Leasehold has acquired.
    #[arg(long, conflicts_with = "jobs")]
    pub(crate) plain: bool,

    /// Sort by name or by age
    ///
    /// With age, the oldest hold comes first. Holds of unknown age, such as new ones, come last.
    #[arg(
        long,
        value_enum,
        value_name = "KEY",
        default_value = "name",
        hide_possible_values = true,
        conflicts_with = "jobs"
    )]
    pub(crate) sort: SortKey,

    /// Print a JSON array of `status --json` objects
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum SortKey {
    Name,
    Age,
}

#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// Print a JSON array with one object per server
    ///
    /// Fields: name, what (description), worst (highest severity), findings. Each finding has
    /// code (a stable name), severity (note, warning or error), topic, seen (observation), why
    /// (impact), cure (fix).
    /// Absent values are null.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Unlock {
    /// Lock name
    pub(crate) name: String,

    /// Confirm the force-unlock (required)
    ///
    /// The holder needs time to notice and to stop, so it may still be working when another
    /// client acquires the lock.
    #[arg(long)]
    pub(crate) force: bool,

    /// Evict only this hold, as shown by `status`
    ///
    /// The eviction is atomic, so a client that has acquired the lock since keeps it. If no given
    /// ID holds the lock, leasehold names the current holder and exits with 76.
    ///
    /// Repeat the option for several readers, or for the servers of a RedLock, each of which has
    /// its own ID. If the holder may keep a majority, leasehold lists the remaining IDs and exits
    /// with 75.
    #[arg(long, value_name = "ID", value_delimiter = '\n', value_parser = cleaned_text())]
    pub(crate) hold: Vec<String>,

    #[command(flatten)]
    pub(crate) format: Format,
}

#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// Target shell
    pub(crate) shell: clap_complete::Shell,
}

#[derive(Debug, Args)]
pub(crate) struct Man {
    /// Subcommand to document; omit for the main page
    pub(crate) subcommand: Option<String>,
}
