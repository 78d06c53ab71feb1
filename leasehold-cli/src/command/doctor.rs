//! `leasehold doctor`.

use leasehold::{Error, Examined, Finding, Severity, StoreUrl};
use serde_json::{Value, json};

use super::client::{builder, connect};
use crate::config::Place;
use crate::error::Failure;
use crate::exit::Exit;
use crate::output::{complain, escaped, say};

pub(super) async fn doctor(place: &Place, as_json: bool) -> Result<Exit, Failure> {
    check_red_lock(&place.parsed)?;
    let mut examined = vec![];
    for url in &place.urls {
        examined.extend(builder(place, "")?.examine(url).await?);
    }
    if place.urls.is_empty() {
        let client = connect(place, "").await?;
        let found = client.examine().await;
        client.close().await;
        examined = found?;
    }
    for finding in examined.iter_mut().flat_map(|server| &mut server.findings) {
        for text in finding.cure.iter_mut().chain([&mut finding.seen]) {
            *text = place.sources.translate(text);
        }
    }
    if as_json {
        let servers: Value = examined.iter().map(server).collect();
        say(&servers.to_string())?;
    } else {
        for server in &examined {
            say(&rows(server))?;
        }
    }
    Ok(match examined.iter().filter_map(Examined::worst).max() {
        Some(worst) if worst >= Severity::Error => Exit::Setup,
        Some(worst) if worst >= Severity::Warning => Exit::Warned,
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
            complain(&format!(
                "warning: {pair} are databases of one server and fail together"
            ));
        }
    }
    if urls.len() == 2 {
        complain("warning: a RedLock on two servers needs both; use three to tolerate a failure");
    }
    Ok(())
}

/// Formats a report as a heading followed by the observation, impact and fix of each finding.
fn rows(server: &Examined) -> String {
    let head = format!("{}: {}", escaped(&server.name), escaped(&server.what));
    if server.findings.is_empty() {
        return format!("{head}: no problems found");
    }
    let row = |found: &Finding| {
        let Finding {
            severity,
            topic,
            seen,
            why,
            ..
        } = found;
        let cure = found.cure.as_ref();
        let cure = cure.map_or_else(String::new, |cure| format!("\n    fix: {}", escaped(cure)));
        let (seen, why) = (escaped(seen), escaped(why));
        format!("\n  {severity}: {topic}: {seen}\n    impact: {why}{cure}")
    };
    head + &server.findings.iter().map(row).collect::<String>()
}

fn server(server: &Examined) -> Value {
    let finding = |found: &Finding| {
        json!({
            "severity": found.severity.as_str(),
            "topic": found.topic.as_str(),
            "seen": found.seen,
            "why": found.why,
            "cure": found.cure,
        })
    };
    json!({
        "name": server.name,
        "what": server.what,
        "worst": server.worst().map(Severity::as_str),
        "findings": server.findings.iter().map(finding).collect::<Value>(),
    })
}
