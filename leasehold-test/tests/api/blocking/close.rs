//! Closing or dropping a blocking client, and guards that outlive it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use leasehold::{Error, LeaseState, OptionalExtension};
use leasehold_test::{PAST_TTL, TTL};

use crate::blocking::on_all_stores;
use crate::blocking::support::{Fixture, QUIET_PERIOD, WAIT_TIMEOUT, eventually, ms, spawn};

on_all_stores! {
    every_call_after_close_returns_closed,
    close_flushes_queued_releases,
    a_second_close_returns_the_same_report,
    close_aborts_every_wait,
    calls_that_race_with_close_return_without_panicking,
    close_and_release_marks_holds_lost_and_unlocks,
    a_hold_outlives_close_until_its_lease_expires,
    dropping_a_client_flushes_queued_releases,
    a_guard_outlives_its_client,
}

fn every_call_after_close_returns_closed(fixture: &Fixture) {
    let client = fixture.client();
    let mutex = client.mutex("m");
    let fixed = mutex.clone().fixed_lease(WAIT_TIMEOUT);
    let [released, extended, transferred] = ["a", "b", "c"].map(|name| {
        let mutex = client.mutex(name).fixed_lease(WAIT_TIMEOUT);
        mutex.lock().unwrap()
    });
    client.clone().close();
    let errors = [
        mutex.lock().err(),
        mutex.try_lock().err(),
        mutex.try_lock_for(WAIT_TIMEOUT).err(),
        mutex.lock_interruptibly(&Default::default()).err(),
        mutex
            .try_lock_for_interruptibly(WAIT_TIMEOUT, &Default::default())
            .err(),
        fixed.with(|_| ()).err(),
        mutex.force_unlock().err(),
        mutex.is_locked().err(),
        mutex.hold_count(released.hold_id()).err(),
        mutex.remaining().err(),
        mutex.status().err(),
        client.list("*").err(),
        extended.extend(WAIT_TIMEOUT).err(),
        released.release().err(),
        transferred.release().err(),
    ];
    for (number, error) in errors.iter().enumerate() {
        assert!(
            matches!(error, Some(Error::Closed(_))),
            "{number} {error:?}"
        );
    }
}

fn close_flushes_queued_releases(fixture: &Fixture) {
    let (a, b) = (fixture.client(), fixture.client());
    for number in 0..20 {
        drop(a.mutex(&format!("m{number}")).lock().unwrap());
    }
    let report = a.close();
    assert_eq!((report.unreleased, report.outstanding), (0, 0));
    assert!(b.list("*").unwrap().is_empty());
}

fn a_second_close_returns_the_same_report(fixture: &Fixture) {
    let client = fixture.client();
    let _guard = client.mutex("m").lock().unwrap();
    let again = client.clone();
    let concurrent = spawn({
        let client = client.clone();
        move || client.close()
    });
    let report = client.close();
    assert_eq!(report.outstanding, 1);
    assert_eq!(concurrent.join(), report);
    assert_eq!(
        again.close_and_release(),
        report,
        "the first close determines the report"
    );
}

fn close_aborts_every_wait(fixture: &Fixture) {
    let (a, b) = (fixture.client(), fixture.client());
    let _held = a.mutex("m").lock().unwrap();
    let waits = ["lock", "bounded"].map(|how| {
        let mutex = b.mutex("m");
        spawn(move || match how {
            "lock" => mutex.lock().err(),
            _ => mutex.try_lock_for(10 * WAIT_TIMEOUT).err(),
        })
    });
    for wait in &waits {
        assert!(wait.join_timeout(QUIET_PERIOD).is_none());
    }
    b.close();
    for wait in waits {
        assert!(matches!(wait.join(), Some(Error::Closed(_))));
    }
}

/// A timer would panic if the client's runtime shut down while the timer was still pending.
fn calls_that_race_with_close_return_without_panicking(fixture: &Fixture) {
    for round in 0..10 {
        // The previous round's lock may not have expired yet.
        let name = format!("busy{round}");
        let client = fixture.client();
        let busy = client.mutex(&name).fixed_lease(ms(500)).lock().unwrap();
        let lease = busy.lease();
        let open = Arc::new(AtomicBool::new(true));
        let calls: Vec<_> = (0..6)
            .map(|kind| {
                let (mutex, lease) = (client.mutex(&name), lease.clone());
                let (other, open) = (client.mutex("free"), Arc::clone(&open));
                spawn(move || {
                    while open.load(Ordering::SeqCst) {
                        let call = match kind {
                            0 => mutex.lock().map(drop),
                            1 => mutex.try_lock_for(WAIT_TIMEOUT).optional().map(drop),
                            2 => other.try_lock().optional().map(drop),
                            3 => other.with(|_| ()),
                            4 => mutex.status().map(drop),
                            _ => {
                                lease.lost_for(ms(1));
                                Ok(())
                            }
                        };
                        if matches!(call, Err(Error::Closed(_))) {
                            return;
                        }
                        call.unwrap();
                    }
                })
            })
            .collect();
        client.close();
        open.store(false, Ordering::SeqCst);
        for call in calls {
            call.join();
        }
        let _ = busy.forget();
    }
}

fn close_and_release_marks_holds_lost_and_unlocks(fixture: &Fixture) {
    let (a, b) = (fixture.client(), fixture.client());
    let guard = a.mutex("m").lock().unwrap();
    let lease = guard.lease();
    let watching = spawn(move || lease.lost());
    a.close_and_release();
    assert!(watching.join());
    assert_eq!(guard.state(), LeaseState::Lost);
    b.mutex("m").try_lock().unwrap().release().unwrap();
}

fn a_hold_outlives_close_until_its_lease_expires(fixture: &Fixture) {
    let (a, b) = (fixture.client(), fixture.client());
    let guard = a.mutex("m").ttl(TTL).lock().unwrap();
    let lease = guard.lease();
    let watching = spawn(move || lease.lost());
    assert_eq!(a.close().outstanding, 1);
    assert!(guard.is_held() && b.mutex("m").is_locked().unwrap());
    assert!(!guard.lost_for(ms(10)));
    guard.lease().ends_within(ms(200));
    assert!(guard.lease().remaining() <= ms(200));
    // The loss is reported on time even though the watchdog and the runtime have stopped.
    guard.lost();
    assert!(watching.join());
    drop(guard);
}

fn dropping_a_client_flushes_queued_releases(fixture: &Fixture) {
    let (a, b) = (fixture.client(), fixture.client());
    let guard = a.mutex("m").lock().unwrap();
    drop(guard);
    drop(a);
    eventually("the lock is free", || !b.mutex("m").is_locked().unwrap());
}

fn a_guard_outlives_its_client(fixture: &Fixture) {
    let (a, b) = (fixture.client(), fixture.client());
    let kept = a.mutex("kept").ttl(TTL).lock().unwrap();
    let left = a.mutex("left").lock().unwrap();
    drop(a);
    assert!(!kept.lost_for(PAST_TTL), "renewal continues");
    kept.release().unwrap();
    thread::spawn(move || drop(left)).join().unwrap();
    eventually("the lock is free", || !b.mutex("left").is_locked().unwrap());
}
