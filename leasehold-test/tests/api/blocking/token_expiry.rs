//! Token counters that expire, in the blocking API.

use std::time::Duration;

use crate::blocking::on_all_stores;
use crate::blocking::support::{Fixture, eventually};

on_all_stores! {
    fenced_locks_with_a_token_ttl_leave_no_counter,
}

fn fenced_locks_with_a_token_ttl_leave_no_counter(fixture: &Fixture) {
    let (client, ttl) = (fixture.client(), Duration::from_secs(1));
    let mutex = client.mutex("m").fenced().token_ttl(ttl);
    let writer = client.rw_lock("w").fenced().token_ttl(ttl);
    let (guard, write_guard) = (mutex.lock().unwrap(), writer.write().unwrap());
    let first = guard.token().unwrap();
    guard.release().unwrap();
    write_guard.release().unwrap();
    for key in ["redisson_lock_token:{m}", "redisson_lock_token:{w}"] {
        eventually("the counter expires", || {
            client.counter(key).load().unwrap() == 0
        });
    }
    let guard = mutex.lock().unwrap();
    assert!(guard.token().unwrap() > first);
    guard.release().unwrap();
}
