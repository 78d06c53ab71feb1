//! Minimum hold times and jobs.

use std::sync::mpsc;
use std::time::Duration;

use leasehold::blocking::Interrupt;
use leasehold::{Error, JobOutcome};
use leasehold_test::{HANG, LONG};

use super::on_all_stores;
use super::support::{Fixture, ms, spawn};

/// A period that no test outlasts.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

on_all_stores! {
    the_minimum_outlives_a_blocking_client,
    a_blocking_job_runs_once_per_period,
    blocking_loops_share_the_periods_until_they_are_closed,
}

fn the_minimum_outlives_a_blocking_client(fixture: &Fixture) {
    let client = fixture.client();
    let mutex = client.mutex("x").ttl(LONG * 6).min_hold(LONG);
    mutex.with(|_lease| ()).unwrap();
    client.close();
    let other = fixture.client().mutex("x");
    assert!(other.try_lock().unwrap().is_none());
    assert!(other.remaining().unwrap().unwrap() <= LONG);
}

fn a_blocking_job_runs_once_per_period(fixture: &Fixture) {
    let [one, two] = [(); 2].map(|()| fixture.client().job("x", CENTURY));
    let outcome = one.try_run(|_period, lease| lease.is_held()).unwrap();
    assert_eq!(outcome, JobOutcome::Ran(true));
    let outcome = two.try_run(|_period, _lease| ()).unwrap();
    assert!(matches!(outcome, JobOutcome::AlreadyClaimed { .. }));

    let interrupt = Interrupt::new();
    let flag = interrupt.clone();
    let waiter = spawn(move || two.run_next_interruptibly(&flag, |_period, _lease| ()));
    assert!(waiter.join_timeout(ms(20)).is_none());
    interrupt.interrupt();
    assert!(matches!(waiter.join(), Err(Error::Interrupted)));
}

fn blocking_loops_share_the_periods_until_they_are_closed(fixture: &Fixture) {
    let (clients, (sender, runs)) = ([(); 3].map(|()| fixture.client()), mpsc::channel());
    let loops = clients.each_ref().map(|client| {
        let (job, sender) = (client.job("x", ms(20)), sender.clone());
        spawn(move || job.run_forever(|period, _lease| sender.send(period).unwrap()))
    });
    let periods = [(); 10].map(|()| runs.recv_timeout(HANG).unwrap());
    assert!(periods.is_sorted_by(|a, b| a < b), "{periods:?}");
    for (client, worker) in clients.into_iter().zip(loops) {
        client.close();
        assert!(matches!(worker.join(), Err(Error::Closed(_))));
    }
}
