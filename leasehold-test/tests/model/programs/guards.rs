//! Acquires every kind of lock through the public API, and uses its guard.

use std::time::Duration;

use leasehold::{
    ActiveRun, Client, Job, LeaderGuard, MultiGuard, MutexGuard, OptionalExtension, Owner, Permit,
    ReadGuard, RedLock, RedLockGuard, RunOutcome, ValueGuard, Wire, WriteGuard,
};
use leasehold_test::LONG;

use super::outcome::{Result, read_back};
use super::step::{Data, Document, Primitive};

/// Follows the name of a multi-lock's first member in that of its second.
pub(super) const SECOND_MEMBER: &str = ":second";
pub(super) const PERMITS: u64 = 3;

/// A name, as one client knows it.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) client: Client,
    pub(super) owner: Owner,
    pub(super) name: String,
}

impl Target {
    pub(super) fn job(&self) -> Job {
        let century = Duration::from_secs(100 * 365 * 24 * 3600);
        self.client.job(&self.name, century)
    }
}

pub(super) enum Guard {
    Mutex(MutexGuard),
    Multi(MultiGuard),
    RedLock(RedLockGuard),
    Read(ReadGuard),
    Write(WriteGuard),
    Permit(Permit),
    Bytes(ValueGuard),
    Json(ValueGuard<Document>),
    Leader(LeaderGuard),
    Run(ActiveRun, MutexGuard),
}

/// Calls the method that waits, or the one that does not, and wraps the guard.
macro_rules! lock {
    ($handle:expr, $waits:expr, $wait:ident | $try:ident ($($argument:expr)?), $wrap:expr) => {{
        let handle = $handle;
        if $waits {
            Some($wrap(handle.$wait($($argument)?).await?))
        } else {
            handle.$try($($argument)?).await.optional()?.map($wrap)
        }
    }};
}

/// Returns `None` if the lock is busy. A job never waits.
pub(super) async fn acquire(
    target: &Target,
    primitive: Primitive,
    data: &Data,
    waits: bool,
) -> Result<Option<Guard>> {
    let Target { client, name, .. } = target;
    let mutex = || client.mutex(name).fixed_lease(LONG);
    let values = || client.value_mutex(name);
    let rw_lock = || client.rw_lock(name).fixed_lease(LONG).prefer_writers();
    Ok(match primitive {
        Primitive::Mutex => lock!(mutex(), waits, lock | try_lock(), Guard::Mutex),
        Primitive::Fenced => lock!(mutex().fenced(), waits, lock | try_lock(), Guard::Mutex),
        Primitive::Plain => {
            let plain = mutex().wire(Wire::Plain);
            lock!(plain, waits, lock | try_lock(), Guard::Mutex)
        }
        Primitive::Fair => {
            let fair = client.fair_mutex(name).fixed_lease(LONG).keep_place(LONG);
            lock!(fair, waits, lock | try_lock(), Guard::Mutex)
        }
        Primitive::Reentrant => {
            let reentrant = mutex().owner(&target.owner);
            lock!(reentrant, waits, lock | try_lock(), Guard::Mutex)
        }
        Primitive::Multi => {
            let both = client.multi_lock([name, &format!("{name}{SECOND_MEMBER}")]);
            lock!(
                both.fixed_lease(LONG),
                waits,
                lock | try_lock(),
                Guard::Multi
            )
        }
        Primitive::RedLock => {
            let red_lock = RedLock::new([client], name).longest_lease(LONG);
            let red_lock = red_lock.fixed_lease(LONG).answer_timeout(LONG / 10);
            lock!(red_lock, waits, lock | try_lock(), Guard::RedLock)
        }
        Primitive::ReadWrite if data.choice < 3 => {
            lock!(rw_lock(), waits, write | try_write(), Guard::Write)
        }
        Primitive::ReadWrite => lock!(rw_lock(), waits, read | try_read(), Guard::Read),
        Primitive::Permits => {
            let semaphore = client.permit_semaphore(name).size(PERMITS);
            let count = if data.choice < 4 { 2 } else { 1 };
            lock!(
                semaphore.fixed_lease(LONG),
                waits,
                acquire_many | try_acquire_many(count),
                Guard::Permit
            )
        }
        Primitive::Bytes => lock!(values(), waits, lock | try_lock(), Guard::Bytes),
        Primitive::Json => lock!(values().json(), waits, lock | try_lock(), Guard::Json),
        Primitive::Election => lock!(
            client.election(name),
            waits,
            campaign | try_campaign(&data.text),
            Guard::Leader
        ),
        Primitive::Job => {
            let started = target.job().try_start().await.optional()?;
            started.map(|(run, guard)| Guard::Run(run, guard))
        }
        Primitive::Semaphore | Primitive::Latch | Primitive::Counter | Primitive::FloatCounter => {
            unreachable!("a number has no guard")
        }
    })
}

