//! Applies what the hold files show to a keyspace: extends the leases of live holders, and releases
//! the holds of dead ones.

use super::{HoldFileState, HoldFiles, Liveness};
use crate::error::Result;
use crate::model::{HoldId, Name, Now, Ttl};
use crate::op::keyspace::Value;
use crate::op::queue::Keys;
use crate::op::{Keyspace, Operation, fair, mutex, permit, plain, rw};
use crate::store::local::sys::io_error;
use crate::telemetry::log;

impl HoldFiles {
    /// Extends the leases of live holders, releases the holds of dead ones, and expires keys.
    ///
    /// Returns the dead holds. The caller must remove their files after it has committed `state`.
    ///
    /// Fails if a holder's liveness cannot be determined. Relying on the TTL instead could release
    /// the lock of a process that is alive but paused.
    pub(in crate::store::local) fn reclaim(
        &self,
        state: &mut Keyspace,
        now: Now,
    ) -> Result<Vec<HoldId>> {
        let mut dead = vec![];
        let keys: Vec<_> = state.names().map(str::to_owned).collect();
        for key in keys {
            for hold in state.holds(&key) {
                let liveness = self.liveness(&hold).map_err(|error| {
                    io_error(
                        &format!("cannot check if the holder of {key:?} is alive"),
                        error,
                    )
                })?;
                match liveness {
                    Liveness::Unbound => {}
                    Liveness::Alive(file_state) => file_state.extend_hold(state, &key, &hold, now),
                    Liveness::Dead => {
                        release_dead_hold(state, &key, &hold, now);
                        dead.push(hold);
                    }
                }
            }
        }
        state.expire(now.mono_ms);
        Ok(dead)
    }
}

/// Applies the release that the dead holder would have sent.
pub(in crate::store::local) fn release_dead_hold(
    state: &mut Keyspace,
    key: &str,
    hold: &HoldId,
    now: Now,
) {
    let Ok(name) = Name::new(key) else { return };
    let hold = hold.clone();
    let released = match state.value(key) {
        _ if hold.permits().is_some() => {
            let keys = permit::Keys::new(name);
            permit::Release { keys, hold }.apply(state, now)
        }
        Some(Value::String(_)) => plain::Release { name, hold }.apply(state, now),
        Some(Value::Hash(fields)) if rw::has_mode(fields) => {
            rw::release_hold(state, &name, &hold, now)
        }
        _ => {
            let (target, ttl) = (0, Ttl::DEFAULT);
            // The fair release notifies both queued and unqueued waiters, so it suits either mutex.
            let keys = Keys::new(&name);
            let mutex = mutex::Release {
                name,
                hold,
                target,
                ttl,
            };
            fair::Release { keys, mutex }.apply(state, now)
        }
    };
    if let Err(error) = released {
        log!(
            warn,
            local_store_failed,
            "failed to release the lock of an exited process",
            lock = key,
            error
        );
    }
}

impl HoldFileState {
    /// Extends the lock at `key`, and the keys that store the lease of a read hold.
    pub(in crate::store::local) fn extend_hold(
        self,
        state: &mut Keyspace,
        key: &str,
        hold: &HoldId,
        now: Now,
    ) {
        let lease_keys = Name::new(key).map(|name| rw::lease_keys(state, &name, hold));
        for lease_key in lease_keys.unwrap_or_default() {
            self.extend_ttl(state, &lease_key, hold, now);
        }
        self.extend_ttl(state, key, hold, now);
    }

