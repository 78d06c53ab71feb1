//! `leasehold semaphore`, `latch` and `counter`.

use crate::support::{Fixture, SHORT_WAIT};

on_each_store![
    semaphore_actions_update_the_permits,
    semaphore_wait_does_not_acquire_a_permit,
    a_latch_wakes_its_waiters_at_zero,
    a_counter_is_atomic_across_processes,
];

fn semaphore_actions_update_the_permits(fixture: &Fixture) {
    let semaphore = |args: &[&str]| fixture.exec(&[&["semaphore", "s"], args].concat());
    assert_eq!(semaphore(&[]).stdout, "0\n");
    let rejected = semaphore(&["acquire", "-n"]);
    assert!(
        rejected.stderr.contains("`leasehold semaphore NAME set N`"),
        "{rejected:?}"
    );
    assert_eq!(semaphore(&["set", "3"]).code, 0);
    assert_eq!(semaphore(&["acquire", "2"]).code, 0);
    assert_eq!(semaphore(&["acquire", "2", "-n"]).code, 75);
    assert_eq!(
        semaphore(&["acquire", "2", "--wait", SHORT_WAIT, "-E", "3"]).code,
        3
    );
    assert_eq!(semaphore(&["wait"]).code, 0);
    let waiter = fixture.start(&["semaphore", "s", "acquire", "2"]);
    assert_eq!(semaphore(&["release"]).code, 0);
    assert_eq!(waiter.wait().code, 0);
    assert_eq!(semaphore(&["add", "-2"]).code, 0);
    assert_eq!(
        semaphore(&["get", "--json"]).stdout,
        "{\"name\":\"s\",\"number\":\"-2\"}\n"
    );
    assert_eq!(semaphore(&["add", "5"]).code, 0);
    assert_eq!(semaphore(&["drain"]).stdout, "3\n");
    assert_eq!(semaphore(&["delete"]).code, 0);
    assert!(fixture.is_free("s"));
}

fn a_latch_wakes_its_waiters_at_zero(fixture: &Fixture) {
    let latch = |args: &[&str]| fixture.exec(&[&["latch", "l"], args].concat());
    assert_eq!(latch(&["wait", "-n"]).code, 0);
    assert_eq!(latch(&["set", "2"]).code, 0);
    assert_eq!(latch(&["set", "5"]).code, 75);
    assert_eq!(latch(&["wait", "-n"]).code, 75);
    let waiters = [(); 2].map(|()| fixture.start(&["latch", "l", "wait"]));
    assert_eq!(latch(&["count-down"]).code, 0);
    assert_eq!(latch(&[]).stdout, "1\n");
    assert_eq!(latch(&["count-down"]).code, 0);
    for waiter in waiters {
        assert_eq!(waiter.wait().code, 0);
    }
    assert_eq!(latch(&["set", "2"]).code, 0);
    assert_eq!(latch(&["delete"]).code, 0);
    assert_eq!(
        latch(&["get", "--json"]).stdout,
        "{\"name\":\"l\",\"number\":\"0\"}\n"
    );
}

fn a_counter_is_atomic_across_processes(fixture: &Fixture) {
    let counter = |args: &[&str]| fixture.exec(&[&["counter", "c"], args].concat());
    let adders = [(); 5].map(|()| fixture.start(&["counter", "c", "add"]));
    let mut sums: Vec<_> = adders
        .into_iter()
        .map(|adder| adder.wait().stdout)
        .collect();
    sums.sort();
    assert_eq!(sums.concat(), "1\n2\n3\n4\n5\n");
    assert_eq!(counter(&["add", "-7"]).stdout, "-2\n");
    assert_eq!(counter(&["set", "9223372036854775807"]).code, 0);
    assert_eq!(counter(&[]).stdout, "9223372036854775807\n");
    let rejected = counter(&["add"]);
    assert_eq!(rejected.code, 65);
    assert!(
        rejected.stderr.contains("would be too large"),
        "{rejected:?}"
    );
    assert_eq!(counter(&["set", "0.5", "--float"]).code, 0);
    assert_eq!(counter(&["add", "0.25", "--float"]).stdout, "0.75\n");
    let rejected = counter(&["get"]);
    assert_eq!(rejected.code, 65);
    assert!(
        rejected.stderr.ends_with(
            "64-bit integer: repair the key or use another name; \"c\" is the number 0.75\n"
        ),
        "{rejected:?}"
    );
    assert_eq!(counter(&["delete"]).code, 0);
    assert_eq!(counter(&["get"]).stdout, "0\n");
}

fn semaphore_wait_does_not_acquire_a_permit(fixture: &Fixture) {
    let semaphore = |args: &[&str]| fixture.exec(&[&["semaphore", "s"], args].concat());
    // The semaphore does not exist yet.
    let rejected = semaphore(&["wait", "-n"]);
    assert_eq!(rejected.code, 75);
    assert!(
        rejected.stderr.contains("\"s\" has no available permits"),
        "{rejected:?}"
    );
    let waiters = [(); 2].map(|()| fixture.start(&["semaphore", "s", "wait"]));
    assert_eq!(semaphore(&["set", "1"]).code, 0);
    for waiter in waiters {
        assert_eq!(waiter.wait().code, 0);
    }
    assert_eq!(semaphore(&[]).stdout, "1\n");
    // Without the subcommand, a semaphore cannot be distinguished from a latch or a counter.
    let rejected = fixture.exec(&["wait", "s"]);
    assert_eq!(rejected.code, 65);
    assert!(
        rejected.stderr.contains("`leasehold semaphore NAME wait`"),
        "{rejected:?}"
    );
}
