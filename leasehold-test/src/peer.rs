//! Processes around lock libraries, this one and others, that do what a test says.
//!
//! `interop/README.md` describes what they speak.

use std::collections::{BTreeMap, HashMap};
use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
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

/// A library of locks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Library {
    /// This one.
    Leasehold,
    /// Of Java.
    Redisson,
    /// An older Redisson, by the name of its build directory, such as `redisson-3.3.2`.
    OldRedisson(&'static str),
    /// Of Rust.
    Rslock,
    /// Of Go.
    Redsync,
    /// Of Go.
    Redislock,
    /// Of Python.
    RedisPy,
    /// Of Python.
    Pottery,
    /// Of Node.
    Redlock,
}

impl Library {
    /// Its word in requests and tables.
    #[must_use]
    pub fn word(self) -> &'static str {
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

    /// The folder of its driver; none if it is in Rust, as `ours`.
    fn folder(self) -> Option<&'static str> {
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

/// What came of a request, and when, in nanoseconds of the machine's monotonic clock.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    id: u64,
    /// Before the library was called.
    pub began: u64,
    /// After it came back.
    pub ended: u64,
    /// What the library said.
    #[serde(default)]
    pub value: Value,
    error: Option<String>,
}

type Pending = Arc<Mutex<HashMap<u64, oneshot::Sender<Answer>>>>;

/// A running driver. Killed when dropped.
#[derive(Debug)]
pub struct Driver {
    child: Mutex<Child>,
    stdin: Mutex<ChildStdin>,
    pending: Pending,
    numbers: AtomicU64,
}

/// Those that tests share, since some take seconds to start.
static SHARED: LazyLock<Mutex<BTreeMap<&str, Arc<Driver>>>> = LazyLock::new(Mutex::default);

impl Driver {
    /// Starts the driver of a library; `ours` is `env!("CARGO_BIN_EXE_peer")`.
    ///
    /// # Panics
    ///
    /// When it cannot be started, as before `./check interop` has built it.
    #[must_use]
    pub fn start(library: Library, ours: &str) -> Arc<Self> {
        let target = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/interop");
        let (program, stderr) = match library.folder() {
            None => (ours.into(), Stdio::inherit()),
            // They report each server that a test ends, with a trace.
            Some(folder) => (target.join(folder).join("driver"), log(&target, folder)),
        };
        let child = Command::new(&program)
            .env("JDK_JAVA_OPTIONS", JVM_OPTIONS)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .spawn();
        let mut child = child.unwrap_or_else(|error| {
            let program = program.display();
            panic!("{program} does not start ({error}); ./check interop builds it")
        });
        let stdin = child.stdin.take().expect("its input is a pipe");
        let stdout = child.stdout.take().expect("its output is a pipe");
        let pending = Pending::default();
        let waiting = Arc::clone(&pending);
        std::thread::spawn(move || hand_out(stdout, &waiting));
        Arc::new(Self {
            child: Mutex::new(child),
            stdin: Mutex::new(stdin),
            pending,
            numbers: AtomicU64::new(1),
        })
    }

    /// The one that all tests of this process share. It ends with them.
    #[must_use]
    pub fn shared(library: Library, ours: &str) -> Arc<Self> {
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let folder = library.folder().unwrap_or_default();
        let driver = shared.entry(folder);
        Arc::clone(driver.or_insert_with(|| Self::start(library, ours)))
    }

    /// Makes a client of the library, whose renewed leases have this TTL.
    ///
    /// Several URLs with a space between are independent servers, most of which grant a lock.
    pub async fn connect(self: &Arc<Self>, library: Library, url: &str, ttl: Duration) -> Peer {
        let peer = Peer {
            driver: Arc::clone(self),
            library,
            client: self.number(),
            actor: 0,
        };
        let ttl = u64::try_from(ttl.as_millis()).expect("it is short");
        let connect = json!({ "do": "connect", "url": url, "ttl": ttl });
        let connected = peer.ask_within(CONNECT_TIMEOUT, connect).await;
        connected.expect("the server is there");
        peer
    }

    /// Kills it with SIGKILL, and waits until it is gone.
    ///
    /// # Panics
    ///
    /// When it cannot be killed.
    pub fn kill(&self) {
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        child.kill().expect("a child can be killed");
        child.wait().expect("a child can be waited for");
    }

    /// Stops it without ending it.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Lets it go on.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        process::signal(child.id(), signal);
    }

    fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a request. The answer never comes if the driver dies first.
    fn send(&self, mut request: Value) -> oneshot::Receiver<Answer> {
        let id = self.number();
        request["id"] = id.into();
        let (sender, answer) = oneshot::channel();
        let pending = || self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending().insert(id, sender);
        let mut stdin = self.stdin.lock().unwrap_or_else(PoisonError::into_inner);
        if stdin.write_all(format!("{request}\n").as_bytes()).is_err() {
            // It is gone, and so may be who hands out its answers.
            pending().remove(&id);
        }
        answer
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

/// The file to which all drivers of a folder report.
fn log(target: &Path, folder: &str) -> Stdio {
    let path = target.join(format!("{folder}.log"));
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.map_or_else(|_| Stdio::inherit(), Stdio::from)
}

/// Gives each answer to who asked, until the driver ends.
fn hand_out(stdout: ChildStdout, pending: &Pending) {
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        let answer: Answer = match serde_json::from_str(&line) {
            Ok(answer) => answer,
            Err(error) => panic!("a driver says {line:?}: {error}"),
        };
        let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(sender) = pending.remove(&answer.id) {
            let _ = sender.send(answer);
        }
    }
    let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
    pending.clear();
}

