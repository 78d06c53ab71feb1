//! The cost of a large reply where the client expects a number.
//!
//! A ratio can exceed 10 because glibc reuses the memory of a smaller reply, but maps new pages for
//! each larger one. With `MALLOC_MMAP_THRESHOLD_=131072`, it maps them for both.

use leasehold::{Client, Error};

use super::{FACTOR, MAX_RATIO, client_cpu_time};
use crate::figures::{column, figure, median_cell, spread_cell};
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};
use crate::targets::proxy::{Answer, Proxy};

type Encode = fn(u32) -> String;

/// Each reply with its larger size, which is at or just below the decoder's limit.
const REPLIES: [(&str, u32, Encode); 2] = [
    ("String", 60_000_000, |bytes| {
        format!("${bytes}\r\n{}\r\n", "x".repeat(bytes as usize))
    }),
    ("Array of nulls", 4_000_000, |items| {
        format!("*{items}\r\n{}", "$-1\r\n".repeat(items as usize))
    }),
];

/// The result of one call.
struct Cost {
    cpu_ms: f64,
    message_bytes: f64,
}

pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let caption = format!(
        "A proxy answers `is_locked` with a large reply, and the call fails. The CPU time includes \
         the proxy's. The ratio compares it with that for a reply {FACTOR} times smaller."
    );
    let columns = [
        "Bytes or items",
        "CPU time (ms)",
        "Ratio (min–max)",
        "Error message (bytes)",
    ];
    report.table("Large replies", &caption, "Reply", &columns);
    for (label, size, encode) in REPLIES {
        let mut rounds = vec![];
        for _ in 0..run.rounds {
            let small = cost(run, encode(size / FACTOR)).await?;
            rounds.push((small, cost(run, encode(size)).await?));
        }
        let ratios = column(&rounds, |(small, large)| large.cpu_ms / small.cpu_ms);
        let cells = [
            figure(size.into()),
            median_cell(rounds.iter().map(|(_, large)| large.cpu_ms)),
            spread_cell(&ratios),
            median_cell(rounds.iter().map(|(_, large)| large.message_bytes)),
        ];
        report.row(label, &cells);
        let metric = format!("{label} as a reply: CPU for {FACTOR} × the size");
        report.target(&metric, Target::AtMost(MAX_RATIO), &ratios);
    }
    Ok(())
}

async fn cost(run: &Run, reply: String) -> Result<Cost, BoxError> {
    let name = run.unique_name();
    let answer = Answer {
        name: name.clone(),
        reply: reply.into_bytes().into(),
    };
    let proxy = Proxy::answering(&run.server, answer)?;
    let client = Client::connect(proxy.url()).await?;
    // This waits for the replies to the client's first requests.
    client.mutex(&run.unique_name()).is_locked().await?;
    let before = client_cpu_time().await;
    let message = match client.mutex(&name).is_locked().await {
        Err(error @ Error::Protocol(_)) => error.to_string(),
        other => return Err(format!("a large reply gave {other:?}").into()),
    };
    let cpu_ms = (client_cpu_time().await - before) / 1e3;
    client.close().await;
    Ok(Cost {
        cpu_ms,
        message_bytes: message.len() as f64,
    })
}
