//! The released metrics. See `docs/compatibility.md`.

use std::net::SocketAddr;

use leasehold_test::{Backend, Kind, isolated_async};

use super::{Capture, trigger_all_telemetry};

/// Name, type, and `label=value` pairs.
const RELEASED: [(&str, &str, &str); 22] = [
    (
        "leasehold_wait_seconds",
        "histogram",
        "store=redis outcome=held outcome=busy outcome=failed outcome=cancelled",
    ),
    ("leasehold_waiters", "gauge", "store=redis"),
    (
        "leasehold_holds",
        "gauge",
        "store=redis store=local store=memory",
    ),
    (
        "leasehold_renewal_margin_seconds",
        "histogram",
        "store=redis",
    ),
    (
        "leasehold_losses_total",
        "counter",
        "store=redis reason=expired reason=gone reason=closed",
    ),
    (
        "leasehold_wakes_total",
        "counter",
        "store=redis cause=message cause=gap cause=timer cause=look",
    ),
    (
        "leasehold_votes_total",
        "counter",
        "store=redis server=1 answer=given answer=busy \
         answer=forgetful answer=failed answer=silent",
    ),
    (
        "leasehold_reconnects_total",
        "counter",
        "connection=commands connection=announcements",
    ),
    ("leasehold_connected", "gauge", ""),
    ("leasehold_hold_seconds", "histogram", "store=redis"),
    ("leasehold_leader", "gauge", "store=redis lock=e"),
    (
        "leasehold_job_runs_total",
        "counter",
        "store=redis lock=j outcome=succeeded outcome=finished outcome=failed outcome=lost \
         outcome=abandoned",
    ),
    ("leasehold_job_runs_total", "counter", "outcome=interrupted"),
    (
        "leasehold_job_last_success_timestamp_seconds",
        "gauge",
        "store=redis lock=j",
    ),
    (
        "leasehold_job_overdue_timestamp_seconds",
        "gauge",
        "store=redis lock=j",
    ),
    (
        "leasehold_job_failure_seen_timestamp_seconds",
        "gauge",
        "store=redis lock=j",
    ),
    ("leasehold_recovered_total", "counter", "store=redis"),
    ("leasehold_restored_total", "counter", "store=redis"),
    ("leasehold_failover_grace", "gauge", ""),
    ("leasehold_longest_wait_seconds", "gauge", "store=redis"),
    ("leasehold_oldest_hold_seconds", "gauge", "store=redis"),
    (
        "leasehold_loop_failures_total",
        "counter",
        "store=redis reason=error reason=panic",
    ),
];

#[tokio::test]
async fn the_released_metrics_are_still_recorded() {
    isolated_async(async {
        let (capture, ()) = Capture::run(async |capture| {
            trigger_all_telemetry(capture).await;
            for kind in [Kind::Memory, Kind::Local] {
                Backend::start(kind).await.client().await.close().await;
            }
        })
        .await;
        for (name, kind, labels) in RELEASED {
            assert_eq!(capture.metrics.registered()[name].0, kind);
            for label in labels.split_whitespace() {
                let recorded =
                    capture
                        .metrics
                        .has_series(name, kind, label.split_once('=').unwrap());
                assert!(recorded, "no {kind} {name} with {label}");
            }
        }
        // The port differs in each run, so `RELEASED` cannot list this label.
        let servers = capture
            .metrics
            .label_values("leasehold_connected", "server");
        let is_address = |server: &String| server.parse::<SocketAddr>().is_ok();
        assert!(servers.iter().any(is_address), "{servers:?}");
    })
    .await;
}