    /// Restores a live holder's TTL once less than two thirds of it remain, so that a paused
    /// process keeps its lock.
    fn extend_ttl(self, state: &mut Keyspace, key: &str, hold: &HoldId, now: Now) {
        let Some(ttl) = self.renewed_ttl_ms else {
            return;
        };
        if hold.permits().is_some() {
            if let Ok(name) = Name::new(key) {
                permit::extend_if_due(state, name, hold, ttl, now);
            }
            return;
        }
        let remaining = u64::try_from(state.pttl(key, now.mono_ms));
        if remaining.is_ok_and(|remaining| remaining < ttl / 3 * 2) {
            state.extend_ttl(key, ttl, now.mono_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, OpenOptions};
    use std::path::Path;
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::model::{ClientId, LeaseTerm};
    use crate::store::local::hold::tests::{LOCK_FILE, at, temp_holds};
    use crate::store::local::hold::{HoldFile, read_stale};

    const KEY: &str = "name";
    const TTL: u64 = 30_000;

    /// Returns a hold that another client acquired at time zero, with its file.
    fn foreign_hold(
        holds: &HoldFiles,
        max_hold: Option<Duration>,
    ) -> (Keyspace, HoldId, Arc<HoldFile>) {
        let hold = ClientId::random().hold(1);
        let ttl = Ttl::DEFAULT;
        let holder = HoldFiles::new(holds.dir.clone());
        let file = holder.register(&hold, LeaseTerm::Renewed { ttl, max_hold });
        let mut state = Keyspace::default();
        state.set_field(KEY, hold.as_str(), 1).unwrap();
        state.extend_ttl(KEY, TTL, 0);
        holder
            .sync_files(&state, &[KEY], Path::new(LOCK_FILE), at(0))
            .unwrap();
        file.mark_accepted();
        (state, hold, file)
    }

    #[test]
    fn live_holder_keeps_its_lease_without_renewing() {
        let (_dir, holds) = temp_holds();
        let (mut state, _, file) = foreign_hold(&holds, None);
        assert!(holds.reclaim(&mut state, at(TTL * 5)).unwrap().is_empty());
        assert_eq!(state.pttl(KEY, TTL * 5), 30_000);
        drop(file);
    }

    #[test]
    fn grant_that_its_caller_has_not_received_is_not_extended() {
        let (_dir, holds) = temp_holds();
        let (hold, ttl, max_hold) = (ClientId::random().hold(1), Ttl::DEFAULT, None);
        let _file = holds.register(&hold, LeaseTerm::Renewed { ttl, max_hold });
        let mut state = Keyspace::default();
        state.set_field(KEY, hold.as_str(), 1).unwrap();
        state.extend_ttl(KEY, TTL, 0);
        holds
            .sync_files(&state, &[KEY], Path::new(LOCK_FILE), at(0))
            .unwrap();
        for observer in [HoldFiles::new(holds.dir.clone()), holds] {
            let mut state = state.clone();
            observer.reclaim(&mut state, at(TTL)).unwrap();
            assert!(state.is_empty());
        }
    }

    #[test]
    fn lease_with_max_hold_is_not_extended() {
        let (_dir, holds) = temp_holds();
        let (mut state, _, file) = foreign_hold(&holds, Some(Duration::from_secs(60)));
        assert!(holds.reclaim(&mut state, at(TTL)).unwrap().is_empty());
        assert!(state.is_empty());
        drop(file);
    }

    #[test]
    fn dead_holder_is_released_with_a_notification() {
        let (_dir, holds) = temp_holds();
        let (mut state, hold, file) = foreign_hold(&holds, None);
        drop(file);
        let stale = read_stale(&holds.path(&hold)).unwrap();
        assert_eq!(stale.lock_file.as_deref(), Some(LOCK_FILE));
        assert_eq!(holds.reclaim(&mut state, at(1)).unwrap(), [hold]);
        assert!(state.is_empty());
        assert_eq!(state.take_notifications().len(), 1);
    }

    #[test]
    fn plain_lock_is_held_until_its_holder_dies() {
        let (_dir, holds) = temp_holds();
        let (mut state, hold, file) = foreign_hold(&holds, None);
        state.set_string(KEY, hold.as_str());
        state.extend_ttl(KEY, TTL, 0);
        assert!(holds.reclaim(&mut state, at(TTL * 5)).unwrap().is_empty());
        assert_eq!(state.pttl(KEY, TTL * 5), 30_000);
        drop(file);
        assert_eq!(holds.reclaim(&mut state, at(TTL * 5)).unwrap(), [hold]);
        assert!(state.is_empty());
        assert_eq!(
            state.take_notifications()[0].channel,
            "leasehold_plain:{name}"
        );
    }

    #[test]
    fn hold_without_a_file_expires_with_its_ttl() {
        let (_dir, holds) = temp_holds();
        let (mut state, _, file) = foreign_hold(&holds, None);
        file.remove();
        file.remove();
        assert!(holds.reclaim(&mut state, at(TTL - 1)).unwrap().is_empty());
        assert_eq!(state.pttl(KEY, TTL - 1), 1);
        holds.reclaim(&mut state, at(TTL)).unwrap();
        assert!(state.is_empty());
    }

    #[test]
    fn wall_clock_jumps_do_not_affect_leases() {
        let (_dir, holds) = temp_holds();
        let (mut state, _, file) = foreign_hold(&holds, None);
        file.remove();
        for epoch_ms in [u64::MAX / 1_000, 0] {
            let now = Now {
                epoch_ms,
                epoch_us: epoch_ms * 1_000,
                ..at(TTL - 1)
            };
            assert!(holds.reclaim(&mut state, now).unwrap().is_empty());
            assert_eq!(state.pttl(KEY, TTL - 1), 1);
        }
    }

    #[test]
    fn transferring_hold_is_not_treated_as_dead() {
        let (_dir, holds) = temp_holds();
        let (mut state, hold, file) = foreign_hold(&holds, None);
        let transferring = HoldFileState {
            transferring: true,
            ..file.file_state()
        };
        let writable = OpenOptions::new().write(true).open(&file.path).unwrap();
        transferring.write(&writable).unwrap();
        assert_eq!(
            holds.liveness(&hold).unwrap(),
            Liveness::Alive(transferring)
        );
        drop(file);
        assert!(holds.reclaim(&mut state, at(1)).unwrap().is_empty());
        assert!(!state.is_empty());
    }

    #[test]
    fn failed_liveness_check_keeps_the_hold() {
        let (_dir, holds) = temp_holds();
        let (mut state, hold, _file) = foreign_hold(&holds, None);
        let path = holds.path(&hold);
        fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let error = holds.reclaim(&mut state, at(TTL)).unwrap_err();
        assert!(error.is_retryable(), "{error:?}");
        assert!(!state.is_empty());
    }

    #[test]
    fn holder_assumed_alive_does_not_expire() {
        let (_dir, holds) = temp_holds();
        let (mut state, hold, _file) = foreign_hold(&holds, None);
        HoldFileState::ASSUMED_ALIVE.extend_ttl(&mut state, KEY, &hold, at(TTL * 5));
        state.expire(TTL * 5);
        assert_eq!(state.holds(KEY), [hold]);
    }
}
