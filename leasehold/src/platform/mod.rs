//! Everything that differs between operating systems.
//!
//! | Item | Purpose |
//! |---|---|
//! | `monotonic_time` | The clock for leases. It must keep running while the host is suspended. |
//! | `unix_time` | The time since the Unix epoch. |
//! | `host_name` | For the client record. |
//! | `TcpStream`, `configure_tcp` | A socket, and the options that the system supports. |
//! | `Socket` | Moves a socket between runtimes. |
//! | `socket_path`, `connect_unix` | For `unix:` URLs. |
//! | `THREADS_OUTLIVE_MAIN` | Whether other threads still run while the main thread's destructors do. |
//! | `boot_id`, `files`, `local_store_time`, `SOCKET_PATH_LEN` | For the local store and recovery files, on Unix only. |
//!
//! `leasehold-sim` replaces the clocks, the host name and the TCP socket.

#[cfg(unix)]
pub(crate) mod files;
#[cfg(all(unix, not(target_os = "macos")))]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
pub(crate) mod socket;
mod tcp;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(all(unix, not(target_os = "macos")))]
pub(crate) use linux::*;
#[cfg(target_os = "macos")]
pub(crate) use macos::*;
pub(crate) use socket::Socket;
pub(crate) use tcp::configure_tcp;
pub(crate) use tokio::net::TcpStream;
#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

#[cfg(feature = "blocking")]
pub(crate) const THREADS_OUTLIVE_MAIN: bool = cfg!(unix);

pub(crate) fn program_name() -> String {
    let path = std::env::current_exe().unwrap_or_default();
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

pub(crate) fn host_name() -> String {
    gethostname::gethostname().to_string_lossy().into_owned()
}
