//! Windows.
#![expect(
    clippy::disallowed_methods,
    reason = "this module implements the clocks"
)]

use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::net::TcpStream;

/// Tokio does not support Unix sockets on Windows.
pub(crate) fn socket_path(_bytes: Vec<u8>) -> Option<PathBuf> {
    None
}

/// Returns the time since an origin that is specific to this process.
///
/// On Windows, `Instant` reads `QueryPerformanceCounter`, which counts standby and hibernation.
pub(crate) fn monotonic_time() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

pub(crate) fn unix_time() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

pub(crate) async fn connect_unix(_path: &Path) -> io::Result<TcpStream> {
    Err(io::ErrorKind::Unsupported.into())
}
