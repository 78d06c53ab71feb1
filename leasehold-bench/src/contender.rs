//! The lock implementations under test.

use std::time::Duration;

use leasehold::{Client, FairMutex, Mutex};
use redis::aio::MultiplexedConnection;
use tokio::time::Instant;

use crate::run::Failure;
use crate::server::Server;

/// A lock implementation, bound to one lock name.
#[derive(Debug)]
pub(crate) enum Contender {
    /// Leasehold's acquire and release scripts, called directly with `EVALSHA`.
    Raw(Raw),
    /// Leasehold's mutex.
    Mutex(Mutex),
    /// Leasehold's fair mutex.
    Fair(FairMutex),
    /// Leasehold's quorum lock.
    #[cfg(feature = "masters")]
    RedLock(leasehold::RedLock),
    /// An rslock manager and the lock name.
    #[cfg(feature = "rivals")]
    Rslock(rslock::LockManager, String),
}

impl Contender {
    pub(crate) fn mutex(client: &Client, name: &str) -> Self {
        Self::Mutex(client.mutex(name))
    }

    /// Runs ops until `duration` has passed since `start`. Returns each op's latency in µs.
    pub(crate) async fn run(
        &mut self,
        start: Instant,
        duration: Duration,
    ) -> Result<Vec<f64>, Failure> {
        let mut latencies = vec![];
        let mut before = Instant::now();
        while before - start < duration {
            self.hold(async || ()).await?;
            let after = Instant::now();
            latencies.push((after - before).as_secs_f64() * 1e6);
            before = after;
        }
        Ok(latencies)
    }

    /// Acquires the lock, runs `work` and releases the lock.
    pub(crate) async fn hold(&mut self, work: impl AsyncFnOnce()) -> Result<(), Failure> {
        match self {
            Self::Raw(raw) => raw.hold(work).await,
            Self::Mutex(mutex) => {
                let guard = mutex.lock().await?;
                work().await;
                Ok(guard.release().await?)
            }
            Self::Fair(mutex) => {
                let guard = mutex.lock().await?;
                work().await;
                Ok(guard.release().await?)
            }
            #[cfg(feature = "masters")]
            Self::RedLock(lock) => {
                let guard = lock.lock().await?;
                work().await;
                Ok(guard.release().await?)
            }
            #[cfg(feature = "rivals")]
            Self::Rslock(manager, name) => {
                let lease = Duration::from_secs(30);
                let guard = manager.acquire(name.as_str(), lease).await?;
                work().await;
                guard.release().await;
                Ok(())
            }
        }
    }
}

/// The baseline: script calls through the `redis` crate, which Leasehold also uses.
#[derive(Clone)]
pub(crate) struct Raw {
    connection: MultiplexedConnection,
    acquire: String,
    release: String,
    name: String,
    channel: String,
    /// The command that publishes the release notification.
    publish: &'static str,
    serial: u64,
}

impl Raw {
    pub(crate) async fn new(server: &Server) -> Result<Self, Failure> {
        let mut connection = server.connection();
        let mut sha = async |name: &str| -> Result<String, Failure> {
            let mut scripts = leasehold::testing::scripts();
            let (_, text) = scripts
                .find(|(found, _)| *found == name)
                .ok_or_else(|| format!("the library has no script {name}"))?;
            let mut load = redis::cmd("SCRIPT");
            load.arg("LOAD").arg(text);
            Ok(load.query_async(&mut connection).await?)
        };
        let (acquire, release) = (sha("mutex_acquire").await?, sha("mutex_release").await?);
        Ok(Self {
            connection,
            acquire,
            release,
            name: String::new(),
            channel: String::new(),
            publish: "PUBLISH",
            serial: 0,
        })
    }

    /// Returns a baseline for the lock `name` that shares this connection.
    pub(crate) fn of(&self, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            channel: format!("redisson_lock__channel:{{{name}}}"),
            ..self.clone()
        }
    }

    /// Switches to sharded pub/sub, so that notifications are not broadcast to the cluster.
    #[cfg(feature = "masters")]
    pub(crate) fn in_a_cluster(self) -> Self {
        Self {
            publish: "SPUBLISH",
            ..self
        }
    }

    /// Returns the command that acquires the lock.
    pub(crate) fn acquire<'a>(&'a self, hold: &'a str) -> [&'a str; 7] {
        let Self { acquire, name, .. } = self;
        ["EVALSHA", acquire, "1", name, hold, "1", "30000"]
    }

    /// Returns the command that lowers the hold count to `leave`. Zero releases the lock.
    pub(crate) fn release<'a>(&'a self, hold: &'a str, leave: &'a str) -> [&'a str; 9] {
        let Self { release, name, .. } = self;
        let (channel, publish) = (&self.channel, self.publish);
        [
            "EVALSHA", release, "1", name, hold, leave, "30000", channel, publish,
        ]
    }

    async fn hold(&mut self, work: impl AsyncFnOnce()) -> Result<(), Failure> {
        self.serial += 1;
        let hold = format!("00000000-0000-4000-8000-000000000000:{}", self.serial);
        let acquire = command(&self.acquire(&hold));
        let held: Option<i64> = acquire.query_async(&mut self.connection).await?;
        if held.is_some() {
            return Err(format!("lock {:?} is already held", self.name).into());
        }
        work().await;
        let release = command(&self.release(&hold, "0"));
        let freed: i64 = release.query_async(&mut self.connection).await?;
        if freed != 1 {
            return Err(format!("release script returned {freed}, expected 1").into());
        }
        Ok(())
    }
}

fn command(words: &[&str]) -> redis::Cmd {
    let mut command = redis::Cmd::new();
    for word in words {
        command.arg(word);
    }
    command
}

impl std::fmt::Debug for Raw {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Raw").finish_non_exhaustive()
    }
}
