//! Resource usage and limits of processes.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::run::BoxError;

/// Returns the total CPU time of all threads in microseconds.
pub(crate) fn cpu_time() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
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

/// Raises the soft limit on file descriptors to the hard limit.
pub(crate) fn raise_descriptor_limit() -> Result<(), BoxError> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let current = maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current, maximum })?)
}