/// What pottery puts before every name.
const POTTERY: &str = "redlock:";

/// What a request is about.
#[derive(Clone, Debug)]
pub struct Thing {
    request: Value,
}

impl Thing {
    /// A lock, a semaphore or whatever else the word for the kind says.
    #[must_use]
    pub fn new(kind: &str, name: &str) -> Self {
        Self {
            request: json!({ "kind": kind, "name": name }),
        }
    }

    /// Several locks as one.
    #[must_use]
    pub fn several(names: &[&str]) -> Self {
        Self {
            request: json!({ "kind": "multi", "names": names }),
        }
    }

    /// With a lease that is not renewed, in ms.
    #[must_use]
    pub fn lease(&self, lease: u64) -> Self {
        self.with("lease", lease)
    }

    /// With one more field of the request.
    #[must_use]
    pub fn with(&self, field: &str, value: impl Into<Value>) -> Self {
        let mut request = self.request.clone();
        request[field] = value.into();
        Self { request }
    }
}

/// One who asks for locks, through a client of some library.
#[derive(Clone, Debug)]
pub struct Peer {
    driver: Arc<Driver>,
    /// The library.
    pub library: Library,
    client: u64,
    actor: u64,
}

impl Peer {
    /// Somebody else who uses the same client.
    #[must_use]
    pub fn other(&self, actor: u64) -> Self {
        let actor = self.actor + actor;
        Self {
            actor,
            ..self.clone()
        }
    }

    /// The process in which it is.
    #[must_use]
    pub fn driver(&self) -> &Driver {
        &self.driver
    }

    /// Asks; the error is what the library said, or that no answer came.
    ///
    /// # Errors
    ///
    /// What the library said.
    pub async fn ask(&self, request: Value) -> Result<Answer, String> {
        self.ask_within(HANG, request).await
    }

    async fn ask_within(&self, timeout: Duration, request: Value) -> Result<Answer, String> {
        let what = format!("{} {request}", self.library.word());
        let answer = tokio::time::timeout(timeout, self.send(request)).await;
        answer.map_err(|_| format!("no answer to {what}"))?
    }

    async fn send(&self, mut request: Value) -> Result<Answer, String> {
        request["client"] = self.client.into();
        request["actor"] = self.actor.into();
        request["library"] = self.library.word().into();
        // What others have for a mutex is what this library calls its plain format.
        if request["kind"] == "plain" && self.library != Library::Leasehold {
            request["kind"] = "mutex".into();
        }
        if self.library == Library::Pottery {
            let name = request["name"].as_str().unwrap_or_default();
            request["name"] = name.strip_prefix(POTTERY).unwrap_or(name).into();
        }
        let answer = self.driver.send(request).await;
        let mut answer = answer.map_err(|_| "the process is gone".to_owned())?;
        match answer.error.take() {
            Some(error) => Err(error),
            None => Ok(answer),
        }
    }

    /// Ends the client, if its driver can, before the server goes.
    pub async fn close(self) {
        let _ = self.ask(json!({ "do": "close" })).await;
    }

    /// Does what the verb says.
    ///
    /// # Errors
    ///
    /// What the library said.
    pub async fn attempt(&self, verb: &str, thing: &Thing) -> Result<Answer, String> {
        self.ask(thing.with("do", verb).request).await
    }

    /// Like [`attempt`](Self::attempt), for a request that stays pending across several steps of a
    /// test. The caller provides the hang guard.
    ///
    /// # Errors
    ///
    /// If the library returns an error or the driver exits.
    pub async fn attempt_unbounded(&self, verb: &str, thing: &Thing) -> Result<Answer, String> {
        self.send(thing.with("do", verb).request).await
    }

    /// Does what the verb says; the value of the answer.
    ///
    /// # Panics
    ///
    /// When the library says that it failed.
    pub async fn does(&self, verb: &str, thing: &Thing) -> Value {
        match self.attempt(verb, thing).await {
            Ok(answer) => answer.value,
            Err(error) => panic!("{} {verb} {thing:?}: {error}", self.library.word()),
        }
    }

    /// Waits until it holds: the token, the id of the permit, or true.
    pub async fn lock(&self, thing: &Thing) -> Value {
        let held = self.does("lock", thing).await;
        assert_ne!(held, false, "who waits for ever gets it");
        held
    }

    /// Asks once. Whether it holds now.
    pub async fn try_lock(&self, thing: &Thing) -> bool {
        self.does("lock", &thing.with("wait", 0)).await != false
    }

    /// Gives back what it holds.
    pub async fn unlock(&self, thing: &Thing) {
        self.does("unlock", thing).await;
    }
}
