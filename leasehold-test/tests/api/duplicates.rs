//! A request that the memory store executes twice takes effect once.

use std::time::Duration;

use leasehold::Client;
use leasehold::testing::{self, Call, PermitCall};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_duplicate_acquire_is_idempotent() {
    let client = Client::memory();
    let guard = client.mutex("x").lock().await.unwrap();
    let duplicate = Call::Acquire {
        name: "x".to_owned(),
        hold: guard.hold_id().clone(),
        count: 1,
        ttl: 30 * SECOND,
    };
    testing::call(&client, &duplicate).await.unwrap();
    let count = client.mutex("x").hold_count(guard.hold_id()).await;
    assert_eq!(count.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_permit_acquire_is_idempotent() {
    let client = Client::memory();
    let semaphore = client.permit_semaphore("x");
    semaphore.set_permits(5).await.unwrap();
    let permits = semaphore.acquire_many(2).await.unwrap();
    let duplicate = PermitCall::Acquire {
        name: "x".to_owned(),
        hold: permits.hold_id().clone(),
        ttl: 30 * SECOND,
    };
    testing::call(&client, &Call::Permits(duplicate))
        .await
        .unwrap();
    assert_eq!(semaphore.available_permits().await.unwrap(), 3);
    permits.release().await.unwrap();
    assert_eq!(semaphore.available_permits().await.unwrap(), 5);
}
