//! The async runtime of a subcommand.

use std::time::Duration;

use crate::exit::Exit;
use crate::output;
use crate::signals::is_init;
use crate::supervise::reap_orphans;

/// How long the exit waits for the runtime to drop its tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) fn block_on(command: impl Future<Output = Exit>) -> Exit {
    // Connections must stay served while the main thread is blocked on a slow terminal.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    match runtime {
        Ok(runtime) => {
            if is_init() {
                runtime.spawn(reap_orphans());
            }
            let exit = runtime.block_on(command);
            // Each command has already waited for its releases for as long as it should.
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            exit
        }
        Err(error) => {
            output::print_stderr(&format!("cannot start the async runtime: {error}"));
            Exit::Internal
        }
    }
}
