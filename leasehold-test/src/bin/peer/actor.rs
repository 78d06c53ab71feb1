//! A reentrant lock owner, the equivalent of a Redisson thread.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold::{Backoff, Client, Error, OptionalExtension, Owner, Result, Wait, Wire};
use serde_json::{Value, json};

use crate::counts;
use crate::held::Held;
use crate::request::{Failure, Request};

/// The polling backoff of a spin lock.
const SPIN_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(1), Duration::from_millis(128), 2);

pub(crate) struct Actor {
    client: Client,
    ttl: Duration,
    owner: Owner,
    /// The guards, each with its lock's kind and name.
    held: Mutex<Vec<((String, String), Held)>>,
}

/// Acquires a lock with the method that matches the requested wait time.
async fn acquire<G>(
    wait: Option<Duration>,
    lock: impl Future<Output = Result<G>>,
    try_once: impl Future<Output = Result<G>>,
    try_for: impl Future<Output = Result<G>>,
) -> Result<Option<G>> {
    match wait {
        None => lock.await,
        Some(Duration::ZERO) => try_once.await,
        Some(_) => try_for.await,
    }
    .optional()
}

/// Acquires a lock with the request's lease and wait time, given its three acquire methods.
macro_rules! acquire {
    (
        $actor:ident, $request:ident, $handle:expr,
        $lock:ident $try_once:ident $try_for:ident, $held:path
    ) => {{
        let handle = match $request.lease() {
            Some(lease) => $handle.fixed_lease(lease),
            None => $handle.ttl($actor.ttl),
        };
        let wait = $request.wait();
        let try_for = handle.$try_for(wait.unwrap_or_default());
        let guard = acquire(wait, handle.$lock(), handle.$try_once(), try_for).await?;
        guard.map($held)
    }};
}

impl Actor {
    pub(crate) fn new(client: &Client, ttl: Duration) -> Self {
        Self {
            client: client.clone(),
            ttl,
            owner: client.owner(),
            held: Mutex::default(),
        }
    }

    pub(crate) async fn serve(&self, request: &Request) -> Result<Value, Failure> {
        match request.verb.as_str() {
            "lock" => {
                let Some(held) = self.lock(request).await? else {
                    return Ok(false.into());
                };
                let value = held.value();
                self.store_guard(request, held);
                Ok(value)
            }
            "unlock" => {
                let held = self
                    .remove_guard(request)
                    .ok_or("this actor does not hold the lock")?;
                held.release().await?;
                Ok(Value::Null)
            }
            "extend" => self.extend(request).await,
            "force_unlock" => Ok(self.force_unlock(request).await?.into()),
            "locked" => Ok(self.locked(request).await?.into()),
            "holds" => Ok(self.holds(request).await?.into()),
            "left" => self.remaining_ttl(request).await,
            "stats" => {
                let stats = leasehold::testing::stats(&self.client);
                let timer_wakeups = stats.woken_by_timer + stats.woken_to_look;
                Ok(json!({ "subscriptions": stats.live, "timer_wakeups": timer_wakeups }))
            }
            _ => counts::serve(&self.client, request).await,
        }
    }

    async fn lock(&self, request: &Request) -> Result<Option<Held>, Failure> {
        let (client, name, owner) = (&self.client, request.name.as_str(), &self.owner);
        Ok(match request.kind.as_str() {
            "mutex" | "plain" | "fenced" | "spin" => {
                let mutex = self.mutex(request);
                acquire!(self, request, mutex, lock try_lock try_lock_for, Held::Mutex)
            }
            "fair" => {
                let mutex = client.fair_mutex(name).owner(owner);
                let mutex = match request.waiter_ttl() {
                    Some(ttl) => mutex.keep_place(ttl),
                    None => mutex,
                };
                acquire!(self, request, mutex, lock try_lock try_lock_for, Held::Mutex)
            }
            "read" => {
                let lock = client.rw_lock(name).owner(owner);
                acquire!(self, request, lock, read try_read try_read_for, Held::Read)
            }
            "write" => {
                let lock = client.rw_lock(name).owner(owner);
                acquire!(self, request, lock, write try_write try_write_for, Held::Write)
            }
            "multi" => {
                let lock = client.multi_lock(&request.names);
                acquire!(self, request, lock, lock try_lock try_lock_for, Held::Multi)
            }
            "permits" => {
                let permits = client.permit_semaphore(name);
                acquire!(self, request, permits, acquire try_acquire try_acquire_for, Held::Permit)
            }
            "semaphore" => {
                let semaphore = client.counting_semaphore(name);
                let wait = request.wait();
                let acquired = match wait {
                    None => semaphore.acquire().await.map(Some),
                    Some(Duration::ZERO) => semaphore.try_acquire().await.optional(),
                    Some(wait) => semaphore.try_acquire_for(wait).await.optional(),
                };
                acquired?.map(|()| Held::Unleased(semaphore))
            }
            kind => return Err(format!("unsupported: lock on {kind}").into()),
        })
    }

