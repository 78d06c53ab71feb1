//! macOS.

use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::time::ClockId;
use sysctl::{Ctl, Sysctl};

use super::unix::read_clock;

/// The size of `sockaddr_un.sun_path`.
pub(crate) const SOCKET_PATH_LEN: usize = 104;

/// Returns the time since boot.
///
/// `CLOCK_UPTIME_RAW`, which `Instant` reads, does not count sleep. `CLOCK_MONOTONIC` is derived
/// from the wall clock, and can step back.
pub(crate) fn monotonic_time() -> Duration {
    let clock = nix::time::ClockId::from_raw(libc::CLOCK_MONOTONIC_RAW);
    clock
        .now()
        .expect("macOS has this clock since 10.12")
        .into()
}

/// Returns the time on the clock that released clients use for the expiries in the local store.
/// A step back only delays those.
pub(crate) fn local_store_time() -> Duration {
    read_clock(ClockId::Monotonic)
}

/// Returns a string that changes with every boot.
pub(crate) fn boot_id() -> io::Result<String> {
    // Not `kern.boottime`, which also changes when the wall clock is set.
    Ctl::new("kern.bootsessionuuid")
        .and_then(|ctl| ctl.value_string())
        .map_err(|error| io::Error::other(format!("sysctl kern.bootsessionuuid: {error}")))
}

/// Returns the type of the file system at `path`, unless it is local.
pub(crate) fn network_file_system(path: &Path) -> io::Result<Option<String>> {
    let stat = rustix::fs::statfs(path)?;
    let is_local = stat.f_flags & libc::MNT_LOCAL.cast_unsigned() != 0;
    let name = stat.f_fstypename.iter().take_while(|&&byte| byte != 0);
    Ok((!is_local).then(|| name.map(|byte| char::from(byte.cast_unsigned())).collect()))
}
