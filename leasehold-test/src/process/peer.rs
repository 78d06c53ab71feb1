//! Driver processes that let a test control Leasehold and other lock libraries.
//!
//! `interop/README.md` describes the protocol.

use std::collections::{BTreeMap, HashMap};
use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::process;
use crate::time::HANG;

/// The hang guard for `connect`, which may include starting a JVM on a busy machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// Disables the optimising compiler, which only costs CPU time in a short-lived JVM. This is not
/// in the driver's launcher because the benchmarks use that too.
const JVM_OPTIONS: &str = "-XX:TieredStopAtLevel=1 -XX:-UsePerfData";

/// A lock library.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Library {
    /// Leasehold itself.
    Leasehold,
    /// Redisson (Java).
    Redisson,
    /// An older Redisson, by the name of its build directory, such as `redisson-3.3.2`.
    OldRedisson(&'static str),
    /// rslock (Rust).
    Rslock,
    /// Redsync (Go).
    Redsync,
    /// redislock (Go).
    Redislock,
    /// redis-py (Python).
    RedisPy,
    /// Pottery (Python).
    Pottery,
    /// Redlock (Node.js).
    Redlock,
}

impl Library {
    /// Returns the name used in requests and tables.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Leasehold => "leasehold",
            Self::Redisson => "redisson",
            Self::OldRedisson(name) => name,
            Self::Rslock => "rslock",
            Self::Redsync => "redsync",
            Self::Redislock => "redislock",
            Self::RedisPy => "redis-py",
            Self::Pottery => "pottery",
            Self::Redlock => "redlock",
        }
    }

    /// Returns the directory of the library's driver, or `None` if the Rust driver serves it.
    fn directory(self) -> Option<&'static str> {
        match self {
            Self::Leasehold | Self::Rslock => None,
            Self::Redisson => Some("java"),
            Self::OldRedisson(name) => Some(name),
            Self::Redsync | Self::Redislock => Some("go"),
            Self::RedisPy | Self::Pottery => Some("python"),
            Self::Redlock => Some("node"),
        }
    }
}

/// A driver's reply. Times are in nanoseconds of the system's monotonic clock.
#[derive(Clone, Debug, Deserialize)]
pub struct Reply {
    id: u64,
    /// When the library call started.
    pub began: u64,
    /// When the library call returned.
    pub ended: u64,
    /// The call's return value.
    #[serde(default)]
    pub value: Value,
    error: Option<String>,
}

/// The callers that wait for a reply. Only the dispatching thread owns them, so they fail when it
/// ends.
type Pending = Mutex<HashMap<u64, oneshot::Sender<Reply>>>;

/// A running driver. Killed when dropped.
#[derive(Debug)]
pub struct Driver {
    child: Mutex<Child>,
    stdin: Mutex<ChildStdin>,
    pending: Weak<Pending>,
    next_id: AtomicU64,
}

/// Drivers shared between tests, because some take seconds to start.
static SHARED: LazyLock<Mutex<BTreeMap<&str, Arc<Driver>>>> = LazyLock::new(Mutex::default);

impl Driver {
    /// Starts the driver of a library; `rust_driver` is `env!("CARGO_BIN_EXE_peer")`.
    ///
    /// # Panics
    ///
    /// If the driver cannot be started, for example because `./check interop` has not built it.
    #[must_use]
    pub fn start(library: Library, rust_driver: &str) -> Arc<Self> {
        let target = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/interop");
        let (program, stderr) = match library.directory() {
            None => (rust_driver.into(), Stdio::inherit()),
            // Foreign drivers print a stack trace whenever a test stops a server.
            Some(directory) => (
                target.join(directory).join("driver"),
                log(&target, directory),
            ),
        };
        let child = Command::new(&program)
            .env("JDK_JAVA_OPTIONS", JVM_OPTIONS)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .spawn();
        let mut child = child.unwrap_or_else(|error| {
            let program = program.display();
            panic!("cannot start {program} ({error}); ./check interop builds it")
        });
        let stdin = child.stdin.take().expect("stdin is not piped");
        let stdout = child.stdout.take().expect("stdout is not piped");
        let waiting = Arc::<Pending>::default();
        let pending = Arc::downgrade(&waiting);
        std::thread::spawn(move || dispatch_replies(stdout, &waiting));
        Arc::new(Self {
            child: Mutex::new(child),
            stdin: Mutex::new(stdin),
            pending,
            next_id: AtomicU64::new(1),
        })
    }

