//! The token floor: one number that replaces the fencing tokens of idle names.
//!
//! The floor is at least as high as every token that a sweep has removed, and a missing token key
//! reads as the floor. Tokens therefore rise even if the clock steps back. A token key that
//! expires does not raise the floor, so the next token relies on the clock, as on a server.

use std::path::{Path, PathBuf};

use super::call::{AnyReply, Call};
use super::file::{CommitError, LockAttempt, LockedFile, Record};
use crate::error::{Error, Result};
use crate::model::{Name, Now};
use crate::op::{Keyspace, fence};

/// Not a valid lock file name, so listings and sweeps ignore it.
const FLOOR_FILE: &str = "token.floor";
const FLOOR_KEY: &str = "floor";

/// The file that stores a directory's token floor.
#[derive(Debug)]
pub(super) struct TokenFloor {
    path: PathBuf,
    boot_id: String,
}

impl TokenFloor {
    pub(super) fn new(dir: &Path, boot_id: &str) -> Self {
        Self {
            path: dir.join(FLOOR_FILE),
            boot_id: boot_id.to_owned(),
        }
    }

    /// Applies `call`, with the floor in place of a missing token. Also returns whether it added a
    /// token key.
    pub(super) fn apply(
        &self,
        call: &dyn Call,
        state: &mut Keyspace,
        now: Now,
    ) -> Result<(AnyReply, bool)> {
        let is_missing =
            |key: &&str| state.value(key).is_none() && lock_for_token_key(key).is_some();
        let Some(key) = call.keys().into_iter().find(is_missing) else {
            return Ok((call.apply(state, now)?, false));
        };
        let floor = self.read()?;
        if let Some(floor) = floor {
            state.set_string(key, &floor.to_string());
        }
        let reply = call.apply(state, now)?;
        if floor.is_some() && read_integer(state, key) == floor {
            state.remove(key);
        }
        Ok((reply, state.value(key).is_some()))
    }

    /// Raises the floor to at least `token`.
    pub(super) fn raise(&self, token: u64) -> Result<()> {
        let locked = self.lock()?;
        let mut record = locked.read_record(&self.boot_id)?;
        let floor = read_integer(&record.state, FLOOR_KEY)
            .unwrap_or(0)
            .max(token);
        record.state.set_string(FLOOR_KEY, &floor.to_string());
        locked
            .commit(&record)
            .map(drop)
            .map_err(CommitError::into_error)
    }

    fn read(&self) -> Result<Option<u64>> {
        // An unlocked read may miss a write in progress. That write cannot concern the caller's
        // token, because the caller has locked the token's file.
        let record = match Record::peek(&self.path, &self.boot_id) {
            Err(Error::Protocol(_)) => Some(self.lock()?.read_record(&self.boot_id)?),
            read => read?,
        };
        Ok(record.and_then(|record| read_integer(&record.state, FLOOR_KEY)))
    }

    fn lock(&self) -> Result<LockedFile> {
        match LockedFile::try_lock(&self.path, true)? {
            LockAttempt::Locked(locked) => Ok(locked),
            LockAttempt::Busy | LockAttempt::Missing => Err(Error::unavailable(format!(
                "another client has locked {}",
                self.path.display()
            ))),
        }
    }
}

/// Returns the keys and values of the tokens that the floor can replace.
///
/// A token that the clock has not passed is excluded. Through the floor, it would raise the tokens
/// of every other name, and a damaged one would leave no token to issue.
pub(super) fn idle(record: &Record, now: Now) -> Vec<(String, u64)> {
    let (state, clock) = (&record.state, fence::clock_floor(now));
    let idle = state.names().filter_map(|key| {
        let lock = lock_for_token_key(key)?;
        // The locks `x` and `{x}` share a token key.
        let bare = lock.strip_prefix('{').and_then(|x| x.strip_suffix('}'));
        let held = state.value(lock).or_else(|| state.value(bare?)).is_some();
        let token = read_integer(state, key).filter(|token| !held && *token < clock)?;
        Some((key.to_owned(), token))
    });
    idle.collect()
}

/// Returns the name of the lock, including the braces, if `key` is a token key.
pub(super) fn lock_for_token_key(key: &str) -> Option<&str> {
    let (_, lock) = key.split_once(':').filter(|(_, lock)| lock.contains('{'))?;
    (Name::new(lock).ok()?.token_key() == key).then_some(lock)
}

fn read_integer(state: &Keyspace, key: &str) -> Option<u64> {
    state.text(key).ok()??.parse().ok()
}
