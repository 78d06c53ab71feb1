//! Numbers that several share: semaphores, latches, counters.

use crate::support::{Place, SHORT_WAIT};

on_each_store![
    permits_are_counted_by_hand,
    who_waits_for_a_permit_does_not_take_it,
    a_latch_opens_for_who_waits,
    a_counter_counts_across_processes,
];

fn permits_are_counted_by_hand(place: &Place) {
    let semaphore = |words: &[&str]| place.done(&[&["semaphore", "s"], words].concat());
    assert_eq!(semaphore(&[]).out, "0\n");
    let refused = semaphore(&["acquire", "-n"]);
    assert!(
        refused.err.contains("`leasehold semaphore NAME set N`"),
        "{refused:?}"
    );
    assert_eq!(semaphore(&["set", "3"]).code, 0);
    assert_eq!(semaphore(&["acquire", "2"]).code, 0);
    assert_eq!(semaphore(&["acquire", "2", "-n"]).code, 75);
    assert_eq!(
        semaphore(&["acquire", "2", "--wait", SHORT_WAIT, "-E", "3"]).code,
        3
    );
    assert_eq!(semaphore(&["wait"]).code, 0);
    let waiter = place.start(&["semaphore", "s", "acquire", "2"]);
    assert_eq!(semaphore(&["release"]).code, 0);
    assert_eq!(waiter.done().code, 0);
    assert_eq!(semaphore(&["add", "-2"]).code, 0);
    assert_eq!(
        semaphore(&["get", "--json"]).out,
        "{\"name\":\"s\",\"number\":\"-2\"}\n"
    );
    assert_eq!(semaphore(&["add", "5"]).code, 0);
    assert_eq!(semaphore(&["drain"]).out, "3\n");
    assert_eq!(semaphore(&["delete"]).code, 0);
    assert!(place.is_free("s"));
}

fn a_latch_opens_for_who_waits(place: &Place) {
    let latch = |words: &[&str]| place.done(&[&["latch", "l"], words].concat());
    assert_eq!(latch(&["wait", "-n"]).code, 0);
    assert_eq!(latch(&["set", "2"]).code, 0);
    assert_eq!(latch(&["set", "5"]).code, 75);
    assert_eq!(latch(&["wait", "-n"]).code, 75);
    let waiters = [(); 2].map(|()| place.start(&["latch", "l", "wait"]));
    assert_eq!(latch(&["count-down"]).code, 0);
    assert_eq!(latch(&[]).out, "1\n");
    assert_eq!(latch(&["count-down"]).code, 0);
    for waiter in waiters {
        assert_eq!(waiter.done().code, 0);
    }
    assert_eq!(latch(&["set", "2"]).code, 0);
    assert_eq!(latch(&["delete"]).code, 0);
    assert_eq!(
        latch(&["get", "--json"]).out,
        "{\"name\":\"l\",\"number\":\"0\"}\n"
    );
}

fn a_counter_counts_across_processes(place: &Place) {
    let counter = |words: &[&str]| place.done(&[&["counter", "c"], words].concat());
    let many = [(); 5].map(|()| place.start(&["counter", "c", "add"]));
    let mut sums: Vec<_> = many.into_iter().map(|one| one.done().out).collect();
    sums.sort();
    assert_eq!(sums.concat(), "1\n2\n3\n4\n5\n");
    assert_eq!(counter(&["add", "-7"]).out, "-2\n");
    assert_eq!(counter(&["set", "9223372036854775807"]).code, 0);
    assert_eq!(counter(&[]).out, "9223372036854775807\n");
    let refused = counter(&["add"]);
    assert_eq!(refused.code, 65);
    assert!(refused.err.contains("would be too large"), "{refused:?}");
    assert_eq!(counter(&["set", "0.5", "--float"]).code, 0);
    assert_eq!(counter(&["add", "0.25", "--float"]).out, "0.75\n");
    let refused = counter(&["get"]);
    assert_eq!(refused.code, 65);
    assert!(
        refused.err.ends_with(
            "64-bit integer: repair the key or use another name; \"c\" is the number 0.75\n"
        ),
        "{refused:?}"
    );
    assert_eq!(counter(&["delete"]).code, 0);
    assert_eq!(counter(&["get"]).out, "0\n");
}

fn who_waits_for_a_permit_does_not_take_it(place: &Place) {
    let semaphore = |words: &[&str]| place.done(&[&["semaphore", "s"], words].concat());
    // Nobody has set it up yet.
    let refused = semaphore(&["wait", "-n"]);
    assert_eq!(refused.code, 75);
    assert!(
        refused.err.contains("\"s\" has no available permits"),
        "{refused:?}"
    );
    let waiters = [(); 2].map(|()| place.start(&["semaphore", "s", "wait"]));
    assert_eq!(semaphore(&["set", "1"]).code, 0);
    for waiter in waiters {
        assert_eq!(waiter.done().code, 0);
    }
    assert_eq!(semaphore(&[]).out, "1\n");
    // What a number counts is not known without the word.
    let refused = place.done(&["wait", "s"]);
    assert_eq!(refused.code, 65);
    assert!(
        refused.err.contains("`leasehold semaphore NAME wait`"),
        "{refused:?}"
    );
}
