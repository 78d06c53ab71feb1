//! Checks the trait implementations, `Debug` output and future sizes of the public API.

use std::time::Duration;

use leasehold::{Client, Error, Lease, LeaseState, Refusal, blocking};
use leasehold_test::{isolated, spawn};

fn send<T: Send>(_: &T) {}

/// `#[tracing::instrument]` records the `Debug` output of every argument.
#[tokio::test(start_paused = true)]
async fn debug_output_stays_short_with_many_holds() {
    let client = Client::memory();
    let mut guards = vec![];
    for number in 0..100 {
        let mutex = client.mutex(&format!("m:{number}"));
        guards.push(mutex.lock().await.unwrap());
    }
    let mutex = client.mutex("orders:42").owner(&client.owner());
    let seen = [
        format!("{client:?}"),
        format!("{mutex:?}"),
        format!("{:?}", guards[0]),
        format!("{:?}", guards[0].lease()),
    ];
    assert_eq!(seen[1], r#"Mutex { name: "orders:42", .. }"#);
    let threads = std::thread::spawn(|| {
        let client = blocking::Client::memory();
        let mutex = client.mutex("orders:42");
        let guard = mutex.lock().unwrap();
        [
            format!("{client:?}"),
            format!("{mutex:?}"),
            format!("{guard:?}"),
        ]
    });
    for line in seen.into_iter().chain(threads.join().unwrap()) {
        assert!(line.len() < 500, "{}: {line:.500}", line.len());
    }
}

#[test]
fn creating_a_client_without_a_runtime_panics_at_the_call_site() {
    isolated(|| {
        let (place, seen) = std::sync::mpsc::channel();
        std::panic::set_hook(Box::new(move |panic| {
            let file = panic.location().map(|place| place.file().to_owned());
            place.send(file).unwrap();
        }));
        let made = std::panic::catch_unwind(|| Client::memory());
        drop(std::panic::take_hook());
        assert!(made.is_err());
        assert_eq!(seen.recv().unwrap().as_deref(), Some(file!()));
    });
}

#[test]
fn errors_implement_std_error() {
    fn error<T: std::error::Error + Send + Sync + 'static>() {}
    error::<Error>();
    error::<Refusal>();
    let boxed: Box<dyn std::error::Error + Send + Sync> =
        Error::from(leasehold::Loss::Removed).into();
    assert!(boxed.downcast_ref::<Error>().is_some());
}

#[tokio::test(start_paused = true)]
async fn client_and_lock_futures_are_send() {
    let client = Client::memory();
    let mutex = client.mutex("m");
    let wait = Duration::from_millis(1);
    send(&Client::connect(""));
    send(&Client::builder().connect(""));
    send(&client.list("*"));
    send(&client.examine());
    send(&Client::builder().examine(""));
    send(&client.clone().close());
    send(&client.clone().close_and_release());
    send(&mutex.lock());
    send(&mutex.try_lock());
    send(&mutex.try_lock_for(wait));
    send(&mutex.force_unlock());
    send(&mutex.is_locked());
    send(&mutex.remaining());
    send(&mutex.status());
    send(&mutex.holders());
    let guard = mutex.lock().await.unwrap();
    send(&mutex.hold_count(guard.hold_id()));
    send(&mutex.is_held_by(&client.owner()));
    send(&mutex.adopt(guard.hold_id().clone()));
    send(&guard.lost());
    send(&guard.extend(wait));
    send(&guard.while_held(async {}));
    let all = client.multi_lock(["a", "b"]);
    send(&all.lock());
    send(&all.try_lock());
    send(&all.try_lock_for(wait));
    send(&all.with(async |_lease| ()));
    let several = all.lock().await.unwrap();
    send(&several.lost());
    send(&several.while_held(async {}));
    send(&several.release());
    let lease = guard.lease();
    send(&lease.lost());
    send(&lease.ends_within(wait));
    send(&lease.while_held(async {}));
    send(&guard.reenter().hand_over());
    send(&guard.release());
}

#[tokio::test(start_paused = true)]
async fn semaphore_latch_and_counter_futures_are_send() {
    let client = Client::memory();
    let wait = Duration::from_millis(1);
    let semaphore = client.counting_semaphore("s");
    send(&semaphore.acquire());
    send(&semaphore.acquire_many(2));
    send(&semaphore.try_acquire_for(wait));
    send(&semaphore.release());
    send(&semaphore.try_set_permits(2));
    send(&semaphore.drain_permits());
    send(&semaphore.available_permits());
    let latch = client.latch("l");
    send(&latch.wait());
    send(&latch.try_wait_for(wait));
    send(&latch.count_down());
    send(&latch.try_set(1));
    send(&latch.delete());
    let (whole, float) = (client.counter("n"), client.float_counter("f"));
    send(&whole.fetch_add(1));
    send(&whole.compare_exchange(1, 2));
    send(&whole.store_if(..3, 1));
    send(&float.fetch_add(1.0));
    send(&float.delete_if(..3.0));
}

#[tokio::test(start_paused = true)]
async fn guards_leases_and_critical_sections_can_move_to_spawned_tasks() {
    let client = Client::memory();
    let mutex = client.mutex("m");
    let handle = mutex.clone();
    let work = async move |lease: Lease| {
        tokio::task::yield_now().await;
        lease.state()
    };
    let section = spawn(async move { handle.with(work).await });
    assert_eq!(section.await.unwrap().unwrap(), LeaseState::Held);
    let guard = mutex.lock().await.unwrap();
    let (lease, waiting) = (guard.lease(), guard.lease());
    let told = spawn(async move { waiting.lost().await });
    let state = spawn(async move { lease.state() });
    assert_eq!(state.await.unwrap(), LeaseState::Held);
    spawn(guard.release()).await.unwrap().unwrap();
    told.abort();
}

#[test]
fn debug_output_includes_the_lock_name_and_hold_id() {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.unwrap().block_on(async {
        let client = Client::memory();
        let guard = client.mutex("orders:42").lock().await.unwrap();
        let printed = [format!("{guard:?}"), format!("{:?}", guard.lease())];
        for text in printed {
            assert!(text.contains("orders:42"), "{text}");
            assert!(text.contains(guard.hold_id().as_str()), "{text}");
        }
    });
}

#[tokio::test(start_paused = true)]
async fn acquire_and_wait_futures_are_small() {
    let mutex = Client::memory().mutex("shape");
    let waiting = size_of_val(&mutex.lock());
    assert!(waiting <= 4_096, "{waiting} bytes");
    let (semaphore, latch) = (
        Client::memory().counting_semaphore("s"),
        Client::memory().latch("l"),
    );
    let waiting = [
        size_of_val(&semaphore.acquire()),
        size_of_val(&latch.wait()),
    ];
    assert!(waiting.iter().all(|&size| size <= 4_096), "{waiting:?}");
}
