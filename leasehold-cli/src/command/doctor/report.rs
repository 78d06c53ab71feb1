//! Formats the findings of `doctor` as text.

use leasehold::{Examined, Finding, Severity, Topic};

use crate::output::escaped;

/// A finding, and the names of all servers that have it.
struct Shared<'a> {
    finding: &'a Finding,
    servers: Vec<&'a str>,
}

/// Returns a heading for each server, each finding under its first server, and a summary.
pub(super) fn lines(reports: &[Examined]) -> Vec<String> {
    let mut lines = vec![];
    let mut printed: Vec<Shared<'_>> = vec![];
    for server in reports {
        let is_new = |finding: &&Finding| printed.iter().all(|it| it.finding != *finding);
        let new = server.findings.iter().filter(is_new);
        let new = Vec::from_iter(new.map(|finding| Shared::new(finding, reports)));
        lines.push(heading(server, new.len()));
        lines.extend(new.iter().flat_map(Shared::details));
        printed.extend(new);
    }
    if !printed.is_empty() {
        lines.extend(summary(printed));
    }
    lines
}

fn heading(server: &Examined, new_findings: usize) -> String {
    let heading = format!("{}: {}", escaped(&server.name), escaped(&server.what));
    match server.findings.len() - new_findings {
        0 if new_findings == 0 => format!("{heading}: no problems found"),
        0 => heading,
        1 => format!("{heading}: also has 1 finding listed above"),
        count => format!("{heading}: also has {count} findings listed above"),
    }
}

/// Returns one line for each problem, most severe first.
fn summary(mut findings: Vec<Shared<'_>>) -> Vec<String> {
    findings.retain(|shared| is_problem(shared.finding));
    findings.sort_by_key(|shared| std::cmp::Reverse(shared.finding.severity));
    let heading = match findings.first() {
        Some(worst) if worst.finding.severity >= Severity::Warning => "summary:",
        _ => "summary: no errors or warnings",
    };
    let mut lines = vec![heading.to_owned()];
    for shared in findings {
        lines.push(format!("{} [{}]", shared.title(), shared.names()));
    }
    lines
}

/// Returns `true` for an error, a warning, a skipped check, or an unsuitable setting of the client.
fn is_problem(finding: &Finding) -> bool {
    finding.severity >= Severity::Warning
        || matches!(finding.topic, Topic::Unseen | Topic::Reach)
        || is_unsuitable_setting(finding)
}

/// Returns `true` if the client's TTL or failover grace does not suit the deployment.
///
/// Such a finding is a note, so that it changes no exit code. The summary omits other advice,
/// because that can remain after the user has followed it.
///
/// No public field tells these notes from the others. The CLI's tests in `doctor.rs` and
/// `protection.rs` fail if the library rewords one.
fn is_unsuitable_setting(finding: &Finding) -> bool {
    let starts = [
        "the default TTL",
        "a client has used a failover grace",
        "down-after-milliseconds",
        "cluster-node-timeout",
    ];
    finding.cure.is_some() && starts.iter().any(|start| finding.seen.starts_with(start))
}

impl<'a> Shared<'a> {
    fn new(finding: &'a Finding, reports: &'a [Examined]) -> Self {
        let affected = reports.iter().filter(|it| it.findings.contains(finding));
        let servers = affected.map(|server| server.name.as_str()).collect();
        Self { finding, servers }
    }

    fn title(&self) -> String {
        let Finding {
            severity,
            topic,
            seen,
            ..
        } = self.finding;
        format!("  {severity}: {topic}: {}", escaped(seen))
    }

    fn names(&self) -> String {
        escaped(&self.servers.join(", "))
    }

    fn details(&self) -> Vec<String> {
        let mut lines = vec![self.title()];
        if self.servers.len() > 1 {
            lines.push(format!("    servers: {}", self.names()));
        }
        lines.push(format!("    impact: {}", escaped(&self.finding.why)));
        if let Some(fix) = &self.finding.cure {
            lines.push(format!("    fix: {}", escaped(fix)));
        }
        lines
    }
}
