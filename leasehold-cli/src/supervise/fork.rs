//! Forks the supervisor, which is several times faster than executing this binary again.

use std::ffi::CStr;
use std::io;

use ::fork::Fork;
use rustix::process::{Pid, setpgid};

use crate::platform::platform;

/// Forks a process called `name` in `group`, or in a new group. Returns `None` in the child.
///
/// The caller must be the only thread: the child runs ordinary code, and would never see another
/// thread release a lock.
pub(super) fn fork(name: &CStr, group: Option<Pid>) -> io::Result<Option<Pid>> {
    let Fork::Parent(child) = ::fork::fork()? else {
        platform().set_process_name(name);
        return Ok(None);
    };
    let child = Pid::from_raw(child).ok_or(io::ErrorKind::InvalidData)?;
    setpgid(Some(child), group)?;
    Ok(Some(child))
}
