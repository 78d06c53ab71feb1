//! The driver for Leasehold, rslock and redissun.
//!
//! Implements the part of `leasehold-test/interop/README.md` that the benchmark needs, one request
//! at a time.

use std::collections::HashMap;
use std::time::Duration;

use leasehold::{Client, Error, Wire};
use rustix::time::{ClockId, clock_gettime};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::contention::Kind;
use super::driver::Answer;
use crate::contender::{Contender, count_ops, join_all};
use crate::run::BoxError;

#[derive(Debug, Deserialize)]
struct Request {
    id: u64,
    #[serde(rename = "do")]
    verb: String,
    library: String,
    client: u64,
    #[serde(default)]
    name: String,
    #[serde(default)]
    url: String,
    #[serde(default)]
    kind: Kind,
    key_tracking: Option<bool>,
    recovery_dir: Option<String>,
    /// The TTL of renewed leases in milliseconds.
    ttl: Option<u64>,
    #[serde(default)]
    threads: usize,
    /// Whether each task of a `load` request has its own lock.
    #[serde(default)]
    apart: bool,
    #[serde(default)]
    count: usize,
    #[serde(default)]
    seconds: f64,
}

/// The open connections and the lock currently held.
#[derive(Default)]
struct Driver {
    connections: HashMap<u64, Connection>,
    held: Option<Held>,
}

/// A library's client. Leasehold's also stores the requested TTL, if any.
enum Connection {
    Leasehold(Client, Option<Duration>),
    #[cfg(feature = "rivals")]
    Rslock(rslock::LockManager),
    #[cfg(feature = "rivals")]
    Redissun(redissun::Client),
}

/// A lock that a task holds until it is signaled to release it.
struct Held {
    give_back: oneshot::Sender<()>,
    /// Returns the start and end time of the release.
    task: JoinHandle<Result<(u64, u64), BoxError>>,
}

/// Serves requests until stdin is closed.
#[expect(clippy::print_stdout, reason = "the parent process reads the replies")]
pub(crate) async fn drive() -> Result<(), BoxError> {
    let mut driver = Driver::default();
    // Blocking is safe here: the main thread runs no spawned tasks.
    for line in std::io::stdin().lines() {
        let request: Request = serde_json::from_str(&line?)?;
        let began = now();
        let done = driver.serve(&request).await;
        let mut answer = Answer {
            id: request.id,
            began,
            ended: now(),
            value: Value::Null,
            error: None,
        };
        match done {
            Ok(Done::At(began, ended)) => (answer.began, answer.ended) = (began, ended),
            Ok(Done::Value(value)) => answer.value = value,
            Err(error) => answer.error = Some(error.to_string()),
        }
        println!("{}", serde_json::to_string(&answer)?);
    }
    Ok(())
}

/// The result of a request.
enum Done {
    Value(Value),
    /// The start and end time of the library call.
    At(u64, u64),
}

impl Driver {
    async fn serve(&mut self, request: &Request) -> Result<Done, BoxError> {
        match request.verb.as_str() {
            "connect" => {
                let connection = Connection::new(request).await?;
                self.connections.insert(request.client, connection);
            }
            "close" => {
                self.connections.remove(&request.client);
            }
            "lock" => return self.lock(request).await,
            "unlock" => {
                let held = self.held.take().ok_or("no lock is held")?;
                let _ = held.give_back.send(());
                let (began, ended) = held.task.await??;
                return Ok(Done::At(began, ended));
            }
            "load" if !request.apart => return self.contend(request).await,
            "load" => {
                let one = |task| self.contender(request, &format!("{}:{task}", request.name));
                let crowd = (0..request.threads)
                    .map(one)
                    .collect::<Result<Vec<_>, _>>()?;
                let duration = Duration::try_from_secs_f64(request.seconds)?;
                let pairs = count_ops(&crowd, duration).await?;
                return Ok(Done::Value(json!({ "pairs": pairs })));
            }
            "keep" => return self.keep(request).await,
            verb => return Err(format!("unsupported: operation {verb:?}").into()),
        }
        Ok(Done::Value(Value::Null))
    }

