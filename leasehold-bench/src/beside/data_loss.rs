//! Whether a second client gets a held lock after the server has lost its data.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::driver::Driver;
use super::library::{LIBRARIES, Library};
use crate::report::Report;
use crate::run::BoxError;
use crate::server::{Server, free_port};

/// How long the holder keeps its lock before the loss, and again before its release.
const HOLD: Duration = Duration::from_secs(2);
/// How long the rival tries. This is longer than a renewal period, and shorter than the TTL.
const WAIT: Duration = Duration::from_secs(12);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
enum Loss {
    Flush,
    Restart,
}

/// `folder` contains the non-Rust drivers.
pub(super) async fn measure(report: &mut Report, folder: &Path) -> Result<(), BoxError> {
    let caption = format!(
        "The server is flushed, or restarts empty, while a process holds a lock. A rival then tries \
         to acquire it for {WAIT:?}.\nIf it succeeds, the lock has two holders. The first holder \
         releases the lock afterwards."
    );
    let columns = ["Flush: holders", "Release", "Restart: holders", "Release"];
    let mut rows = vec![];
    for library in LIBRARIES.iter().filter(|library| library.is_built()) {
        let flush = lose_data(library, folder, Loss::Flush).await?;
        let restart = lose_data(library, folder, Loss::Restart).await?;
        rows.push((library.title(), [flush, restart].concat()));
    }
    report.table("A loss of data", &caption, "Library", &columns);
    for (library, cells) in rows {
        report.row(&library, &cells);
    }
    Ok(())
}

/// Returns the cells for the number of holders, and for the result of the first one's release.
async fn lose_data(library: &Library, folder: &Path, loss: Loss) -> Result<[String; 2], BoxError> {
    // This scenario destroys its server's data, so it never uses that of `--url`.
    let port = free_port()?;
    let server = Server::start_empty(port).await?;
    let mut holder = Driver::start(library, folder, server.url()).await?;
    let mut rival = Driver::start(library, folder, server.url()).await?;
    holder.ask(request("lock")).await?;
    sleep(HOLD).await;
    let _server = match loss {
        Loss::Flush => {
            server.execute(&["FLUSHALL"]).await?;
            server
        }
        Loss::Restart => {
            drop(server);
            Server::start_empty(port).await?
        }
    };

    let mut acquire = pin!(acquire(&mut rival));
    let early = timeout(WAIT, &mut acquire).await.ok().transpose()?;
    // Without this delay, a release could fail only because its client has yet to reconnect.
    sleep(HOLD).await;
    let release = holder.ask(request("unlock")).await;
    if let Err(error) = &release {
        eprintln!("{loss:?}, release: {error}");
    }
    if early.is_none() {
        // A rival that cannot get a free lock either would prove nothing.
        let late = timeout(HOLD, acquire).await;
        late.map_err(|_| format!("{} did not acquire a released lock", library.name))??;
    }
    let holders = if early.is_some() { "2" } else { "1" };
    let release = if release.is_ok() { "ok" } else { "error" };
    Ok([holders, release].map(str::to_owned))
}

/// Retries after an error, because some libraries fail their first request after a restart.
async fn acquire(driver: &mut Driver) -> Result<(), BoxError> {
    loop {
        driver.send(request("lock"))?;
        let answer = driver.answer(WAIT).await;
        if answer.is_ok_and(|answer| answer.value != false) {
            return Ok(());
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn request(verb: &str) -> Value {
    json!({ "do": verb, "name": "leasehold-bench:data-loss" })
}
