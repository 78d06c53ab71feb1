//! The round trips of a multi-lock whose members each need a request.

use std::time::Duration;

use leasehold::{Client, MultiLock, Wire};
use tokio::time::Instant;

use crate::figures::spread_cell;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};
use crate::targets::proxy::Proxy;

const DELAY: Duration = Duration::from_millis(10);
const MEMBERS: usize = 500;

pub(super) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let proxy = Proxy::start(&run.server, DELAY)?;
    let round_trip = proxy.round_trip().await?;
    let mut trips = vec![];
    for _ in 0..run.rounds {
        let client = Client::connect(proxy.url()).await?;
        let member = |_| client.mutex(&run.unique_name()).wire(Wire::Plain);
        let locks = MultiLock::of((0..MEMBERS).map(member));
        let start = Instant::now();
        let guard = locks.lock().await?;
        trips.push(start.elapsed().as_secs_f64() * 1e3 / round_trip);
        guard.release().await?;
        client.close().await;
    }
    let caption = format!(
        "A new client acquires {MEMBERS} free mutexes in the plain format, which need one request \
         each, as in a cluster. A proxy adds {DELAY:?} to each round trip."
    );
    let columns = ["Time in round trips (min–max)"];
    report.table("Large multi-lock", &caption, "Lock", &columns);
    report.row("`MultiLock`", &[spread_cell(&trips)]);
    let metric = format!("Multi-lock of {MEMBERS} members: time in round trips");
    report.target(&metric, Target::AtMost(10.0), &trips);
    Ok(())
}