    fn contender(&self, request: &Request, name: &str) -> Result<Contender, BoxError> {
        let connection = self.connections.get(&request.client);
        Ok(match connection.ok_or("not connected")? {
            Connection::Leasehold(client, _) => match request.kind {
                Kind::Mutex if request.library == "fenced" => {
                    Contender::Fenced(client.clone(), name.to_owned(), Wire::Redisson)
                }
                Kind::Mutex => Contender::mutex(client, name),
                Kind::Fair => Contender::Fair(client.fair_mutex(name)),
                Kind::Read => Contender::Read(client.rw_lock(name)),
            },
            #[cfg(feature = "rivals")]
            Connection::Rslock(manager) => Contender::Rslock(manager.clone(), name.to_owned()),
            #[cfg(feature = "rivals")]
            Connection::Redissun(client) => Contender::Redissun(client.clone(), name.to_owned()),
        })
    }

    async fn lock(&mut self, request: &Request) -> Result<Done, BoxError> {
        let contender = self.contender(request, &request.name)?;
        let (taken, had) = oneshot::channel();
        let (give_back, told) = oneshot::channel();
        let began = now();
        let task = tokio::spawn(async move {
            let mut released = 0;
            let work = async || {
                let _ = taken.send(now());
                let _ = told.await;
                released = now();
            };
            contender.hold(work).await?;
            Ok((released, now()))
        });
        match had.await {
            Ok(ended) => {
                self.held = Some(Held { give_back, task });
                Ok(Done::At(began, ended))
            }
            // The task ended without acquiring the lock.
            Err(_) => Err(task
                .await?
                .err()
                .unwrap_or_else(|| "lock not acquired".into())),
        }
    }

    /// Runs tasks on one lock and returns the start and end time of each hold.
    async fn contend(&self, request: &Request) -> Result<Done, BoxError> {
        let contender = self.contender(request, &request.name)?;
        let end = Instant::now() + Duration::try_from_secs_f64(request.seconds)?;
        let task = |_| {
            let contender = contender.clone();
            async move {
                let mut holds = vec![];
                while Instant::now() < end {
                    contender.hold(async || holds.push((now(), now()))).await?;
                }
                Ok::<_, BoxError>(holds)
            }
        };
        let holds = join_all((0..request.threads).map(task).collect())
            .await?
            .concat();
        Ok(Done::Value(json!({ "pairs": holds.len(), "holds": holds })))
    }

    async fn keep(&self, request: &Request) -> Result<Done, BoxError> {
        let connection = self.connections.get(&request.client);
        let Some(Connection::Leasehold(client, Some(ttl))) = connection else {
            return Err("unsupported: keep without a TTL".into());
        };
        let mut guards = vec![];
        for hold in 0..request.count {
            let name = format!("{}:{hold}", request.name);
            guards.push(client.mutex(&name).ttl(*ttl).lock().await?);
        }
        sleep(Duration::try_from_secs_f64(request.seconds)?).await;
        let mut lost = 0;
        for guard in guards {
            match guard.release().await {
                Err(Error::Lost(_)) => lost += 1,
                released => released?,
            }
        }
        Ok(Done::Value(json!({ "lost": lost })))
    }
}

impl Connection {
    async fn new(request: &Request) -> Result<Self, BoxError> {
        match request.library.as_str() {
            "leasehold" | "fenced" => {
                let mut builder =
                    Client::builder().key_tracking(request.key_tracking.unwrap_or(true));
                if let Some(dir) = &request.recovery_dir {
                    builder = builder.recovery_dir(dir);
                }
                let client = builder.connect(&request.url).await?;
                Ok(Self::Leasehold(
                    client,
                    request.ttl.map(Duration::from_millis),
                ))
            }
            #[cfg(feature = "rivals")]
            "rslock" => {
                let manager = rslock::LockManager::new(vec![request.url.as_str()]);
                Ok(Self::Rslock(manager))
            }
            #[cfg(feature = "rivals")]
            "redissun" => {
                let builder = redissun::Client::builder().url(&request.url);
                Ok(Self::Redissun(builder.build().await?))
            }
            library => Err(format!("unsupported: library {library:?}").into()),
        }
    }
}

/// Returns nanoseconds on the monotonic clock that all drivers share.
pub(super) fn now() -> u64 {
    let time = clock_gettime(ClockId::Monotonic);
    u64::try_from(time.tv_sec).unwrap_or(0) * 1_000_000_000
        + u64::try_from(time.tv_nsec).unwrap_or(0)
}
