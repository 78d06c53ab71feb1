//! Windows.
#![expect(
    clippy::disallowed_methods,
    reason = "this module implements the clocks"
)]

use std::io;
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::net::TcpStream;

/// Tokio does not support Unix sockets on Windows.
pub(crate) const HAS_UNIX_SOCKETS: bool = false;

/// The first reading of [`monotonic_time`].
///
/// A RedLock places each server's start on this clock. If the clock began at zero, no server could
/// be older than this process, and a new process would treat all of them as recently restarted.
const FIRST_READING: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Returns the time since an origin that is specific to this process.
///
/// On Windows, `Instant` reads `QueryPerformanceCounter`, which counts standby and hibernation.
pub(crate) fn monotonic_time() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    FIRST_READING + START.elapsed()
}

pub(crate) fn unix_time() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

pub(crate) async fn connect_unix(_path: &Path) -> io::Result<TcpStream> {
    Err(io::ErrorKind::Unsupported.into())
}
