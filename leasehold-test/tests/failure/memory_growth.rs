//! Names that are done with leave nothing in a client. In a process of its own, whose memory tells.

use std::time::Duration;

use leasehold::Mutex;
use leasehold::testing::stats;
use leasehold_test::{Server, eventually, isolated_async};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::support::connect;

/// In one round.
const NAMES: usize = 2_400;
const ROUNDS: usize = 4;
/// So long that a few thousand of them cannot hide.
const LENGTH: usize = 2_000;
const MOMENT: Duration = Duration::from_millis(5);

/// The memory of this process, in KB.
fn memory() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let digits = line.unwrap().trim().trim_end_matches(" kB");
    digits.parse().unwrap()
}

/// Three ways to be done with a name: it was free, it was busy, the wait was dropped.
async fn use_once(mutex: Mutex, way: usize) {
    match way {
        0 => mutex.lock().await.unwrap().release().await.unwrap(),
        1 => assert!(!matches!(mutex.try_lock_for(MOMENT).await, Ok(Some(_)))),
        _ => assert!(timeout(MOMENT, mutex.lock()).await.is_err()),
    }
}

#[tokio::test]
async fn ps_14_names_that_are_done_with_cost_nothing() {
    isolated_async(measure_growth()).await;
}

async fn measure_growth() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let mut sizes = Vec::new();
    for round in 0..ROUNDS {
        let numbers = round * NAMES..(round + 1) * NAMES;
        let (first, last) = (numbers.start, numbers.end - 1);
        let hold = format!(
            "for number = {first}, {last} do
                 local name = string.rep('x', {LENGTH}) .. number
                 if number % 3 > 0 then
                     redis.call('hset', name, '00000000-0000-0000-0000-000000000000:1', 1)
                 end
             end"
        );
        server.query::<()>(&["EVAL", &hold, "0"]).await;
        let mut uses = JoinSet::new();
        for number in numbers {
            let mutex = client.mutex(&format!("{}{number}", "x".repeat(LENGTH)));
            uses.spawn(use_once(mutex, number % 3));
            if uses.len() > 64 {
                uses.join_next().await.unwrap().unwrap();
            }
        }
        while uses.join_next().await.transpose().unwrap().is_some() {}
        eventually("nothing is left in the client", async || {
            stats(&client).left() == 0
        })
        .await;
        sizes.push(memory());
    }
    // Each name that stays somewhere adds its length, so a place that keeps them adds many MB.
    assert!(sizes[ROUNDS - 1] < sizes[0] + 3_000, "{sizes:?} kB");
}
