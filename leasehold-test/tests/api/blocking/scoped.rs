//! Scoped calls and the client's default TTL in the blocking API.

use leasehold::WorkOutcome::{Canceled, Completed, CompletedButLost};
use leasehold::blocking::{Client, Lease, MultiLock, RedLock};
use leasehold::{Error, Loss};
use leasehold_test::{HANG, LONG, TTL};

use crate::blocking::on_all_stores;
use crate::blocking::support::{Fixture, ms};

on_all_stores! {
    blocking_try_with_runs_work_only_if_the_lock_is_free,
    blocking_run_returns_finished_work_with_the_loss,
    a_blocking_lease_has_the_token_and_the_client_ttl,
}

/// Checks both forms of `$handle` while `$guard` blocks it, and afterward.
macro_rules! check_forms {
    ($guard:expr, $handle:expr, $try_with:ident, $try_with_for:ident) => {{
        let (guard, handle) = ($guard.unwrap(), &$handle);
        assert_eq!(handle.$try_with(|_| 1).unwrap(), None);
        assert_eq!(handle.$try_with_for(ms(0), |_| 2).unwrap(), None);
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| handle.$try_with_for(HANG, |_| 3));
            guard.release().unwrap();
            assert_eq!(waiter.join().unwrap().unwrap(), Some(3));
        });
        assert_eq!(handle.$try_with(|_| 4).unwrap(), Some(4));
    }};
}

fn blocking_try_with_runs_work_only_if_the_lock_is_free(fixture: &Fixture) {
    let client = fixture.client();
    let (mutex, fair) = (client.mutex("m"), client.fair_mutex("f"));
    check_forms!(mutex.lock(), mutex, try_with, try_with_for);
    check_forms!(fair.lock(), fair, try_with, try_with_for);
    let (lock, multi) = (client.rw_lock("rw"), client.multi_lock(["a", "m"]));
    check_forms!(lock.write(), lock, try_with_read, try_with_read_for);
    check_forms!(lock.read(), lock, try_with_write, try_with_write_for);
    check_forms!(mutex.lock(), multi, try_with, try_with_for);
    let permits = client.permit_semaphore("s");
    permits.try_set_permits(1).unwrap();
    check_forms!(permits.acquire(), permits, try_with, try_with_for);
}

fn blocking_run_returns_finished_work_with_the_loss(fixture: &Fixture) {
    let client = fixture.client();
    let (mutex, multi) = (client.mutex("m"), client.multi_lock(["a", "m"]));
    assert_eq!(mutex.lock().unwrap().run(|_| 7), Completed(7));
    assert_eq!(multi.lock().unwrap().run(|_| 7), Completed(7));
    let remove = |_| {
        fixture.remove("m");
        7
    };
    let lost = CompletedButLost(7, Loss::Removed);
    assert_eq!(mutex.lock().unwrap().run(remove), lost);
    assert_eq!(multi.lock().unwrap().run(remove), lost);
}

fn a_blocking_lease_has_the_token_and_the_client_ttl(fixture: &Fixture) {
    let client = fixture.build(Client::builder().ttl(LONG));
    let mutex = client.mutex("m").fenced();
    let (first, remaining) = mutex
        .with(|lease| (lease.token(), lease.remaining()))
        .unwrap();
    assert!(remaining > LONG / 2 && remaining <= LONG, "{remaining:?}");
    let multi = MultiLock::of([mutex, client.mutex("n").fenced()]);
    let second = multi.with(|lease| lease.member_token("m")).unwrap();
    assert!(second.unwrap() > first.unwrap());
}

#[test]
fn a_blocking_red_lock_has_every_scoped_call() {
    let clients = [(); 3].map(|()| Client::memory());
    let lock = RedLock::new(&clients, "m").fenced().answer_timeout(HANG);
    check_forms!(lock.lock(), lock, try_with, try_with_for);
    let guard = lock.lock().unwrap();
    let token = guard.token().unwrap();
    assert_eq!(guard.run(|lease| lease.token()), Completed(Some(token)));
    let outcome = lock.lock().unwrap().run(|_| lock.force_unlock().unwrap());
    assert_eq!(outcome, CompletedButLost(true, Loss::Removed));
}

#[test]
fn blocking_run_outlasts_its_lease_but_does_not_start_without_one() {
    let guard = Client::memory().mutex("m").fixed_lease(TTL).lock().unwrap();
    let shared = guard.reenter();
    let outcome = guard.run(|lease| (lease.lost(), lease.loss()));
    let expired = Loss::Expired;
    assert_eq!(outcome, CompletedButLost((true, Some(expired)), expired));
    let mut started = false;
    assert_eq!(shared.run(|_| started = true), Canceled(expired));
    assert!(!started);
}

#[test]
fn blocking_with_reports_a_lock_that_closing_the_client_released() {
    let (one, two) = (Client::memory(), Client::memory());
    let close = |client: &Client, lease: Lease| {
        client.clone().close_and_release();
        lease.is_held()
    };
    let result = one.mutex("m").with(|lease| close(&one, lease));
    assert!(matches!(result, Err(Error::Lost(_))), "{result:?}");
    let outcome = two
        .mutex("m")
        .lock()
        .unwrap()
        .run(|lease| close(&two, lease));
    assert_eq!(outcome, CompletedButLost(false, Loss::ClientClosed));
}
