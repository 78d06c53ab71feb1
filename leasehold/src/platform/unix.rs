//! Code shared by Linux and macOS.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::net::UnixStream;

use super::socket::Registered;

pub(crate) fn socket_path(bytes: Vec<u8>) -> Option<PathBuf> {
    Some(OsString::from_vec(bytes).into())
}

pub(crate) fn unix_time() -> Duration {
    read_clock(ClockId::Realtime)
}

pub(super) fn read_clock(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

pub(crate) async fn connect_unix(path: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(path).await
}

impl Registered for UnixStream {
    fn register_again(self) -> io::Result<Self> {
        Self::from_std(self.into_std()?)
    }
}
