//! The round trips of a read-modify-write under a lock.

use std::time::Duration;

use leasehold::Client;
use redis::AsyncCommands;
use tokio::time::Instant;

use super::proxy::Proxy;
use crate::figures::spread_cell;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

const DELAY: Duration = Duration::from_millis(20);

/// Compares a `ValueMutex` with `GET` and `SET` under a `Mutex`.
pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let proxy = Proxy::start(&run.server, DELAY)?;
    let round_trip = proxy.round_trip().await?;
    let client = Client::connect(proxy.url()).await?;
    let mut data = redis::Client::open(proxy.url())?
        .get_multiplexed_async_connection()
        .await?;
    let (name, key) = (run.unique_name(), run.unique_name());
    let append = |old: Option<&Vec<u8>>| [old.map_or(&[][..], Vec::as_slice), b"x"].concat();
    let sample = async |is_guarded: &mut bool| {
        let start = Instant::now();
        if *is_guarded {
            let guard = client
                .value_mutex(&name)
                .value_ttl(Duration::from_secs(60))
                .lock()
                .await?;
            let new = append(guard.value());
            guard.commit(new).await?;
        } else {
            let guard = client.mutex(&name).lock().await?;
            let old: Option<Vec<u8>> = data.get(&key).await?;
            let () = data.set_ex(&key, append(old.as_ref()), 60).await?;
            guard.release().await?;
        }
        Ok(start.elapsed().as_secs_f64() * 1e3 / round_trip)
    };
    let trips = run.interleave(&mut [true, false], sample).await?;
    client.close().await;

    let caption = format!("One task updates a value. A proxy adds {DELAY:?} to each round trip.");
    report.table(
        "Read-modify-write",
        &caption,
        "Lock",
        &["Time in round trips (min–max)"],
    );
    report.row("`ValueMutex`", &[spread_cell(&trips[0])]);
    report.row("`Mutex`, `GET` and `SET`", &[spread_cell(&trips[1])]);
    report.target(
        "Read-modify-write: time in round trips",
        Target::AtMost(2.2),
        &trips[0],
    );
    Ok(())
}
