//! `leasehold leader`.

use std::convert::Infallible;
use std::io;
use std::time::{Duration, SystemTime};

use leasehold::{Client, Election, Leader};
use serde_json::json;
use tokio::time::sleep;

use super::job::unix_millis;
use crate::cli;
use crate::config::StoreConfig;
use crate::connect::client::{connect, dry_run_client};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::grace_warning;
use crate::locking::hints::{self, Expected};
use crate::output::{escaped, json_text, print_line, print_stderr};

/// How often `--watch` checks that the store is available.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn leader(store: &StoreConfig, args: cli::Leader) -> Result<Exit, CommandError> {
    // Validate the name before any request is sent.
    let dry_run = dry_run_client(store, "");
    let valid = dry_run.election(&args.name).leader().await;
    dry_run.close().await;
    valid?;

    let client = connect(store, "").await?;
    let watchers = grace_warning::watch(store).await;
    let election = client.election(&args.name);
    let exit = if args.watch {
        tokio::select! {
            exit = watch(&election, &args) => exit,
            never = report_outages(&election, store) => match never {},
        }
    } else {
        show(&client, &election, &args).await
    };
    let exit = hints::add_hints(&client, &[args.name], Expected::Mutex, exit).await;
    for client in watchers.into_iter().chain([client]) {
        client.close().await;
    }
    exit
}

async fn show(
    client: &Client,
    election: &Election,
    args: &cli::Leader,
) -> Result<Exit, CommandError> {
    let leader = election.leader().await?;
    print(leader.as_ref(), args)?;
    if let Some(leader) = &leader
        && let Ok(Some(status)) = client.mutex(&args.name).status().await
        && let Some(holder) = status
            .holders
            .iter()
            .find(|holder| holder.hold == leader.hold)
        && holder.stopped_renewing == Some(true)
    {
        print_stderr("warning: the leader has stopped renewing its lock, so it may be dead");
    }
    Ok(leader.map_or(Exit::Free, |_| Exit::Success))
}

/// Prints the leader and then each change. Returns only after an error.
async fn watch(election: &Election, args: &cli::Leader) -> Result<Exit, CommandError> {
    let mut observer = election.observe();
    loop {
        print(observer.next().await?.as_ref(), args)?;
    }
}

/// Reports when an outage starts and ends. The observer itself retries silently.
async fn report_outages(election: &Election, store: &StoreConfig) -> Infallible {
    let mut was_available = true;
    loop {
        sleep(PROBE_INTERVAL).await;
        let result = election.leader().await;
        match &result {
            Err(error) if was_available => print_stderr(&format!(
                "warning: {}; the last leader shown may be out of date",
                store.sources.describe(error)
            )),
            Ok(_) if !was_available => print_stderr("the store is available again"),
            _ => {}
        }
        was_available = result.is_ok();
    }
}

fn print(leader: Option<&Leader>, args: &cli::Leader) -> io::Result<()> {
    #[expect(clippy::disallowed_methods, reason = "no lock depends on this time")]
    let now = SystemTime::now();
    if args.json {
        let mut object = json!({ "name": args.name, "leader": leader });
        if args.timestamps {
            object["time_ms"] = unix_millis(now).into();
        }
        return print_line(&json_text(&object));
    }
    let name = escaped(&args.name);
    let mut line = match leader {
        Some(leader) => format!("{name}: leader {:?}, term {}", leader.value, leader.term),
        None => format!("{name}: no leader"),
    };
    if args.timestamps {
        line = format!("{} {line}", humantime::format_rfc3339_millis(now));
    }
    print_line(&line)
}