    /// Returns the driver that all tests in this process share. It exits with the process.
    #[must_use]
    pub fn shared(library: Library, rust_driver: &str) -> Arc<Self> {
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = library.directory().unwrap_or_default();
        let driver = shared.entry(directory);
        Arc::clone(driver.or_insert_with(|| Self::start(library, rust_driver)))
    }

    /// Creates a client of the library, whose renewed leases have the given TTL.
    ///
    /// Space-separated URLs are independent servers, a majority of which must grant a lock.
    pub async fn connect(self: &Arc<Self>, library: Library, url: &str, ttl: Duration) -> Peer {
        let peer = Peer {
            driver: Arc::clone(self),
            library,
            client: self.allocate_id(),
            actor: 0,
        };
        let ttl = u64::try_from(ttl.as_millis()).expect("TTL out of range");
        let connect = json!({ "do": "connect", "url": url, "ttl": ttl });
        let connected = peer.request_within(CONNECT_TIMEOUT, connect).await;
        connected.expect("failed to connect");
        peer
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    ///
    /// # Panics
    ///
    /// If the process cannot be killed.
    pub fn kill(&self) {
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        child.kill().expect("failed to kill the child");
        child.wait().expect("failed to wait for the child");
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        process::signal(child.id(), signal);
    }

    fn allocate_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a request. The receiver fails if the driver exits before it replies.
    fn send(&self, mut request: Value) -> oneshot::Receiver<Reply> {
        let id = self.allocate_id();
        request["id"] = id.into();
        let (sender, reply) = oneshot::channel();
        if let Some(pending) = self.pending.upgrade() {
            let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
            pending.insert(id, sender);
        }
        let mut stdin = self.stdin.lock().unwrap_or_else(PoisonError::into_inner);
        // A driver that has exited also ends the dispatching thread.
        let _ = stdin.write_all(format!("{request}\n").as_bytes());
        reply
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let child = self.child.get_mut();
        let child = child.unwrap_or_else(PoisonError::into_inner);
        let _ = child.kill();
        let _ = child.wait();
    }
}

/// Opens the log file that all drivers from one directory append to.
fn log(target: &Path, directory: &str) -> Stdio {
    let path = target.join(format!("{directory}.log"));
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.map_or_else(|_| Stdio::inherit(), Stdio::from)
}

/// Dispatches each reply to its caller until the driver exits.
fn dispatch_replies(stdout: ChildStdout, pending: &Pending) {
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        let reply: Reply = match serde_json::from_str(&line) {
            Ok(reply) => reply,
            Err(error) => panic!("invalid reply from a driver: {line:?}: {error}"),
        };
        let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(sender) = pending.remove(&reply.id) {
            let _ = sender.send(reply);
        }
    }
}

/// The prefix that Pottery adds to every name.
const POTTERY_PREFIX: &str = "redlock:";

/// The object that a request operates on, with its options.
#[derive(Clone, Debug)]
pub struct Object {
    request: Value,
}

impl Object {
    /// Names a lock, semaphore or other object of the given kind.
    #[must_use]
    pub fn new(kind: &str, name: &str) -> Self {
        Self {
            request: json!({ "kind": kind, "name": name }),
        }
    }

    /// Names a multi-lock.
    #[must_use]
    pub fn multi(names: &[&str]) -> Self {
        Self {
            request: json!({ "kind": "multi", "names": names }),
        }
    }

    /// Sets a fixed lease, in milliseconds.
    #[must_use]
    pub fn lease(&self, lease: u64) -> Self {
        self.with("lease", lease)
    }

