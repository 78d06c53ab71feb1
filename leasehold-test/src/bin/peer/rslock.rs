//! The adapter for rslock, another Rust lock library.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rslock::{Lock, LockError, LockManager};
use serde_json::Value;
use tokio::time::Instant;

use crate::request::{Failure, Request};

/// The client ID, actor ID and lock name of a hold.
type Hold = (u64, u64, String);

/// The rslock clients and the locks that they hold.
#[derive(Default)]
pub(crate) struct Rslock {
    clients: Mutex<HashMap<u64, Client>>,
    holds: Mutex<HashMap<Hold, Lock>>,
}

#[derive(Clone)]
struct Client {
    all: LockManager,
    /// One manager per server, for inspecting the servers individually.
    per_server: Vec<LockManager>,
    ttl: Duration,
}

impl Client {
    fn new(urls: &str, ttl: Duration) -> Self {
        let all = LockManager::new(urls.split(' ').collect());
        let per_server = urls.split(' ').map(|url| LockManager::new(vec![url]));
        let per_server = per_server.collect();
        Self {
            all,
            per_server,
            ttl,
        }
    }

    /// Returns `true` if a majority of the servers has the lock. Queries are retried, because
    /// rslock times out after 500 ms and tests may pause this process for longer.
    async fn is_held(&self, lock: &Lock) -> bool {
        let mut count = 0;
        for server in &self.per_server {
            let value = loop {
                if let Ok(value) = server.query_redis_for_key_value(&lock.resource).await {
                    break value;
                }
            };
            count += usize::from(value.as_ref() == Some(&lock.val));
        }
        count > self.per_server.len() / 2
    }
}

fn hold(request: &Request) -> Hold {
    (request.client, request.actor, request.name.clone())
}

impl Rslock {
    fn clients(&self) -> MutexGuard<'_, HashMap<u64, Client>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn holds(&self) -> MutexGuard<'_, HashMap<Hold, Lock>> {
        self.holds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn serve(&self, request: &Request) -> Result<Value, Failure> {
        match request.verb.as_str() {
            "connect" => {
                let urls = request.url.as_deref().ok_or("missing url")?;
                let client = Client::new(urls, request.ttl());
                self.clients().insert(request.client, client);
                Ok(Value::Null)
            }
            "close" => {
                self.clients().remove(&request.client);
                let others = |(client, ..): &Hold, _: &mut Lock| *client != request.client;
                self.holds().retain(others);
                Ok(Value::Null)
            }
            "lock" if request.kind == "mutex" => Ok(self.lock(request).await?.into()),
            "extend" => Ok(self.extend(request).await?.into()),
            "unlock" => self.unlock(request).await.map(|()| Value::Null),
            verb => Err(format!("unsupported: {verb} on {}", request.kind).into()),
        }
    }

    fn client(&self, request: &Request) -> Result<Client, Failure> {
        let client = self.clients().get(&request.client).cloned();
        Ok(client.ok_or("unknown client")?)
    }

    /// Returns `true` if the lock was acquired. Loops, because rslock only retries a few times.
    async fn lock(&self, request: &Request) -> Result<bool, Failure> {
        let Client { mut all, ttl, .. } = self.client(request)?;
        if request.wait() == Some(Duration::ZERO) {
            all.set_retry(1, Duration::ZERO);
        }
        let ttl = request.lease().unwrap_or(ttl);
        let deadline = request.wait().map(|wait| Instant::now() + wait);
        loop {
            match all.lock(request.name.as_str(), ttl).await {
                Ok(lock) => {
                    self.holds().insert(hold(request), lock);
                    return Ok(true);
                }
                Err(LockError::Unavailable)
                    if deadline.is_some_and(|deadline| deadline <= Instant::now()) =>
                {
                    return Ok(false);
                }
                Err(LockError::Unavailable) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn extend(&self, request: &Request) -> Result<bool, Failure> {
        let Client { all, ttl, .. } = self.client(request)?;
        let Some(lock) = self.holds().remove(&hold(request)) else {
            return Ok(false);
        };
        let ttl = request.lease().unwrap_or(ttl);
        match all.extend(&lock, ttl).await {
            Ok(lock) => {
                self.holds().insert(hold(request), lock);
                Ok(true)
            }
            Err(LockError::Unavailable) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Releases the lock. rslock does not report the result, so this checks the servers first.
    async fn unlock(&self, request: &Request) -> Result<(), Failure> {
        let client = self.client(request)?;
        let lock = self.holds().remove(&hold(request));
        let lock = lock.ok_or("this actor does not hold the lock")?;
        let was_held = client.is_held(&lock).await;
        lock.release().await;
        if was_held {
            Ok(())
        } else {
            Err("a majority of the servers no longer had the lock".into())
        }
    }
}
