//! The blocking API in async code: calls panic at the caller's location, and drops are safe.

use std::panic::{self, AssertUnwindSafe, Location, catch_unwind};
use std::sync::Mutex;
use std::time::Duration;

use leasehold::blocking::{Client, Interrupt};
use leasehold::{Memory, OptionalExtension};
use leasehold_test::{isolated, within_blocking};
use tokio::runtime::Runtime;

use crate::blocking::support::{Fixture, WAIT_TIMEOUT, eventually, spawn};

/// Returns the file and line at which `call` panics.
fn panic_location(call: impl FnOnce()) -> (String, u32) {
    static LOCATION: Mutex<Option<(String, u32)>> = Mutex::new(None);
    let me = std::thread::current().id();
    let before = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let location = info.location().map(|at| (at.file().to_owned(), at.line()));
        if std::thread::current().id() == me {
            *LOCATION.lock().unwrap() = location;
        }
    }));
    let caught = catch_unwind(AssertUnwindSafe(call));
    panic::set_hook(before);
    assert!(caught.is_err(), "the call did not panic");
    LOCATION
        .lock()
        .unwrap()
        .take()
        .expect("the panic has a location")
}

#[track_caller]
fn assert_panics_here(runtime: &Runtime, call: impl FnOnce()) {
    let here = Location::caller();
    let location = panic_location(|| runtime.block_on(async { call() }));
    assert_eq!(location, (here.file().to_owned(), here.line()));
}

/// Discards the result of a call that is expected to panic.
fn discard(_: leasehold::CloseReport) {}

fn runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().unwrap()
}

#[test]
fn every_call_panics_at_the_callers_location() {
    // The panic hook is process-wide.
    isolated(check_panic_locations);
}

#[rustfmt::skip] // one call per line, because the test compares line numbers
fn check_panic_locations() {
    within_blocking("every call", || {
        let (runtime, wait) = (runtime(), Duration::from_millis(1));
        let client = Client::memory();
        let (mutex, interrupt) = (client.mutex("m"), Interrupt::new());
        let guard = client.mutex("held").fixed_lease(WAIT_TIMEOUT).lock().unwrap();
        let lease = guard.lease();
        let dir = tempfile::tempdir().unwrap();
        let local = format!("local:{}", dir.path().join("locks").display());
        assert_panics_here(&runtime, || drop(Client::connect(&local)));
        assert_panics_here(&runtime, || drop(Client::builder().connect(&local)));
        assert_panics_here(&runtime, || drop(client.list("*")));
        assert_panics_here(&runtime, || drop(mutex.lock()));
        assert_panics_here(&runtime, || drop(mutex.lock_interruptibly(&interrupt)));
        assert_panics_here(&runtime, || drop(mutex.try_lock()));
        assert_panics_here(&runtime, || drop(mutex.try_lock_for(wait)));
        assert_panics_here(&runtime, || drop(mutex.try_lock_for_interruptibly(wait, &interrupt)));
        assert_panics_here(&runtime, || drop(mutex.with(|_| ())));
        assert_panics_here(&runtime, || drop(mutex.force_unlock()));
        assert_panics_here(&runtime, || drop(mutex.is_locked()));
        assert_panics_here(&runtime, || drop(mutex.hold_count(guard.hold_id())));
        assert_panics_here(&runtime, || drop(mutex.remaining()));
        assert_panics_here(&runtime, || drop(mutex.status()));
        assert_panics_here(&runtime, || drop(guard.extend(wait)));
        assert_panics_here(&runtime, || guard.lost());
        assert_panics_here(&runtime, || assert!(guard.lost_for(wait)));
        assert_panics_here(&runtime, || assert!(lease.lost()));
        assert_panics_here(&runtime, || assert!(lease.lost_for(wait)));
        assert_panics_here(&runtime, || lease.ends_within(wait));
        assert_panics_here(&runtime, || drop(guard.reenter().release()));
        assert_panics_here(&runtime, || drop(guard.reenter().hand_over()));
        assert_panics_here(&runtime, || discard(client.clone().close()));
        assert_panics_here(&runtime, || discard(client.clone().close_and_release()));
        let permits = client.permit_semaphore("s");
        assert_panics_here(&runtime, || drop(permits.acquire()));
        assert_panics_here(&runtime, || drop(permits.acquire_interruptibly(&interrupt)));
        assert_panics_here(&runtime, || drop(permits.acquire_many(2)));
        assert_panics_here(&runtime, || drop(permits.try_acquire()));
        assert_panics_here(&runtime, || drop(permits.try_acquire_for(wait)));
        assert_panics_here(&runtime, || drop(permits.try_acquire_many(2)));
        assert_panics_here(&runtime, || drop(permits.try_acquire_many_for(2, wait)));
        assert_panics_here(&runtime, || drop(permits.with(|_| ())));
        assert_panics_here(&runtime, || drop(permits.try_set_permits(1)));
        assert_panics_here(&runtime, || drop(permits.set_permits(1)));
        assert_panics_here(&runtime, || drop(permits.add_permits(1)));
        assert_panics_here(&runtime, || drop(permits.available_permits()));
        assert_panics_here(&runtime, || drop(permits.acquired_permits()));
        assert_panics_here(&runtime, || drop(permits.permits()));
        assert_panics_here(&runtime, || drop(permits.delete()));
        assert!(mutex.status().unwrap().is_none(), "still unlocked, and the client is open");
        assert!(guard.is_held());
    });
}