    /// Sets another field of the request.
    #[must_use]
    pub fn with(&self, field: &str, value: impl Into<Value>) -> Self {
        let mut request = self.request.clone();
        request[field] = value.into();
        Self { request }
    }
}

/// A lock owner that uses a client of some library.
#[derive(Clone, Debug)]
pub struct Peer {
    driver: Arc<Driver>,
    /// The library.
    pub library: Library,
    client: u64,
    actor: u64,
}

impl Peer {
    /// Returns another owner on the same client.
    #[must_use]
    pub fn other(&self, actor: u64) -> Self {
        let actor = self.actor + actor;
        Self {
            actor,
            ..self.clone()
        }
    }

    /// Returns the driver process.
    #[must_use]
    pub fn driver(&self) -> &Driver {
        &self.driver
    }

    /// Sends a raw request and waits for the reply.
    ///
    /// # Errors
    ///
    /// If the library returns an error or the driver does not reply.
    pub async fn request(&self, request: Value) -> Result<Reply, String> {
        self.request_within(HANG, request).await
    }

    async fn request_within(&self, timeout: Duration, request: Value) -> Result<Reply, String> {
        let what = format!("{} {request}", self.library.name());
        let reply = tokio::time::timeout(timeout, self.send(request)).await;
        reply.map_err(|_| format!("no reply to {what}"))?
    }

    async fn send(&self, mut request: Value) -> Result<Reply, String> {
        request["client"] = self.client.into();
        request["actor"] = self.actor.into();
        request["library"] = self.library.name().into();
        // The mutex of other libraries corresponds to Leasehold's plain format.
        if request["kind"] == "plain" && self.library != Library::Leasehold {
            request["kind"] = "mutex".into();
        }
        if self.library == Library::Pottery {
            let name = request["name"].as_str().unwrap_or_default();
            request["name"] = name.strip_prefix(POTTERY_PREFIX).unwrap_or(name).into();
        }
        let reply = self.driver.send(request).await;
        let mut reply = reply.map_err(|_| "the driver exited".to_owned())?;
        match reply.error.take() {
            Some(error) => Err(error),
            None => Ok(reply),
        }
    }

    /// Closes the client, if the driver supports that. Call this before stopping the server.
    pub async fn close(self) {
        let _ = self.request(json!({ "do": "close" })).await;
    }

    /// Runs the operation `verb` and returns the reply.
    ///
    /// # Errors
    ///
    /// If the library returns an error or the driver does not reply.
    pub async fn try_call(&self, verb: &str, object: &Object) -> Result<Reply, String> {
        self.request(object.with("do", verb).request).await
    }

    /// Like [`try_call`](Self::try_call), for a request that stays pending across several steps of
    /// a test. The caller provides the hang guard.
    ///
    /// # Errors
    ///
    /// If the library returns an error or the driver exits.
    pub async fn try_call_unbounded(&self, verb: &str, object: &Object) -> Result<Reply, String> {
        self.send(object.with("do", verb).request).await
    }

    /// Runs the operation `verb` and returns its value.
    ///
    /// # Panics
    ///
    /// If the operation fails.
    pub async fn call(&self, verb: &str, object: &Object) -> Value {
        match self.try_call(verb, object).await {
            Ok(reply) => reply.value,
            Err(error) => panic!("{} {verb} {object:?}: {error}", self.library.name()),
        }
    }

    /// Acquires the lock, waiting if necessary. Returns the token, the permit ID or `true`.
    pub async fn lock(&self, object: &Object) -> Value {
        let held = self.call("lock", object).await;
        assert_ne!(held, false, "an acquire without a timeout returned false");
        held
    }

    /// Tries once to acquire the lock, and returns `true` on success.
    pub async fn try_lock(&self, object: &Object) -> bool {
        self.call("lock", &object.with("wait", 0)).await != false
    }

    /// Releases the lock.
    pub async fn unlock(&self, object: &Object) {
        self.call("unlock", object).await;
    }
}
