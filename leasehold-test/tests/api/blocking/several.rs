//! The multi-lock in the blocking API.

use leasehold::blocking::{Client, Interrupt, Member, MultiLock};
use leasehold::{Error, LeaseState};
use leasehold_test::TTL;

use crate::blocking::everywhere;
use crate::blocking::support::{BRIEF, Bench, SOON, eventually, work};
use crate::timing::busy_timeout;

everywhere! {
    a_multi_lock_spans_lock_kinds_and_clients,
    a_timed_multi_lock_wait_can_be_interrupted,
    losing_one_member_loses_the_multi_lock,
}

const NAMES: [&str; 4] = ["{t}:m", "{t}:f", "{t}:r", "{t}:w"];

fn locks(one: &Client, two: &Client) -> MultiLock {
    let [mutex, fair, read, write] = NAMES;
    MultiLock::of([
        one.mutex(mutex).into(),
        two.fair_mutex(fair).into(),
        Member::Read(one.rw_lock(read)),
        Member::Write(two.rw_lock(write)),
    ])
}

fn held(client: &Client) -> usize {
    client.list("{t}:*").unwrap().len()
}

fn a_multi_lock_spans_lock_kinds_and_clients(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    let guard = locks(&a, &b).lock().unwrap();
    assert_eq!((guard.holds().len(), held(&a)), (4, 4));
    let others = locks(&b, &a);
    assert!(others.try_lock().unwrap().is_none());
    let next = work(move || others.lock().unwrap().release());
    assert!(next.within(BRIEF).is_none());
    guard.release().unwrap();
    next.soon().unwrap();
    assert_eq!(held(&a), 0);
}

fn a_timed_multi_lock_wait_can_be_interrupted(bench: &Bench) {
    let client = bench.client();
    let busy = client.rw_lock(NAMES[2]).write().unwrap();
    let (locks, interrupt) = (locks(&client, &client), Interrupt::new());
    let late = locks.try_lock_for_interruptibly(busy_timeout(bench.kind), &interrupt);
    assert!(late.unwrap().is_none());
    let asked = interrupt.clone();
    let waiting = work(move || locks.try_lock_for_interruptibly(10 * SOON, &asked));
    assert!(waiting.within(BRIEF).is_none());
    interrupt.interrupt();
    assert!(matches!(waiting.soon(), Err(Error::Interrupted)));
    eventually("only the busy lock is held", || held(&client) == 1);
    busy.release().unwrap();
}

fn losing_one_member_loses_the_multi_lock(bench: &Bench) {
    let (a, b) = (bench.client(), bench.client());
    let guard = locks(&a, &b).ttl(TTL).lock().unwrap();
    bench.remove(NAMES[3]);
    guard.lost();
    assert_eq!(guard.state(), LeaseState::Lost);
    eventually("the other members are released", || held(&b) == 0);
    assert!(matches!(guard.release(), Err(Error::Lost(_))));
}
