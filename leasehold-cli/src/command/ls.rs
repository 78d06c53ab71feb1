//! `leasehold ls`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::io::{self, IsTerminal};
use std::time::Duration;

use leasehold::{Client, Error, Scan, Status};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::job;
use crate::cli::{Ls, SortKey};
use crate::config::StoreConfig;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::locking::grace_warning;
use crate::output::status_line::StatusLine;
use crate::output::{self, notice};
use crate::{view, warnings};

/// How long a page is retried, which is enough for most failovers.
const MAX_OUTAGE: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
const JOBS_PER_PIPELINE: usize = 500;
/// The approximate size of each write to stdout.
const WRITE_SIZE: usize = 64 * 1024;

/// The formatted locks by name. They need less memory than their statuses.
type Rows = BTreeMap<String, Row>;

struct Row {
    text: Box<str>,
    /// The age of the oldest hold, if it is known.
    age: Option<Duration>,
}

pub(super) async fn ls(
    store: &StoreConfig,
    client: &Client,
    args: &Ls,
) -> Result<Exit, CommandError> {
    let format = if args.json { json_row } else { view::text };
    let progress = watch::Sender::new("scanning".to_owned());
    let rows = tokio::select! {
        rows = collect(client.scan(&args.pattern), format, &progress) => rows?,
        never = show_progress(&progress) => match never {},
    };
    if let Some(pause) = grace_warning::read(store, client, None).await {
        warnings::warn(&grace_warning::describe(pause));
    }
    if rows.is_empty() && !args.plain && !args.json && io::stdout().is_terminal() {
        notice::print("no locks found; --plain includes those in the plain format");
    }
    let mut rows = Vec::from_iter(rows.into_values());
    if args.sort == SortKey::Age {
        rows.sort_by_key(|row| Reverse(row.age));
    }
    print(&rows, args.json)
}

pub(super) async fn jobs(client: &Client, pattern: &str, json: bool) -> Result<Exit, CommandError> {
    let mut rows = Rows::new();
    for names in client.list_jobs(pattern).await?.chunks(JOBS_PER_PIPELINE) {
        let reads = names.iter().map(|name| {
            let job = job::handle(client, name);
            async move { (job.name().to_owned(), job::row(&job, json).await) }
        });
        for (name, row) in JoinSet::from_iter(reads).join_all().await {
            let text = row?.into();
            rows.insert(name, Row { text, age: None });
        }
    }
    print(&Vec::from_iter(rows.into_values()), json)
}

fn print(rows: &[Row], json: bool) -> Result<Exit, CommandError> {
    if json {
        print_joined(rows, "[", ",", "]\n")?;
    } else if !rows.is_empty() {
        print_joined(rows, "", "\n", "\n")?;
    }
    Ok(Exit::Success)
}

fn json_row(status: &Status) -> String {
    output::json_text(&serde_json::json!(status))
}

async fn collect(
    mut scan: Scan,
    format: fn(&Status) -> String,
    progress: &watch::Sender<String>,
) -> Result<Rows, Error> {
    let mut rows = Rows::new();
    while let Some(page) = next_page(&mut scan, progress).await? {
        for status in page {
            // Copy the row, because shrinking its buffer would fragment the heap.
            let text = format(&status).as_str().into();
            let age = status
                .holders
                .iter()
                .filter_map(|holder| holder.held_for)
                .max();
            rows.insert(status.name, Row { text, age });
        }
        let (keys, locks) = (scan.keys_scanned(), rows.len());
        progress.send_replace(format!("scanned about {keys} keys, found {locks} locks"));
    }
    Ok(rows)
}

/// Returns the next page. Retries it during an outage, unless the scan has no progress to lose.
async fn next_page(
    scan: &mut Scan,
    progress: &watch::Sender<String>,
) -> Result<Option<Vec<Status>>, Error> {
    let deadline = Instant::now() + MAX_OUTAGE;
    loop {
        let error = match scan.next_page().await {
            Err(error) if error.is_retryable() && scan.keys_scanned() > 0 => error,
            result => return result,
        };
        if Instant::now() >= deadline || !scan.can_resume() {
            return Err(error);
        }
        progress.send_replace(output::escaped(&format!("retrying: {error}")));
        sleep(RETRY_INTERVAL).await;
    }
}

/// Shows `progress` until dropped, if stderr is a terminal.
async fn show_progress(progress: &watch::Sender<String>) -> Infallible {
    if !io::stderr().is_terminal() {
        return pending().await;
    }
    sleep(PROGRESS_INTERVAL).await;
    let line = StatusLine;
    loop {
        line.show(&progress.borrow());
        sleep(PROGRESS_INTERVAL).await;
    }
}

fn print_joined(rows: &[Row], start: &str, separator: &str, end: &str) -> io::Result<()> {
    let mut buffer = start.to_owned();
    for (index, row) in rows.iter().enumerate() {
        if index > 0 {
            buffer += separator;
        }
        buffer += &row.text;
        if buffer.len() >= WRITE_SIZE {
            output::print(buffer.as_bytes())?;
            buffer.clear();
        }
    }
    buffer += end;
    output::print(buffer.as_bytes())
}
