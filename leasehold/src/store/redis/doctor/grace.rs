//! Says which faults the failover grace covers, and adapts the findings about those faults.

use std::time::Duration;

use crate::model::grace::SLACK;
use crate::model::{Examined, Finding, Severity, Topic};

/// Describes a grace that works, and that lasts for the `remaining` time.
pub(super) fn coverage(
    has_sentinels: bool,
    has_replicas: bool,
    remaining: Option<Duration>,
) -> Finding {
    let seen = match remaining {
        Some(remaining) => {
            format!("`failover_grace` is set, and the current grace ends in {remaining:.1?}")
        }
        None => "`failover_grace` is set, and no master is in its grace".to_owned(),
    };
    let failover = if has_sentinels {
        "and a failover if every client lists all sentinels, and those keep their configuration \
         files"
            .to_owned()
    } else if has_replicas {
        "and a failover in a shard of three nodes if every client also has `replicas`, no replica \
         returns to a replaced master, and no slot migrates"
            .to_owned()
    } else {
        format!(
            "but through a failover only if the old master stops within {SLACK:?} and does not \
             return as a master, and in a cluster only while no slot migrates"
        )
    };
    let why = format!(
        "among clients with this setting, locks stay exclusive through a restart and a flush, \
         {failover}; no lock is granted during the grace that follows each"
    );
    Finding::new(Severity::Note, Topic::Failover, seen, why)
}

/// Turns the risks that the client's grace covers into notes, or else offers it as their fix.
pub(super) fn adapt_findings(
    reports: &mut [Examined],
    is_set: bool,
    has_sentinels: bool,
    has_replicas: bool,
) {
    for report in reports {
        let mut findings = std::mem::take(&mut report.findings);
        for finding in &mut findings {
            let is_coverable = finding.topic == Topic::Persistence
                || (finding.topic == Topic::Failover && has_sentinels);
            if is_coverable && is_set {
                finding.severity = Severity::Note;
                finding.why = "holders can lose their locks, but `failover_grace` keeps a second \
                               client from acquiring them too early"
                    .to_owned();
            } else if is_coverable && let Some(fix) = &mut finding.cure {
                fix.push_str("; or set `failover_grace` in every client");
            } else if finding.topic == Topic::Failover
                && !(is_set && has_replicas)
                && let Some(fix) = &mut finding.cure
            {
                fix.push_str(
                    "; or, if the service supports `failover_grace`, give each master exactly two \
                     replicas, and give every client that setting and `replicas` of 1",
                );
            }
        }
        report.extend(findings);
    }
}
