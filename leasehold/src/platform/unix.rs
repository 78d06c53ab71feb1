//! What Linux and macOS have in common.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::net::UnixStream;

use crate::error::Result;

pub(crate) fn unix_time() -> Duration {
    read_clock(ClockId::Realtime)
}

pub(super) fn read_clock(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// The address of a Unix domain socket.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct UnixSocket(PathBuf);

impl UnixSocket {
    pub(crate) fn new(path: &Path) -> Result<Self> {
        Ok(Self(path.to_owned()))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) async fn connect(&self) -> io::Result<UnixStream> {
        UnixStream::connect(&self.0).await
    }
}