impl Guard {
    /// Describes what the holder learns from its acquisition.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Bytes(guard) => format!("{:?} {}", guard.value(), guard.was_abandoned()),
            Self::Json(guard) => format!("{:?} {}", guard.value(), guard.was_abandoned()),
            Self::Mutex(guard) => format!("fenced: {}", guard.token().is_some()),
            _ => "held".to_owned(),
        }
    }

    /// Sends a request that needs the hold. Returns the guard of an upgrade.
    pub(super) async fn use_hold(&mut self, target: &Target, data: &Data) -> Result<Option<Self>> {
        let values = target.client.value_mutex(&target.name);
        match self {
            Self::Read(guard) => return Ok(guard.try_upgrade().await.optional()?.map(Self::Write)),
            Self::Run(..) => unreachable!("a run sends no request until it ends"),
            Self::Mutex(guard) => guard.extend(LONG).await?,
            Self::Multi(guard) => guard.extend(LONG).await?,
            Self::RedLock(guard) => guard.extend(LONG).await?,
            Self::Write(guard) => guard.extend(LONG).await?,
            Self::Permit(guard) => guard.extend(LONG).await?,
            Self::Bytes(guard) if data.choice < 3 => {
                guard.clear().await?;
                read_back(None, values.get().await?)?;
            }
            Self::Bytes(guard) => {
                guard.store(data.bytes.clone()).await?;
                read_back(Some(data.bytes.clone()), values.get().await?)?;
            }
            Self::Json(guard) => {
                guard.store(data.document()).await?;
                read_back(Some(data.document()), values.json().get().await?)?;
            }
            Self::Leader(guard) => {
                guard.set_value(&data.text).await?;
                let leader = target.client.election(&target.name).leader().await?;
                read_back(Some(data.text.clone()), leader.map(|leader| leader.value))?;
            }
        }
        Ok(None)
    }

    pub(super) async fn release(self, target: &Target, data: &Data) -> Result<()> {
        let values = target.client.value_mutex(&target.name);
        match self {
            Self::Mutex(guard) => guard.release().await?,
            Self::Multi(guard) => guard.release().await?,
            Self::RedLock(guard) => guard.release().await?,
            Self::Read(guard) => guard.release().await?,
            Self::Write(guard) if data.choice < 6 => guard.downgrade().await?.release().await?,
            Self::Write(guard) => guard.release().await?,
            Self::Permit(guard) => guard.release().await?,
            Self::Bytes(guard) if data.choice < 6 => guard.release().await?,
            Self::Bytes(guard) => {
                guard.commit(data.bytes.clone()).await?;
                read_back(Some(data.bytes.clone()), values.get().await?)?;
            }
            Self::Json(guard) => {
                guard.commit(data.document()).await?;
                read_back(Some(data.document()), values.json().get().await?)?;
            }
            Self::Leader(guard) => guard.resign().await?,
            Self::Run(run, guard) => {
                let outcome = RunOutcome::Failed {
                    exit_code: None,
                    message: data.text.clone(),
                };
                run.finish(outcome.clone()).await?;
                guard.release().await?;
                // A reset may have deleted the run.
                if let Some(run) = target.job().status().await?.last_run {
                    read_back(Some(outcome), run.outcome)?;
                }
            }
        }
        Ok(())
    }
}
