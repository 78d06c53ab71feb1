//! Random programs that enter and leave one lock, with another lease each time.

use std::time::Duration;

use leasehold::{Client, LeaseState, Memory};
use leasehold_test::Random;
use tokio::time::sleep;

const TTL: Duration = Duration::from_secs(30);

#[tokio::test(start_paused = true)]
async fn inner_entries_never_delay_the_renewal_of_a_lock() {
    let mut random = Random::seeded("reentry programs");
    for _ in 0..20 {
        let client = Client::builder().ttl(TTL).memory(&Memory::new());
        let mutex = client.mutex("x").owner(&client.owner());
        let outer = mutex.lock().await.unwrap();
        let longest = *random.one_of(&[TTL / 10, TTL, TTL * 2]);
        let mut inner = vec![];
        for _ in 0..30 {
            let lease = Duration::from_secs(1) + random.up_to(longest);
            match random.between(0, 4) {
                0 => inner.push(mutex.clone().ttl(lease).lock().await.unwrap()),
                1 => inner.push(mutex.clone().fixed_lease(lease).lock().await.unwrap()),
                2 => drop(inner.pop()),
                _ => {
                    if let Some(guard) = inner.pop() {
                        guard.release().await.unwrap();
                    }
                }
            }
            sleep(random.up_to(TTL / 4)).await;
            assert_eq!(outer.state(), LeaseState::Held);
            // A renewal is due when two thirds of the TTL remain.
            let stored = mutex.remaining().await.unwrap().unwrap();
            let remaining = outer.lease().remaining().min(stored);
            assert!(remaining > TTL / 5 * 3, "{remaining:?}");
        }
    }
}
