//! Resource usage and limits of processes.

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::run::BoxError;

/// Returns the total CPU time of all threads in microseconds.
pub(crate) fn cpu_time() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}

/// Returns the total CPU time of the child processes that have exited, in seconds.
pub(crate) fn cpu_time_of_children() -> Result<f64, BoxError> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let time = usage.user_time() + usage.system_time();
    Ok(time.num_microseconds() as f64 / 1e6)
}

/// Returns the resident set size (RSS) in bytes.
pub(crate) fn rss() -> Result<f64, BoxError> {
    memory("self", "VmRSS:")
}

/// Returns the peak RSS of another running process in bytes.
pub(crate) fn peak_rss(pid: u32) -> Result<f64, BoxError> {
    memory(&pid.to_string(), "VmHWM:")
}

fn memory(process: &str, label: &str) -> Result<f64, BoxError> {
    let path = format!("/proc/{process}/status");
    let status = std::fs::read_to_string(&path)?;
    let line = status.lines().find_map(|line| line.strip_prefix(label));
    let kib = line.and_then(|line| line.trim().strip_suffix("kB"));
    let kib = kib.ok_or_else(|| format!("no {label:?} in {path}"))?;
    Ok(kib.trim().parse::<f64>()? * 1024.0)
}

/// Returns `true` if no thread of a process is running, ready to run, or waiting for a disk.
#[cfg(feature = "rivals")]
pub(crate) fn is_idle(pid: u32) -> Result<bool, BoxError> {
    for thread in threads(pid)? {
        // The thread may have exited.
        let stat =
            std::fs::read_to_string(format!("/proc/{pid}/task/{thread}/stat")).unwrap_or_default();
        let state = stat.rsplit_once(") ").map_or("", |(_, state)| state);
        if state.starts_with(['R', 'D']) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the thread IDs of a process.
#[cfg(feature = "rivals")]
pub(crate) fn threads(pid: u32) -> Result<Vec<i32>, BoxError> {
    std::fs::read_dir(format!("/proc/{pid}/task"))?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().parse()?))
        .collect()
}

/// Raises the soft limit on file descriptors to the hard limit.
pub(crate) fn raise_descriptor_limit() -> Result<(), BoxError> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let current = maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current, maximum })?)
}
