//! A name can be the side key of another name.

use leasehold::{Client, Wire};
use leasehold_test::{Backend, Kind, LONG};

use super::assert_names;

pub(super) async fn a_collision_with_a_side_key_names_both_names(kind: Kind) {
    let backend = Backend::start(kind).await;
    let client = backend.build(Client::builder().prefix("{app}:")).await;
    let names = ["{app}:upload", "{app}:upload:timeout"];
    let counter = client.counter("upload:timeout");
    let semaphore = client.permit_semaphore("upload").size(1);
    counter.store(30).await.unwrap();
    assert_names(semaphore.acquire().await, names);
    assert_eq!(counter.take().await.unwrap(), 30);
    let _permit = semaphore.acquire().await.unwrap();
    assert_names(counter.store(30).await, names);
}

pub(super) async fn a_read_write_lock_leaves_locks_under_its_side_keys_alone(kind: Kind) {
    let backend = Backend::start(kind).await;
    let client = backend.client().await;
    for name in ["{x}:leasehold_clients", "{x}:leasehold_newest"] {
        for wire in [Wire::Redisson, Wire::Plain] {
            let mutex = client.mutex(name).wire(wire).fixed_lease(LONG);
            let guard = mutex.lock().await.unwrap();
            let (lock, mut readers) = (client.rw_lock("x"), vec![]);
            // This many readers make the lock crowded.
            for _ in 0..12 {
                readers.push(lock.read().await.unwrap());
            }
            for reader in readers {
                reader.release().await.unwrap();
            }
            let _ = lock.write().await.unwrap().forget();
            assert!(lock.force_unlock().await.unwrap());
            assert!(mutex.remaining().await.unwrap().unwrap() > LONG / 2);
            guard.release().await.unwrap();
        }
    }
}

pub(super) async fn a_record_is_not_written_into_a_lock(kind: Kind) {
    let backend = Backend::start(kind).await;
    let client = backend.client().await;
    for record in ["value", "holder", "leader", "runs"] {
        let name = format!("{{{record}}}:leasehold_{record}");
        let guard = client.mutex(&name).lock().await.unwrap();
        let names = [record, &name];
        match record {
            "leader" => assert_names(client.election(record).campaign("").await, names),
            "runs" => assert_names(client.job(record, LONG).reset().await, names),
            _ => assert_names(client.value_mutex(record).lock().await, names),
        }
        assert_eq!(client.status(&name).await.unwrap().unwrap().holding, 1);
        guard.release().await.unwrap();
    }
}
