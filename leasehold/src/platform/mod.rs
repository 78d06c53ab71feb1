//! Everything that differs between operating systems.
//!
//! | Item | Purpose |
//! |---|---|
//! | `monotonic_time` | The clock for leases. It must keep running while the host is suspended. |
//! | `unix_time` | The time since the Unix epoch. |
//! | `set_tcp_user_timeout` | Limits how long sent data may stay unacknowledged. |
//! | `UnixSocket` | The target of a `unix:` URL. |
//! | `boot_id`, `network_file_system`, `SOCKET_PATH_LEN` | For the local store, on Unix only. |

#[cfg(all(unix, not(target_os = "macos")))]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::time::Duration;

use socket2::Socket;

#[cfg(all(unix, not(target_os = "macos")))]
pub(crate) use linux::*;
#[cfg(target_os = "macos")]
pub(crate) use macos::*;
#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

/// Closes the connection if sent data stays unacknowledged for `timeout`.
#[cfg(target_os = "linux")]
pub(crate) fn set_tcp_user_timeout(socket: &Socket, timeout: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(timeout))
}

/// Does nothing: only Linux has this option. Response timeouts still detect a dead connection.
#[cfg(not(target_os = "linux"))]
pub(crate) fn set_tcp_user_timeout(_socket: &Socket, _timeout: Duration) -> io::Result<()> {
    Ok(())
}
