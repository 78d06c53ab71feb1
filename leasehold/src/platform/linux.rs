//! Linux, and other Unix systems that have `CLOCK_BOOTTIME`.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use rustix::time::ClockId;

use super::unix::read_clock;

/// The size of `sockaddr_un.sun_path`.
pub(crate) const SOCKET_PATH_LEN: usize = 108;

/// The magic numbers of file systems on which `flock` may not exclude other hosts or processes.
const NETWORK_FILE_SYSTEMS: [(u32, &str); 18] = [
    (0x6969, "NFS"),
    (0x517B, "SMB"),
    (0xFE53_4D42, "SMB2"),
    (0xFF53_4D42, "CIFS"),
    (0x0102_1997, "9p"),
    (0x00C3_6400, "Ceph"),
    (0x5346_414F, "AFS"),
    (0x6B41_4653, "AFS"),
    (0x0BD0_0BD0, "Lustre"),
    (0x0116_1970, "GFS2"),
    (0x7461_636F, "OCFS2"),
    (0x6573_5546, "FUSE"),
    (0x7375_7245, "Coda"),
    (0x564C, "NCP"),
    (0x4750_4653, "GPFS"),
    (0x1983_0326, "BeeGFS"),
    (0x786F_4256, "a VirtualBox folder"),
    (0xBACB_ACBC, "a VMware folder"),
];

/// Returns the time since boot, including time spent suspended.
pub(crate) fn monotonic_time() -> Duration {
    read_clock(ClockId::Boottime)
}

/// Returns a string that changes with every boot.
pub(crate) fn boot_id() -> io::Result<String> {
    const PATH: &str = "/proc/sys/kernel/random/boot_id";
    let id = fs::read_to_string(PATH)
        .map_err(|error| io::Error::new(error.kind(), format!("{PATH}: {error}")))?;
    Ok(id.trim().to_owned())
}

/// Returns the type of the file system at `path`, unless it is local.
pub(crate) fn network_file_system(path: &Path) -> io::Result<Option<String>> {
    let magic = rustix::fs::statfs(path)?.f_type;
    Ok(network_type(magic.into()).map(str::to_owned))
}

fn network_type(magic: i128) -> Option<&'static str> {
    // Some architectures sign-extend the number.
    let low = magic & i128::from(u32::MAX);
    let mut types = NETWORK_FILE_SYSTEMS.iter();
    types.find_map(|&(known, name)| (i128::from(known) == low).then_some(name))
}

pub(crate) use monotonic_time as local_store_time;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_network_file_systems_by_magic_number() {
        assert_eq!(network_type(0x6969), Some("NFS"));
        assert_eq!(network_type(-11_317_950), Some("CIFS"));
        assert_eq!(network_type(0x0102_1994), None, "tmpfs");
        assert_eq!(network_type(0xEF53), None, "ext4");
    }
}
