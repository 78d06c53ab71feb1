//! Counts the heap allocations per op with DHAT.
//!
//! A counting allocator would slow down every other scenario, most of all for the library that
//! allocates most often.

use serde::Deserialize;

use super::lockstep::Lockstep;
use super::valgrind;
use super::workload::{Lock, Workload};
use crate::figures::figure;
use crate::report::{Report, Target};
use crate::run::BoxError;
use crate::server::Server;

const LOCKS: [Lock; 5] = [
    Lock::Hash,
    Lock::Plain,
    Lock::MinimalHash,
    Lock::MinimalPlain,
    Lock::Rslock,
];

/// DHAT's output file.
#[derive(Deserialize)]
struct Profile {
    #[serde(rename = "pps")]
    call_sites: Vec<Allocations>,
}

#[derive(Deserialize)]
struct Allocations {
    #[serde(rename = "tbk")]
    count: f64,
    #[serde(rename = "tb")]
    bytes: f64,
}

pub(crate) async fn measure(report: &mut Report) -> Result<(), BoxError> {
    valgrind::require()?;
    let mut rows = vec![];
    for workload in LOCKS.map(Workload::many_tasks) {
        rows.push((workload, per_op(workload).await?));
    }
    let caption =
        "Heap allocations with one worker thread. A reallocation counts with its new size.";
    let columns = ["Allocations per op", "Bytes per op"];
    report.table("Allocations", caption, "Lock", &columns);
    for (workload, Allocations { count, bytes }) in rows {
        let label = workload.label();
        report.row(&label, &[figure(count), figure(bytes)]);
        if matches!(workload.lock, Lock::Hash | Lock::Plain) {
            let metric = |name| format!("{label}: {name} per op");
            report.target(&metric("allocations"), Target::AtMost(10.0), &[count]);
            report.target(
                &metric("bytes allocated"),
                Target::AtMost(2_500.0),
                &[bytes],
            );
        }
    }
    Ok(())
}

/// Subtracts a process that only warms up, because DHAT has no markers.
async fn per_op(workload: Workload) -> Result<Allocations, BoxError> {
    let warm_up = Workload {
        ops_per_task: 0,
        ..workload
    };
    let (warm_up, all) = (per_process(warm_up).await?, per_process(workload).await?);
    Ok(Allocations {
        count: (all.count - warm_up.count) / workload.ops(),
        bytes: (all.bytes - warm_up.bytes) / workload.ops(),
    })
}

async fn per_process(workload: Workload) -> Result<Allocations, BoxError> {
    let output = tempfile::NamedTempFile::new()?;
    let mut command = valgrind::tool("dhat", output.path());
    command.arg(std::env::current_exe()?);
    let server = Server::start().await?;
    workload.run_in(command, &Lockstep::bind(&server)?)?;
    let Profile { call_sites } = serde_json::from_slice(&std::fs::read(output.path())?)?;
    Ok(Allocations {
        count: call_sites.iter().map(|site| site.count).sum(),
        bytes: call_sites.iter().map(|site| site.bytes).sum(),
    })
}
