//! The read-write lock, through the façade.

use std::sync::Barrier;
use std::thread;

use leasehold::Error;
use leasehold::blocking::Interrupt;

use crate::blocking::everywhere;
use crate::blocking::support::{BRIEF, Bench};

everywhere! {
    threads_read_together_and_write_alone,
    a_downgrade_lets_waiting_threads_read,
    an_interrupt_ends_the_wait_on_either_side,
    a_thread_that_reads_does_not_wait_for_itself,
}

fn threads_read_together_and_write_alone(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    let together = Barrier::new(4);
    thread::scope(|scope| {
        for client in [&a, &a, &b, &b] {
            scope.spawn(|| {
                let read = client.rw_lock("m").with_read(|_| together.wait());
                read.unwrap();
            });
        }
    });
    let alone = a.rw_lock("m").with_write(|_| {
        let (read, write) = (b.rw_lock("m").try_read(), b.rw_lock("m").try_write());
        read.unwrap().is_none() && write.unwrap().is_none()
    });
    assert!(alone.unwrap());
    assert_eq!(b.rw_lock("m").status().unwrap(), None);
}

fn a_downgrade_lets_waiting_threads_read(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    let writer = a.rw_lock("m").write().unwrap();
    thread::scope(|scope| {
        let reader = scope.spawn(|| b.rw_lock("m").read().unwrap());
        assert!(!writer.lost_for(BRIEF));
        assert!(!reader.is_finished());
        let first = writer.downgrade().unwrap();
        reader.join().unwrap().release().unwrap();
        first.release().unwrap();
    });
}

fn an_interrupt_ends_the_wait_on_either_side(bench: &Bench) {
    let client = bench.client();
    let (lock, interrupt) = (client.rw_lock("m"), Interrupt::new());
    let writer = lock.write().unwrap();
    thread::scope(|scope| {
        let reads = scope.spawn(|| lock.read_interruptibly(&interrupt).err());
        let writes = scope.spawn(|| lock.write_interruptibly(&interrupt).err());
        assert!(!writer.lost_for(BRIEF));
        interrupt.interrupt();
        for waiting in [reads, writes] {
            assert!(matches!(waiting.join().unwrap(), Some(Error::Interrupted)));
        }
    });
    writer.release().unwrap();
    assert!(!lock.is_write_locked().unwrap() && !lock.is_read_locked().unwrap());
}

fn a_thread_that_reads_does_not_wait_for_itself(bench: &Bench) {
    let client = bench.client();
    let lock = client.rw_lock("m").owner(&client.thread_owner());
    let reader = lock.read().unwrap();
    assert!(matches!(lock.write(), Err(Error::Config(_))));
    reader.release().unwrap();
    let (writer, reader) = (lock.write().unwrap(), lock.read().unwrap());
    writer.release().unwrap();
    reader.release().unwrap();
}
