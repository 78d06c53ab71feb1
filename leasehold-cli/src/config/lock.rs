//! Validated lock options that several subcommands share.

use std::time::Duration;

use leasehold::Wire;

use crate::cli;
use crate::error::Wrong;
use crate::exit::Exit;

/// As many as have room beside the other descriptors that CMD gets.
pub(crate) const MOST_LOCKS: usize = 64;

/// A lock that is asked about. Its kind is found, but a plain one of another library is not.
#[derive(Clone, Debug)]
pub(crate) struct Lock {
    pub(crate) name: String,
    pub(crate) plain: bool,
}

impl Lock {
    pub(super) fn new(name: String, format: &cli::Format) -> Self {
        let plain = format.plain;
        Self { name, plain }
    }
}

/// What is to be taken: one semaphore's permit, or as many locks of one kind as there are names.
#[derive(Debug)]
pub(crate) struct Locks {
    pub(crate) names: Vec<String>,
    pub(crate) kind: Kind,
    /// Whether each hold gets a token.
    pub(crate) fenced: bool,
}

/// What kind of lock, as far as it can be taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Mutex(Wire),
    Fair,
    Read,
    Write,
    /// One of so many permits.
    Permit(u32),
}

impl Locks {
    pub(super) fn new(names: Vec<String>, form: &cli::Form) -> Result<Self, Wrong> {
        let kind = match (form.kind, form.permits) {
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
            (None | Some(cli::Kind::Mutex), None) if form.format.plain => Kind::Mutex(Wire::Plain),
            (None | Some(cli::Kind::Mutex), None) => Kind::Mutex(Wire::Redisson),
            (Some(cli::Kind::Fair), None) => Kind::Fair,
            (Some(cli::Kind::Read), None) => Kind::Read,
            (Some(cli::Kind::Write), None) => Kind::Write,
        };
        let mutex = matches!(kind, Kind::Mutex(_));
        let fenced = form.fenced;
        if form.format.plain && !mutex {
            return Err("--plain supports only --kind mutex".into());
        }
        if fenced && matches!(kind, Kind::Read | Kind::Permit(_)) {
            return Err("--fenced cannot be used with --kind read or --permits".into());
        }
        if names.len() > 1 && matches!(kind, Kind::Permit(_)) {
            return Err(format!("--permits takes one name, got {}", names.len()));
        }
        if names.len() > MOST_LOCKS {
            return Err(format!(
                "`run` takes at most {MOST_LOCKS} lock names, got {}",
                names.len()
            ));
        }
        let locks = Self {
            names,
            kind,
            fenced,
        };
        Ok(locks)
    }

    /// Their names, each once, in the order in which the holds of several are told.
    pub(crate) fn in_order(&self) -> Vec<String> {
        let mut names = self.names.clone();
        names.sort();
        names.dedup();
        names
    }

    /// The same locks, to be asked about.
    pub(crate) fn asked(&self) -> Vec<Lock> {
        let plain = self.kind == Kind::Mutex(Wire::Plain);
        let names = self.names.iter().cloned();
        names.map(|name| Lock { name, plain }).collect()
    }
}

#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) lock: Lock,
    /// It is known to be a semaphore: a number alone does not tell that.
    pub(crate) semaphore: bool,
    pub(crate) patience: Patience,
    pub(crate) busy: Exit,
}

/// How long to wait for the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Patience {
    Forever,
    Once,
    For(Duration),
}

impl From<&cli::Patience> for Patience {
    fn from(patience: &cli::Patience) -> Self {
        match (patience.no_wait, patience.wait) {
            (true, _) => Self::Once,
            (false, Some(wait)) => Self::For(wait),
            (false, None) => Self::Forever,
        }
    }
}

/// How long the lock is taken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lease {
    Fixed(Duration),
    Renewed(Duration),
}

impl Lease {
    pub(crate) const fn length(self) -> Duration {
        match self {
            Self::Fixed(length) | Self::Renewed(length) => length,
        }
    }
}

pub(super) fn busy(asked: Option<u8>) -> Exit {
    Exit::Busy(asked.unwrap_or(Exit::BUSY))
}
