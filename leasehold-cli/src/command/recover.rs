//! `leasehold recover`.

use leasehold::{Client, Error};
use tokio::task::JoinSet;

use crate::config::{StoreConfig, WaitLimit};
use crate::connect::connect_all;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::print_line;
use crate::signals::Signals;

pub(super) async fn recover(store: &StoreConfig, once: bool) -> Result<Exit, CommandError> {
    if store.recovery_dir.is_none() || store.is_local() {
        let message = "`recover` requires a server URL, and --recovery-dir or \
                       LEASEHOLD_RECOVERY_DIR";
        return Err(Error::config(message).into());
    }
    let mut signals = Signals::listen()?;
    signals.wait_through_reloads();
    // The clients recover in the background.
    let (clients, _) = connect_all(store, "recover", WaitLimit::NoWait).await?;
    if !once {
        signals.interrupted().await;
    }
    let passes: JoinSet<_> = clients.into_iter().map(last_pass).collect();
    let counts = tokio::select! {
        counts = passes.join_all() => counts,
        number = signals.interrupted() => return Ok(Exit::Signal(number)),
    };
    let count = counts.into_iter().sum::<Result<u64, _>>()?;
    let noun = if count == 1 { "lock" } else { "locks" };
    print_line(&format!("recovered {count} {noun}"))?;
    Ok(Exit::Success)
}

async fn last_pass(client: Client) -> Result<u64, Error> {
    let count = client.recover().await;
    client.close().await;
    count
}
