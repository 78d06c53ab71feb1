//! Moves the idempotency keys of a client's requests from lock files to its memory.
//!
//! Every request reads and writes its whole lock file, so a minute of these keys would slow it
//! down. Only the client that sent a request can retry or undo it. A key is therefore written
//! together with the change that it records, and removed by that client's next write to the file.

use crate::model::{Name, Now};
use crate::op::Keyspace;
use crate::sync::Mutex;

/// The idempotency keys that a client has committed.
#[derive(Debug, Default)]
pub(super) struct RequestResults(Mutex<Keyspace>);

/// Returns the idempotency key among the `keys` of one request.
pub(super) fn idempotency_key(keys: &[&str]) -> Option<String> {
    let [name, key] = *keys else { return None };
    let is_match = Name::new(name).ok()?.has_idempotency_key(key);
    is_match.then(|| key.to_owned())
}

impl RequestResults {
    /// Removes the saved keys from `state`, and then restores those of `needed` that it lacks.
    pub(super) fn prepare(&self, state: &mut Keyspace, needed: &[String], now: Now) {
        let mut saved = self.0.lock();
        saved.expire(now.mono_ms);
        // A different value is from a later write that has not been confirmed.
        let is_saved = |key: &&str| {
            saved
                .value(key)
                .is_some_and(|v| state.value(key) == Some(v))
        };
        let redundant: Vec<_> = state.names().filter(is_saved).map(str::to_owned).collect();
        for key in redundant {
            state.remove(&key);
        }
        for key in needed {
            if state.value(key).is_none() {
                state.copy_from(&saved, key);
            }
        }
    }

    /// Runs `commit`, and saves all keys of `committed` if it succeeds.
    ///
    /// `commit` unlocks the file, so the next request must be kept from saving first.
    pub(super) fn save_after<T, E>(
        &self,
        committed: &Keyspace,
        commit: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        if committed.is_empty() {
            return commit();
        }
        let mut saved = self.0.lock();
        let output = commit()?;
        for key in committed.names() {
            saved.copy_from(committed, key);
        }
        Ok(output)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use super::*;

    fn save(results: &RequestResults, value: &str, commit: impl FnOnce()) {
        let mut committed = Keyspace::default();
        committed.set_string("key", value);
        let commit = || {
            commit();
            Ok::<_, ()>(())
        };
        results.save_after(&committed, commit).unwrap();
    }

    #[test]
    fn results_are_saved_in_commit_order() {
        let results = &RequestResults::default();
        let (saved, is_saved) = mpsc::channel();
        thread::scope(|scope| {
            save(results, "first", || {
                scope.spawn(|| {
                    save(results, "second", || {});
                    saved.send(()).unwrap();
                });
                // The file is unlocked now. Give the second request a chance to overtake this one.
                let _ = is_saved.recv_timeout(Duration::from_millis(20));
            });
        });
        assert_eq!(results.0.lock().text("key").unwrap(), Some("second"));
    }
}
