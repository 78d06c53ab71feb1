//! `leasehold doctor`.

use leasehold::{Examined, Finding, Severity};
use serde_json::json;

use super::red_lock;
use crate::config::StoreConfig;
use crate::connect::client::{builder, connect};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::{escaped, json_text, print_line};

pub(super) async fn doctor(store: &StoreConfig, as_json: bool) -> Result<Exit, CommandError> {
    if store.urls.len() > 1 {
        red_lock::check_servers(store).await?;
    }
    let mut reports = vec![];
    for url in &store.urls {
        reports.extend(builder(store, "")?.examine(url).await?);
    }
    if store.urls.is_empty() {
        let client = connect(store, "").await?;
        let result = client.examine().await;
        client.close().await;
        reports = result?;
    }
    for finding in reports.iter_mut().flat_map(|server| &mut server.findings) {
        for text in finding
            .cure
            .iter_mut()
            .chain([&mut finding.seen, &mut finding.why])
        {
            *text = store.sources.translate(text);
        }
    }
    if as_json {
        let servers = json!(reports);
        print_line(&json_text(&servers))?;
    } else {
        for server in &reports {
            print_line(&report_text(server))?;
        }
    }
    Ok(match reports.iter().filter_map(Examined::worst).max() {
        Some(worst) if worst >= Severity::Error => Exit::ServerConfig,
        Some(worst) if worst >= Severity::Warning => Exit::Warnings,
        _ => Exit::Success,
    })
}

/// Formats a report as a heading followed by the observation, impact and fix of each finding.
fn report_text(server: &Examined) -> String {
    let head = format!("{}: {}", escaped(&server.name), escaped(&server.what));
    if server.findings.is_empty() {
        return format!("{head}: no problems found");
    }
    let row = |finding: &Finding| {
        let Finding {
            severity,
            topic,
            seen,
            why,
            ..
        } = finding;
        let fix = finding.cure.as_ref();
        let fix = fix.map_or_else(String::new, |fix| format!("\n    fix: {}", escaped(fix)));
        let (seen, why) = (escaped(seen), escaped(why));
        format!("\n  {severity}: {topic}: {seen}\n    impact: {why}{fix}")
    };
    head + &server.findings.iter().map(row).collect::<String>()
}
