//! A client keeps no state for locks that it no longer uses. The test runs in its own process so
//! that it can measure the resident set size.

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Mutex, OptionalExtension};
use leasehold_test::{Server, TaskSet, eventually, isolated_async};
use tokio::time::timeout;

use crate::support::connect;

/// The number of lock names per round.
const NAMES_PER_ROUND: usize = 2_400;
const ROUNDS: usize = 4;
/// The length of a name: enough that leaking a few thousand is measurable.
const NAME_LENGTH: usize = 2_000;
const SHORT_WAIT: Duration = Duration::from_millis(5);

/// Returns the resident set size of this process, in kB.
fn resident_kb() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let digits = line.unwrap().trim().trim_end_matches(" kB");
    digits.parse().unwrap()
}

/// Uses a lock once. By `scenario`, the acquire succeeds, times out or is canceled.
async fn use_once(mutex: Mutex, scenario: usize) {
    match scenario {
        0 => mutex.lock().await.unwrap().release().await.unwrap(),
        1 => assert!(!matches!(
            mutex.try_lock_for(SHORT_WAIT).await.optional(),
            Ok(Some(_))
        )),
        _ => assert!(timeout(SHORT_WAIT, mutex.lock()).await.is_err()),
    }
}

/// Report: <https://github.com/redisson/redisson/issues/6328>
/// Redisson: `RedissonLockHeavyTest` (`lockUnlockRLock`, `tryLockUnlockRLock`).
#[tokio::test]
async fn memory_does_not_grow_with_the_number_of_lock_names() {
    isolated_async(measure_growth()).await;
}

async fn measure_growth() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let mut sizes = Vec::new();
    for round in 0..ROUNDS {
        let numbers = round * NAMES_PER_ROUND..(round + 1) * NAMES_PER_ROUND;
        let (first, last) = (numbers.start, numbers.end - 1);
        let hold = format!(
            "for number = {first}, {last} do
                 local name = string.rep('x', {NAME_LENGTH}) .. number
                 if number % 3 > 0 then
                     redis.call('hset', name, '00000000-0000-0000-0000-000000000000:1', 1)
                 end
             end"
        );
        server.query::<()>(&["EVAL", &hold, "0"]).await;
        let mut uses = TaskSet::default();
        for number in numbers {
            let mutex = client.mutex(&format!("{}{number}", "x".repeat(NAME_LENGTH)));
            uses.spawn(use_once(mutex, number % 3));
            if uses.len() > 64 {
                uses.join_next().await.unwrap().unwrap();
            }
        }
        while uses.join_next().await.transpose().unwrap().is_some() {}
        eventually("the client has no pending work", async || {
            stats(&client).left() == 0
        })
        .await;
        sizes.push(resident_kb());
    }
    // A map that retained the names would grow by several MB per round.
    assert!(sizes[ROUNDS - 1] < sizes[0] + 3_000, "{sizes:?} kB");
}