#[test]
fn a_release_that_panics_still_releases() {
    within_blocking("a release in asynchronous code", || {
        let client = Client::memory();
        let guard = client.mutex("m").lock().unwrap();
        let panicking = || runtime().block_on(async { guard.release() });
        assert!(catch_unwind(AssertUnwindSafe(panicking)).is_err());
        eventually("the lock is free", || {
            !client.mutex("m").is_locked().unwrap()
        });
    });
}

crate::blocking::on_all_stores! {
    dropping_everything_in_async_code_does_not_panic,
    a_call_on_the_blocking_pool_works,
}

fn dropping_everything_in_async_code_does_not_panic(fixture: &Fixture) {
    let (a, b) = (fixture.client(), fixture.client());
    let guard = a.mutex("m").lock().unwrap();
    let (mutex, lease) = (a.mutex("m"), guard.lease());
    runtime().block_on(async move {
        drop((mutex, lease));
        drop(guard);
        drop(a);
    });
    eventually("the lock is free", || !b.mutex("m").is_locked().unwrap());
}

fn a_call_on_the_blocking_pool_works(fixture: &Fixture) {
    let mutex = fixture.client().mutex("m");
    let runtime = runtime();
    let held = runtime.block_on(async {
        let locking = tokio::task::spawn_blocking(move || mutex.lock());
        locking.await.unwrap()
    });
    held.unwrap().release().unwrap();
}

/// Creating the client does not block. Threads and tasks then contend on the same store.
#[test]
fn a_memory_client_can_be_built_in_async_code_and_shares_its_store() {
    within_blocking("a shared memory store", || {
        let runtime = runtime();
        let memory = Memory::new();
        let (threads, tasks) = runtime.block_on(async {
            let threads = Client::builder().memory(&memory);
            (threads, leasehold::Client::builder().memory(&memory))
        });
        let guard = threads.mutex("m").lock().unwrap();
        let mutex = threads.mutex("m");
        let busy = runtime.block_on(async { tasks.mutex("m").try_lock().await.optional() });
        assert!(busy.unwrap().is_none());
        let held = runtime.block_on(async {
            let releasing = spawn(move || guard.release());
            let held = tasks.mutex("m").lock().await.unwrap();
            releasing.join().unwrap();
            held
        });
        let waiting = spawn(move || mutex.lock());
        runtime.block_on(held.release()).unwrap();
        waiting.join().unwrap().release().unwrap();
    });
}