    fn mutex(&self, request: &Request) -> leasehold::Mutex {
        let mutex = self.client.mutex(&request.name);
        match request.kind.as_str() {
            // The plain format has no owners.
            "plain" => mutex.wire(Wire::Plain),
            "fenced" => mutex.owner(&self.owner).fenced(),
            "spin" => mutex.owner(&self.owner).wait(Wait::Poll(SPIN_BACKOFF)),
            _ => mutex.owner(&self.owner),
        }
    }

    fn store_guard(&self, request: &Request, held: Held) {
        let mut all = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        all.push((key(request), held));
    }

    /// Removes the most recent guard for the requested lock, or the guard of the requested permit.
    fn remove_guard(&self, request: &Request) -> Option<Held> {
        let mut all = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let permit = request.permit.as_deref();
        let last = all.iter().rposition(|(held_key, held)| {
            *held_key == key(request) && permit.is_none_or(|permit| held.value() == permit)
        });
        last.map(|at| all.remove(at).1)
    }

    async fn extend(&self, request: &Request) -> Result<Value, Failure> {
        let lease = request.lease().ok_or("missing lease")?;
        let held = self
            .remove_guard(request)
            .ok_or("this actor does not hold the lock")?;
        let extended = held.extend(lease).await;
        self.store_guard(request, held);
        match extended.ok_or("unsupported: extend on this kind")? {
            Ok(()) => Ok(true.into()),
            Err(Error::Lost(_)) => Ok(false.into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn force_unlock(&self, request: &Request) -> Result<bool, Failure> {
        let name = request.name.as_str();
        Ok(match request.kind.as_str() {
            "read" | "write" => self.client.rw_lock(name).force_unlock().await?,
            "fair" => self.client.fair_mutex(name).force_unlock().await?,
            "permits" => self.client.permit_semaphore(name).delete().await?,
            _ => self.mutex(request).force_unlock().await?,
        })
    }

    async fn locked(&self, request: &Request) -> Result<bool, Failure> {
        let lock = self.client.rw_lock(&request.name);
        Ok(match request.kind.as_str() {
            "read" => lock.is_read_locked().await?,
            "write" => lock.is_write_locked().await?,
            _ => self.mutex(request).is_locked().await?,
        })
    }

    async fn holds(&self, request: &Request) -> Result<u64, Failure> {
        let lock = self.client.rw_lock(&request.name);
        Ok(match request.kind.as_str() {
            "read" => lock.read_hold_count(&self.owner).await?,
            "write" => lock.write_hold_count(&self.owner).await?,
            "fair" => {
                let mutex = self.client.fair_mutex(&request.name);
                mutex.hold_count(&self.owner).await?
            }
            _ => self.mutex(request).hold_count(&self.owner).await?,
        })
    }

    async fn remaining_ttl(&self, request: &Request) -> Result<Value, Failure> {
        let status = self.client.status(&request.name).await?;
        let remaining_ttl = status.map(|status| status.remaining);
        Ok(match remaining_ttl {
            None => (-2).into(),
            Some(None) => (-1).into(),
            Some(Some(remaining_ttl)) => u64::try_from(remaining_ttl.as_millis())?.into(),
        })
    }
}

fn key(request: &Request) -> (String, String) {
    let name = if request.names.is_empty() {
        request.name.clone()
    } else {
        request.names.join(" ")
    };
    (request.kind.clone(), name)
}
