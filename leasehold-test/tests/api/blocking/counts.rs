//! Semaphores, latches and counters in the blocking API.

use leasehold::Error;
use leasehold::blocking::Interrupt;

use crate::blocking::everywhere;
use crate::blocking::support::{BRIEF, Bench, SOON, work};
use crate::timing::busy_timeout;

everywhere! {
    a_thread_waits_for_a_permit,
    a_thread_waits_for_a_latch,
    an_interrupted_wait_acquires_no_permit,
    permits_released_before_close_are_available,
    counter_updates_from_several_threads_add_up,
}

fn a_thread_waits_for_a_permit(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    let semaphore = a.semaphore("s");
    assert!(semaphore.try_set_permits(1).unwrap());
    assert!(semaphore.try_acquire().unwrap());
    assert!(!semaphore.try_acquire_for(busy_timeout(bench.kind)).unwrap());
    let waiting = b.semaphore("s");
    let waiting = work(move || waiting.acquire().unwrap());
    assert!(waiting.within(BRIEF).is_none());
    semaphore.release().unwrap();
    waiting.soon();
    assert_eq!(semaphore.available_permits().unwrap(), 0);
}

fn a_thread_waits_for_a_latch(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    a.latch("l").try_set(1).unwrap();
    let latch = b.latch("l");
    let waiting = work(move || latch.try_wait_for(SOON).unwrap());
    assert!(waiting.within(BRIEF).is_none());
    a.latch("l").count_down().unwrap();
    assert!(waiting.soon());
}

fn an_interrupted_wait_acquires_no_permit(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    a.latch("l").try_set(1).unwrap();
    let interrupt = Interrupt::new();
    let (semaphore, asked) = (b.semaphore("s"), interrupt.clone());
    let wanting = work(move || semaphore.acquire_interruptibly(2, &asked));
    let (latch, asked) = (b.latch("l"), interrupt.clone());
    let waiting = work(move || latch.wait_interruptibly(&asked));
    assert!(wanting.within(BRIEF).is_none() && waiting.within(BRIEF).is_none());
    interrupt.interrupt();
    assert!(matches!(wanting.soon(), Err(Error::Interrupted)));
    assert!(matches!(waiting.soon(), Err(Error::Interrupted)));
    a.semaphore("s").release_many(2).unwrap();
    assert!(a.semaphore("s").try_acquire_many_for(2, SOON).unwrap());
}

fn permits_released_before_close_are_available(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    a.semaphore("s").release_many(3).unwrap();
    assert_eq!(a.close().unreleased, 0);
    assert_eq!(b.semaphore("s").drain_permits().unwrap(), 3);
}

fn counter_updates_from_several_threads_add_up(bench: &Bench) {
    let client = bench.client();
    let threads: Vec<_> = (0..4)
        .map(|_| {
            let (whole, float) = (client.counter("n"), client.float_counter("f"));
            work(move || {
                for _ in 0..10 {
                    whole.fetch_add(2).unwrap();
                    float.fetch_add(0.5).unwrap();
                }
            })
        })
        .collect();
    threads.into_iter().for_each(|thread| thread.soon());
    assert_eq!(client.counter("n").load().unwrap(), 80);
    assert_eq!(
        client
            .float_counter("f")
            .compare_exchange(20.0, 0.0)
            .unwrap(),
        Ok(20.0)
    );
}
