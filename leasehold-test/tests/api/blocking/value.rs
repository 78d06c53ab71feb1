//! A mutex with a value.

use std::thread;

use leasehold::blocking::{Client, Interrupt};
use leasehold::{OldValue, WorkOutcome};

#[test]
fn threads_compute_a_value_once_and_then_increment_it() {
    let mutex = Client::memory().value_mutex("v").json::<u32>();
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                assert!(mutex.get_or_compute(|_| Ok::<_, ()>(100)).unwrap().unwrap() >= 100);
                let guard = mutex.lock().unwrap();
                let next = guard.value().unwrap() + 1;
                guard.commit(next).unwrap();
            });
        }
    });
    assert_eq!(mutex.get().unwrap(), Some(108));
}

#[test]
fn a_panic_of_the_computation_abandons_the_lock() {
    let mutex = Client::memory().value_mutex("v");
    let compute = || mutex.get_or_compute::<()>(|_| panic!("expected"));
    thread::scope(|scope| scope.spawn(compute).join()).unwrap_err();
    assert!(mutex.lock().unwrap().was_abandoned());
}

#[test]
fn an_interrupt_ends_the_wait_for_a_value() {
    let (mutex, interrupt) = (Client::memory().value_mutex("v"), Interrupt::new());
    let _holder = mutex.lock().unwrap();
    thread::scope(|scope| {
        scope.spawn(|| interrupt.interrupt());
        let result = mutex.get_or_compute_interruptibly(&interrupt, |_| Err(()));
        assert!(matches!(result, Err(leasehold::Error::Interrupted)));
    });
}

#[test]
fn a_refresh_replaces_a_stale_value() {
    let mutex = Client::memory()
        .value_mutex("v")
        .share_failures()
        .json::<u32>();
    let next = |old, _| match old {
        OldValue::Stale(number) => Ok(number + 1),
        OldValue::Missing | OldValue::Undecodable(_) => Err(()),
    };
    assert_eq!(mutex.get_or_refresh(|_| false, next).unwrap(), Err(()));
    let mut guard = mutex.lock().unwrap();
    guard.store(1).unwrap();
    assert_eq!(
        guard.run(|lease| lease.is_held()),
        WorkOutcome::Completed(true)
    );
    assert_eq!(
        mutex.get_or_refresh(|number| *number > 1, next).unwrap(),
        Ok(2)
    );
}
