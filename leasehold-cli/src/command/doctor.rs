//! `leasehold doctor`.

use leasehold::{Error, Examined, Finding, Severity, StoreUrl};
use serde_json::{Value, json};

use super::client::{builder, connect};
use crate::config::StoreConfig;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::{escaped, print_line, print_stderr};

pub(super) async fn doctor(store: &StoreConfig, as_json: bool) -> Result<Exit, CommandError> {
    check_red_lock(&store.parsed)?;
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
        for text in finding.cure.iter_mut().chain([&mut finding.seen]) {
            *text = store.sources.translate(text);
        }
    }
    if as_json {
        let servers: Value = reports.iter().map(report_json).collect();
        print_line(&servers.to_string())?;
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

/// Checks whether several URLs make a RedLock that tolerates the failure of a server.
fn check_red_lock(urls: &[StoreUrl]) -> Result<(), Error> {
    for (second, url) in urls.iter().enumerate() {
        let earlier = urls[..second].iter().enumerate();
        for (first, other) in earlier.filter(|(_, other)| other.shares_server_with(url)) {
            let pair = format!("URLs {} and {}", first + 1, second + 1);
            if url.database() == other.database() {
                let message = format!("{pair} are the same server; list each server once");
                return Err(Error::Config(message));
            }
            print_stderr(&format!(
                "warning: {pair} are databases of one server and fail together"
            ));
        }
    }
    if urls.len() == 2 {
        print_stderr(
            "warning: a RedLock on two servers needs both; use three to tolerate a failure",
        );
    }
    Ok(())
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

fn report_json(server: &Examined) -> Value {
    let finding_json = |finding: &Finding| {
        json!({
            "severity": finding.severity.as_str(),
            "topic": finding.topic.as_str(),
            "seen": finding.seen,
            "why": finding.why,
            "cure": finding.cure,
        })
    };
    json!({
        "name": server.name,
        "what": server.what,
        "worst": server.worst().map(Severity::as_str),
        "findings": server.findings.iter().map(finding_json).collect::<Value>(),
    })
}
