//! Validates the arguments of `value`.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use leasehold::HoldId;

use super::lock::parse_hold_id;
use crate::cli::{self, ValueAction};
use crate::error::UsageError;
use crate::output::print_stderr;
use crate::platform::sys;

/// More than the library accepts, so that it refuses a longer input.
const MAX_INPUT: u64 = 2 << 20;

pub(crate) struct Value {
    pub(crate) name: String,
    /// The hold that writes, and the new value. `None` for a read.
    pub(crate) write: Option<(HoldId, Option<Vec<u8>>)>,
    pub(crate) ttl: Option<Duration>,
}

impl TryFrom<cli::Value> for Value {
    type Error = UsageError;

    fn try_from(args: cli::Value) -> Result<Self, UsageError> {
        let hold = || {
            parse_hold_id(
                &args
                    .hold
                    .clone()
                    .map_or_else(|| inherited_hold(&args.name), Ok)?,
            )
        };
        let write = match (args.action, args.value) {
            (ValueAction::Set, Some(value)) => {
                if value == "-" {
                    print_stderr("warning: the value is \"-\"; to read it from stdin, use --stdin");
                }
                Some((hold()?, Some(value.into_vec())))
            }
            (ValueAction::Set, None) if args.stdin => Some((hold()?, Some(read_stdin()?))),
            (ValueAction::Set, None) => return Err("`set` needs a VALUE or --stdin".into()),
            (_, value) if value.is_some() || args.stdin || args.value_ttl.is_some() => {
                return Err("only `set` takes a VALUE, --stdin or --value-ttl".into());
            }
            (ValueAction::Delete, _) => Some((hold()?, None)),
            (ValueAction::Get, _) if args.hold.is_some() => {
                return Err("`get` takes no --hold".into());
            }
            (ValueAction::Get, _) => None,
        };
        Ok(Self {
            name: args.name,
            write,
            ttl: args.value_ttl,
        })
    }
}

/// Returns the ID with which the enclosing `run` holds `name`.
fn inherited_hold(name: &str) -> Result<String, UsageError> {
    let [names, holds] =
        ["LEASEHOLD_NAME", "LEASEHOLD_HOLD"].map(|key| std::env::var(key).unwrap_or_default());
    // A single name may contain a line break.
    let position = names
        .split('\n')
        .position(|held| held == name || names == name);
    let hold = position.and_then(|position| holds.lines().nth(position));
    hold.map(str::to_owned).ok_or_else(|| {
        let name = cli::redacted(name);
        format!(
            "only the holder of {name:?} can change its value; pass --hold ID, or use this \
             directly inside a `leasehold run` of that lock"
        )
    })
}

fn read_stdin() -> Result<Vec<u8>, UsageError> {
    if sys::is_stdin_closed() {
        return Err("--stdin has no value to read, because stdin is closed".into());
    }
    let mut bytes = vec![];
    // `Stdin` would treat a descriptor that is not readable as empty.
    let stdin = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let read = stdin.and_then(|stdin| stdin.take(MAX_INPUT).read_to_end(&mut bytes));
    read.map_err(|error| format!("cannot read stdin: {error}"))?;
    Ok(bytes)
}

/// Omits the value, which may be a secret.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Value").finish_non_exhaustive()
    }
}
