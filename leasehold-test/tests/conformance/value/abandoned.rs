//! The next holder learns whether the previous one finished.

use leasehold::ValueMutex;
use leasehold_test::{Backend, Kind, spawn};

async fn assert_abandoned_until_released(mutex: &ValueMutex) {
    assert!(mutex.lock().await.unwrap().was_abandoned());
    // Dropping that guard did not reset the report.
    let guard = mutex.lock().await.unwrap();
    assert!(guard.was_abandoned());
    guard.release().await.unwrap();
    assert!(!mutex.lock().await.unwrap().was_abandoned());
    assert!(!mutex.lock().await.unwrap().was_abandoned());
}

pub(super) async fn a_panic_a_loss_and_a_close_abandon_the_lock(kind: Kind) {
    let backend = Backend::start(kind).await;
    let (one, two) = backend.clients().await;
    let (mutex, other) = (one.value_mutex("v"), two.value_mutex("v"));
    let task = spawn(async move {
        let _guard = other.lock().await.unwrap();
        panic!("expected");
    });
    assert!(task.await.unwrap_err().is_panic());
    assert_abandoned_until_released(&mutex).await;

    let evicted = two.value_mutex("v").lock().await.unwrap();
    one.mutex("v").force_unlock().await.unwrap();
    evicted.release().await.unwrap_err();
    assert_abandoned_until_released(&mutex).await;

    let too_large = vec![0; 2 << 20];
    mutex
        .lock()
        .await
        .unwrap()
        .store(too_large)
        .await
        .unwrap_err();
    assert_abandoned_until_released(&mutex).await;

    let _closed = two.value_mutex("v").lock().await.unwrap();
    two.close_and_release().await;
    assert_abandoned_until_released(&mutex).await;
}

pub(super) async fn a_hold_without_a_guard_does_not_hide_an_abandonment(kind: Kind) {
    let backend = Backend::start(kind).await;
    let client = backend.client().await;
    let mutex = client.value_mutex("v");
    let mut evicted = mutex.lock().await.unwrap();
    evicted.store(b"text".to_vec()).await.unwrap();
    client.mutex("v").force_unlock().await.unwrap();
    mutex.clone().json::<u32>().lock().await.unwrap_err();
    drop(client.mutex("v").lock().await.unwrap());
    assert_abandoned_until_released(&mutex).await;
}
