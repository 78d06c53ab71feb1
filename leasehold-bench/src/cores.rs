//! Runs a server and its clients on one core each, as if they had separate machines.

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use tokio::runtime::Builder;
use tokio::task::block_in_place;

use crate::run::BoxError;
use crate::server::Server;

const THIS_THREAD: Pid = Pid::from_raw(0);

/// Starts a server on the first core, and runs `clients` on the last, with one worker thread.
/// The processes that `clients` starts also run on the last core.
pub(crate) async fn separate<T>(
    clients: impl AsyncFnOnce(&Server) -> Result<T, BoxError>,
) -> Result<T, BoxError> {
    let allowed = sched_getaffinity(THIS_THREAD)?;
    let mut cores = (0..CpuSet::count()).filter(|core| allowed.is_set(*core) == Ok(true));
    let (Some(first), Some(last)) = (cores.next(), cores.next_back()) else {
        return Err("the benchmark needs two cores".into());
    };
    // A new process or thread inherits the affinity of the thread that starts it.
    pin_to(first)?;
    let server = Server::start().await?;
    pin_to(last)?;
    let result = block_in_place(|| {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        runtime.block_on(clients(&server))
    });
    sched_setaffinity(THIS_THREAD, &allowed)?;
    result
}

fn pin_to(core: usize) -> nix::Result<()> {
    let mut only = CpuSet::new();
    only.set(core)?;
    sched_setaffinity(THIS_THREAD, &only)
}
