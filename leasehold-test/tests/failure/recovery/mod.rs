//! Crash recovery. The TTLs outlast each test, so only a release can free a lock.

mod adoption;
mod files;
mod holds;

use std::fs;
use std::path::PathBuf;

use leasehold::{Client, ClientBuilder};
use leasehold_test::{HolderProcess, Server, long_timeouts};
use tempfile::TempDir;

const CRASHING: &str = env!("CARGO_BIN_EXE_crashing");

/// A server and a recovery directory.
struct Host {
    server: Server,
    dir: TempDir,
}

impl Host {
    async fn start() -> Self {
        Self {
            server: Server::start().await,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn dir(&self) -> &str {
        self.dir.path().to_str().unwrap()
    }

    fn builder(&self) -> ClientBuilder {
        long_timeouts().recovery_dir(self.dir())
    }

    async fn client(&self) -> Client {
        self.builder().connect(&self.server.url()).await.unwrap()
    }

    /// Starts a process that executes each command on a lock of the same name.
    async fn holder(&self, commands: &[&str]) -> HolderProcess {
        let mut holder = HolderProcess::spawn(CRASHING, &self.server.url(), self.dir(), &[]);
        for command in commands {
            holder.take(command, command).await;
        }
        holder
    }

    /// Returns how many locks a new client recovers.
    async fn recover(&self) -> u64 {
        self.client().await.recover().await.unwrap()
    }

    async fn has(&self, key: &str) -> bool {
        self.server.query(&["EXISTS", key]).await
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.dir()).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }
}
