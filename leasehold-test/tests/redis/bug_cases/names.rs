//! Names that resemble other names or their derived keys.

use leasehold::OptionalExtension;
use leasehold::testing;
use leasehold_test::{Backend, HANG, eventually};
use tokio::time::timeout;

use crate::bug_cases::{on_stores, waiter};

on_stores! {
    memory: Memory [
        separators_in_names_have_no_special_meaning,
        names_are_compared_byte_for_byte: current_thread,
    ]
    local: Local [
        separators_in_names_have_no_special_meaning,
        names_are_compared_byte_for_byte: current_thread,
    ]
    redis: Redis [
        separators_in_names_have_no_special_meaning,
        names_are_compared_byte_for_byte: current_thread,
    ]
}

/// Report: <https://github.com/redisson/redisson/issues/1219>
async fn separators_in_names_have_no_special_meaning(backend: Backend) {
    let (a, b) = backend.clients().await;
    let names = [
        "a",
        "a:b",
        "a:b:c",
        "a:b:",
        "a:rwlock_timeout:1",
        "redisson_lock__channel:{a:b}",
        "redisson_lock_queue:{a:b}",
        "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1",
    ];
    // Use one owner for all locks: a hold is identified by owner and name.
    let owner = a.owner();
    let mut guards = Vec::new();
    for (number, name) in names.into_iter().enumerate() {
        let free = b.mutex(name).try_lock().await.optional().unwrap();
        free.expect("locking another name does not affect this one")
            .release()
            .await
            .unwrap();
        let mutex = a.mutex(name).owner(&owner);
        for _ in 0..=number {
            guards.push((name, mutex.lock().await.unwrap()));
        }
    }
    for (number, name) in names.into_iter().enumerate() {
        let count = a.mutex(name).hold_count(&owner).await.unwrap();
        assert_eq!(count, number as u64 + 1, "{name}");
        for (_, guard) in guards.extract_if(.., |(held, _)| *held == name) {
            guard.release().await.unwrap();
        }
        let free = b.mutex(name).try_lock().await.optional().unwrap();
        free.expect("the lock is fully released")
            .release()
            .await
            .unwrap();
    }
    assert_eq!(b.list("*").await.unwrap(), []);
}

/// Names are `str`, so invalid UTF-8 needs no test.
///
/// Report: <https://github.com/arana-db/kiwi/pull/147>
async fn names_are_compared_byte_for_byte(backend: Backend) {
    let (a, b) = backend.clients().await;
    let long = "n".repeat(64 << 10);
    let twins = [
        // The result of a lossy UTF-8 conversion, and a string that differs in one code point.
        ("\u{fffd}\u{fffd}".to_owned(), "\u{fffd}\u{fffe}".to_owned()),
        ("nul\0a".to_owned(), "nul\0b".to_owned()),
        ("line\r\na".to_owned(), "line\r\nb".to_owned()),
        // The composed and decomposed forms of one letter.
        ("\u{e9}".to_owned(), "e\u{301}".to_owned()),
        (format!("{long}a"), format!("{long}b")),
    ];
    for (one, two) in &twins {
        let shown: String = one.escape_debug().take(20).collect();
        let guard = a.mutex(one).lock().await.unwrap();
        let other = b.mutex(two).try_lock().await.optional().unwrap();
        let other = other.unwrap_or_else(|| panic!("{shown}: two names map to one lock"));
        for (name, held) in [(one, guard), (two, other)] {
            let waiting = waiter(&b, &b.mutex(name)).await;
            held.release().await.unwrap();
            let next = timeout(HANG, waiting).await;
            let next = next.unwrap_or_else(|_| panic!("{shown}: the waiter was not woken"));
            next.unwrap().release().await.unwrap();
            eventually("the waiter has unsubscribed", async || {
                testing::stats(&b).listening == 0
            })
            .await;
        }
    }
    assert_eq!(b.list("*").await.unwrap(), []);
    assert_eq!(testing::stats(&b).woken_by_timer, 0);
}
