//! Exports the metrics of a service to Prometheus, until it is interrupted.
//!
//! ```sh
//! cargo run -p leasehold --features metrics-0_25 --example prometheus -- 127.0.0.1:9000
//! curl http://127.0.0.1:9000/metrics
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
//!
//! Your program needs these dependencies. The exporter's default features would add a
//! crypto provider to rustls, which can conflict with yours.
//!
//! ```toml
//! leasehold = { version = "0.1", features = ["metrics-0_25"] }
//! metrics-exporter-prometheus = { version = "0.19", default-features = false, features = ["http-listener"] }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread", "time"] }
//! ```
#![allow(clippy::print_stdout, reason = "an example")]

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use leasehold::Client;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};

/// In seconds. Without buckets, the exporter turns each histogram into a summary.
const BUCKETS: [f64; 11] = [
    0.001, 0.005, 0.025, 0.1, 0.5, 1.0, 5.0, 10.0, 20.0, 60.0, 300.0,
];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1);
    let address: SocketAddr = address.as_deref().unwrap_or("127.0.0.1:9000").parse()?;
    PrometheusBuilder::new()
        .with_http_listener(address)
        .set_buckets_for_metric(Matcher::Prefix("leasehold_".to_owned()), &BUCKETS)?
        .install()?;

    // A client registers its metrics when it is created, so the exporter must come first.
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    for order in 1_u64.. {
        // All orders share one label. A label for each lock would create too many series.
        let mutex = client
            .mutex(&format!("lock:orders:{order}"))
            .metric_label("orders");
        mutex
            .with(async |_| tokio::time::sleep(Duration::from_millis(200)).await)
            .await?;
        if order == 1 {
            println!("serving http://{address}/metrics");
        }
    }
    Ok(())
}
