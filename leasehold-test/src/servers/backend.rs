//! A uniform way to set up and manipulate each kind of store.

use leasehold::{Client, ClientBuilder, Memory, Wire, testing};
use tempfile::TempDir;

use crate::topology::TestServer;

tokio::task_local! {
    /// The variant of the mutexes of clients created in this task.
    static VARIANT: Variant;
}

/// What `Client::mutex` returns in a test.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Variant {
    /// A mutex with the default settings.
    Standard,
    /// A mutex with fencing tokens.
    Fenced,
    /// A mutex in the `SET NX PX` format.
    Plain,
    /// A fair mutex.
    Fair,
}

impl Variant {
    /// Runs `test` with this variant for the clients that it gets from a [`Backend`].
    pub async fn scope<T>(self, test: impl Future<Output = T>) -> T {
        VARIANT.scope(self, test).await
    }

    /// Returns the variant of the running test.
    #[must_use]
    pub fn current() -> Self {
        VARIANT.try_get().unwrap_or(Self::Standard)
    }
}

/// The kind of store that a test runs on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The in-process store.
    Memory,
    /// The file-based store for a single host.
    Local,
    /// A Redis server.
    Redis,
}

/// An initially empty store that belongs to one test.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a test has only one")]
pub enum Backend {
    /// The in-process store.
    Memory(Memory),
    /// The local store, in a temporary directory.
    Local(TempDir),
    /// A dedicated Redis server.
    Redis(TestServer),
}

impl Backend {
    /// Creates an empty store.
    ///
    /// # Panics
    ///
    /// If the setup fails.
    pub async fn start(kind: Kind) -> Self {
        match kind {
            Kind::Memory => Self::Memory(Memory::new()),
            Kind::Local => Self::Local(TempDir::new().expect("failed to create a temp directory")),
            Kind::Redis => Self::Redis(TestServer::start().await),
        }
    }

    /// Returns the store's URL, or `None` for the memory store.
    #[must_use]
    pub fn url(&self) -> Option<String> {
        match self {
            Self::Memory(_) => None,
            Self::Local(dir) => Some(format!("local:{}", dir.path().join("locks").display())),
            Self::Redis(server) => Some(server.url()),
        }
    }

    /// Connects a client with the default settings.
    ///
    /// # Panics
    ///
    /// If the client cannot connect.
    pub async fn client(&self) -> Client {
        self.build(Client::builder()).await
    }

    /// Connects a client with the settings of `builder`.
    ///
    /// # Panics
    ///
    /// If the client cannot connect.
    pub async fn build(&self, builder: ClientBuilder) -> Client {
        let client = match (self, self.url()) {
            (Self::Memory(memory), _) => builder.memory(memory),
            (_, Some(url)) => builder.connect(&url).await.expect("failed to connect"),
            (_, None) => panic!("only the memory store has no URL"),
        };
        match Variant::current() {
            Variant::Standard => {}
            Variant::Fenced => testing::flavour(&client, Wire::Redisson, true),
            Variant::Plain => testing::flavour(&client, Wire::Plain, false),
            Variant::Fair => testing::make_fair(&client),
        }
        client
    }

    /// Connects two clients.
    pub async fn clients(&self) -> (Client, Client) {
        (self.client().await, self.client().await)
    }

    /// Deletes a lock without notifying its holder, as an operator's `DEL` does.
    ///
    /// # Panics
    ///
    /// If the lock does not exist.
    pub async fn remove(&self, name: &str) {
        let removed = match self {
            Self::Memory(memory) => {
                let operator = Client::builder().memory(memory);
                testing::delete(&operator, name).expect("not a memory store client")
            }
            Self::Local(_) => {
                let operator = self.client().await;
                let unlocked = operator.force_unlock(name).await;
                unlocked.expect("failed to force-unlock")
            }
            Self::Redis(server) => server.query::<u64>(&["DEL", name]).await == 1,
        };
        assert!(removed, "there is no lock {name:?} to remove");
    }

    /// Removes a lock's expiry, as an operator's `PERSIST` does.
    ///
    /// # Panics
    ///
    /// If the lock does not exist, or on the local store, which has no external writers.
    pub async fn persist(&self, name: &str) {
        let persisted = match self {
            Self::Memory(memory) => {
                let operator = Client::builder().memory(memory);
                testing::persist(&operator, name).expect("not a memory store client")
            }
            Self::Local(_) => panic!("the local store has no external writers"),
            Self::Redis(server) => server.query::<u64>(&["PERSIST", name]).await == 1,
        };
        assert!(persisted, "there is no lock {name:?} with an expiry");
    }

    /// Stores a string under `name`, as `SET` does.
    ///
    /// # Panics
    ///
    /// On the local store, which has no external writers.
    pub async fn set_string(&self, name: &str, text: &str) {
        match self {
            Self::Memory(memory) => {
                let other = Client::builder().memory(memory);
                testing::plant(&other, name, text).expect("not a memory store client");
            }
            Self::Local(_) => panic!("the local store has no external writers"),
            Self::Redis(server) => server.query::<()>(&["SET", name, text]).await,
        }
    }

    /// Runs a write command as another program would. [`testing::write`] lists the supported
    /// commands.
    ///
    /// # Panics
    ///
    /// If the store rejects the command, or on the local store, which has no external writers.
    pub async fn write(&self, command: &[&str]) {
        match self {
            Self::Memory(memory) => {
                let other = Client::builder().memory(memory);
                testing::write(&other, command).expect("the memory store rejected the command");
            }
            Self::Local(_) => panic!("the local store has no external writers"),
            Self::Redis(server) => {
                server.query::<redis::Value>(command).await;
            }
        }
    }

    /// Counts the client records in the store. `client` can be any client of this store.
    ///
    /// # Panics
    ///
    /// If the store cannot be read.
    pub async fn records(&self, client: &Client) -> usize {
        match self {
            Self::Memory(_) => testing::records(client).expect("not a memory store client"),
            Self::Local(_) => {
                let dir = client.directory().expect("not a local store client");
                let files = std::fs::read_dir(dir).expect("failed to read the directory");
                let names = files.map(|file| file.expect("failed to read an entry").file_name());
                let is_record = |name: &std::ffi::OsString| {
                    name.to_string_lossy().starts_with("leasehold_client_")
                };
                names.filter(is_record).count()
            }
            Self::Redis(server) => server.client_records().await.len(),
        }
    }

    /// Returns the number of lock commands that the server has run, or `None` without a server.
    /// These are scripts and, if mutexes default to the unfenced plain format, `SET` commands. A
    /// release that uses native commands is not counted.
    pub async fn lock_commands(&self) -> Option<u64> {
        let Self::Redis(server) = self else {
            return None;
        };
        let mut calls = server.calls("evalsha").await + server.calls("eval").await;
        if Variant::current() == Variant::Plain {
            calls += server.calls("set").await;
        }
        Some(calls)
    }
}
