//! Validated lock options that several subcommands share.

use std::time::Duration;

use leasehold::Wire;
use serde::{Deserialize, Serialize};

use crate::cli;
use crate::error::UsageError;
use crate::exit::Exit;

/// An existing lock. Its kind is detected, but another library's plain lock requires `--plain`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct LockRef {
    pub(crate) name: String,
    pub(crate) plain: bool,
}

impl LockRef {
    pub(super) fn new(name: String, format: &cli::Format) -> Self {
        let plain = format.plain;
        Self { name, plain }
    }
}

/// What to acquire: one semaphore permit, or one lock per name, all of the same kind.
#[derive(Debug)]
pub(crate) struct LockSpec {
    pub(crate) names: Vec<String>,
    pub(crate) kind: Kind,
    /// Whether each hold gets a fencing token.
    pub(crate) fenced: bool,
    pub(crate) keep_keys: bool,
    pub(crate) prefer_readers: bool,
    pub(crate) prefer_writers: bool,
}

/// The kind of lock to acquire, and its mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Mutex(Wire),
    Fair,
    Read,
    Write,
    /// One permit of a semaphore with this total.
    Permit(u32),
}

impl LockSpec {
    pub(super) fn new(names: Vec<String>, args: &cli::LockArgs) -> Result<Self, UsageError> {
        let kind = match (args.kind, args.permits) {
            (None | Some(cli::Kind::Semaphore), Some(0)) => {
                return Err("--permits must be at least 1, got 0".into());
            }
            (None | Some(cli::Kind::Semaphore), Some(permits)) => Kind::Permit(permits),
            (Some(cli::Kind::Semaphore), None) => {
                return Err("--kind semaphore requires --permits COUNT".into());
            }
            (Some(_), Some(_)) => {
                return Err("--permits requires --kind semaphore, or no --kind".into());
            }
            (None | Some(cli::Kind::Mutex), None) if args.format.plain => Kind::Mutex(Wire::Plain),
            (None | Some(cli::Kind::Mutex), None) => Kind::Mutex(Wire::Redisson),
            (Some(cli::Kind::Fair), None) => Kind::Fair,
            (Some(cli::Kind::Read), None) => Kind::Read,
            (Some(cli::Kind::Write), None) => Kind::Write,
        };
        let mutex = matches!(kind, Kind::Mutex(_));
        let fenced = args.fenced;
        if args.format.plain && !mutex {
            return Err("--plain supports only --kind mutex".into());
        }
        // Without a kind, `run` writes if the name is a read-write lock.
        let has_kind = args.kind.is_some() || kind != Kind::Mutex(Wire::Redisson);
        if args.prefer_readers && has_kind && !matches!(kind, Kind::Read | Kind::Write) {
            return Err("--prefer-readers supports only read-write locks".into());
        }
        if fenced && matches!(kind, Kind::Read | Kind::Permit(_)) {
            return Err("--fenced cannot be used with --kind read or --permits".into());
        }
        if names.len() > 1 && matches!(kind, Kind::Permit(_)) {
            return Err(format!("--permits takes one name, got {}", names.len()));
        }
        let locks = Self {
            names,
            kind,
            fenced,
            keep_keys: args.keep_keys,
            prefer_readers: args.prefer_readers,
            prefer_writers: false,
        };
        Ok(locks)
    }

    /// Returns the names, sorted and deduplicated. This is the order of a `MultiGuard`'s holds.
    pub(crate) fn sorted_names(&self) -> Vec<String> {
        let mut names = self.names.clone();
        names.sort();
        names.dedup();
        names
    }

    /// Returns a reference to each lock, in the order of [`Self::sorted_names`].
    pub(crate) fn refs(&self) -> Vec<LockRef> {
        let plain = self.kind == Kind::Mutex(Wire::Plain);
        let names = self.sorted_names().into_iter();
        names.map(|name| LockRef { name, plain }).collect()
    }
}

#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) lock: LockRef,
    /// Whether the user named a semaphore. The key alone could also be a latch or a counter.
    pub(crate) semaphore: bool,
    pub(crate) wait_limit: WaitLimit,
    pub(crate) busy: Exit,
}

/// How long to wait for the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitLimit {
    Unbounded,
    NoWait,
    Timeout(Duration),
}

impl WaitLimit {
    /// Returns `true` if there is no time to wait.
    pub(crate) fn is_zero(self) -> bool {
        matches!(self, Self::NoWait | Self::Timeout(Duration::ZERO))
    }

    /// Returns the limit that remains after waiting for `elapsed`.
    pub(crate) fn after(self, elapsed: Duration) -> Self {
        match self {
            Self::Timeout(wait) => Self::Timeout(wait.saturating_sub(elapsed)),
            other => other,
        }
    }
}

impl From<&cli::WaitArgs> for WaitLimit {
    fn from(args: &cli::WaitArgs) -> Self {
        match (args.no_wait, args.wait) {
            (true, _) | (_, Some(Duration::ZERO)) => Self::NoWait,
            (false, Some(wait)) => Self::Timeout(wait),
            (false, None) => Self::Unbounded,
        }
    }
}

/// Whether the lease is fixed or renewed, and its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) enum LeaseMode {
    Fixed(Duration),
    Renewed(Duration),
}

impl LeaseMode {
    pub(crate) const fn length(self) -> Duration {
        match self {
            Self::Fixed(length) | Self::Renewed(length) => length,
        }
    }
}

pub(super) fn busy_exit(code: Option<u8>) -> Exit {
    Exit::Busy(code.unwrap_or(Exit::BUSY))
}

pub(super) fn parse_hold_id(text: &str) -> Result<leasehold::HoldId, UsageError> {
    text.parse().map_err(|_| {
        let text = cli::redacted(text);
        format!("--hold must be a hold ID printed by `leasehold acquire`, got {text:?}")
    })
}
