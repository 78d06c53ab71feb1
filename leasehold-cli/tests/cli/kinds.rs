//! Locks of every kind, as the command shows and breaks them.

use crate::support::{Place, Running, SHORT_TTL};
use serde_json::Value;

/// Two holds of a Java client, and one of another.
const A: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1";
const B: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:2";
const C: &str = "0a0f2f5c-93c1-4c53-8a5e-5a4b7a1f6c02:7";

#[test]
fn status_shows_each_kind_that_redisson_leaves() {
    let place = Place::redis();
    let server = place.server();
    let never = "922337203685477";
    for command in [
        format!("HSET fair {A} 1"),
        format!("RPUSH redisson_lock_queue:{{fair}} {C} {B}"),
        format!("HSET read mode read {A} 2 {C} 1"),
        format!("HSET write mode write {A}:write 1"),
        "SET permits 3".to_owned(),
        format!("ZADD {{permits}}:timeout {never} sixteen-bytes-17"),
        "SET count 7".to_owned(),
    ] {
        server.command(&command);
    }
    let shown = |name: &str| {
        let done = place.done(&["status", name]);
        assert_eq!(done.code, 0, "{done:?}");
        done.out
    };
    let fair = format!("fair: held by {A}, no expiry; 2 waiting\n  waiter {C}\n  waiter {B}\n");
    assert_eq!(shown("fair"), fair);
    let read = shown("read");
    assert!(read.starts_with("read: 2 holders, no expiry\n"), "{read}");
    assert!(
        read.contains(&format!("\n  read-locked by {C}\n")),
        "{read}"
    );
    let write = format!("write: write-locked by {A}, no expiry\n");
    assert_eq!(shown("write"), write);
    assert_eq!(
        shown("permits"),
        "permits: 3 available, 1 leased\n  held by 7369787465656e2d62797465732d3137\n"
    );
    assert_eq!(shown("count"), "count: 7 (semaphore, latch or counter)\n");
    let listed = place.done(&["ls", "--json"]);
    let listed: Value = serde_json::from_str(&listed.out).expect("JSON");
    let kinds = listed.as_array().expect("a list").iter();
    let kinds: Vec<_> = kinds
        .map(|lock| lock["kind"].as_str().expect("text"))
        .collect();
    assert_eq!(kinds, ["fair", "permits", "read-write", "read-write"]);
    assert_eq!(listed[0]["waiters"][1]["hold"], B);
    assert_eq!(listed[1]["number"], "3");
}

#[test]
fn unlock_breaks_each_kind_and_no_number() {
    let place = Place::redis();
    for state in [
        format!("HSET job {A} 1"),
        format!("HSET job mode read {A} 2 {C} 1"),
        format!("HSET job mode write {A}:write 1"),
        format!("SET job {A}"),
    ] {
        place.server().command(&state);
        let broken = place.done(&["unlock", "job", "--force"]);
        assert_eq!(broken.out, "job: was held; it is free now\n", "{broken:?}");
        assert!(place.is_free("job"));
    }
    place.server().command("SET job 7");
    let refused = place.done(&["unlock", "job", "--force"]);
    assert_eq!(refused.code, 65, "{refused:?}");
    assert!(refused.err.contains("a number"), "{refused:?}");
    assert!(place.server().command("GET job").contains('7'));
}

on_each_store![
    who_writes_is_alone_and_who_reads_is_not,
    a_fair_lock_goes_in_the_order_of_arrival,
    two_locks_in_opposite_orders_never_wait_for_each_other,
    who_reads_several_locks_is_beside_all_who_read,
    several_locks_are_told_to_the_command_line_by_line,
    a_descendant_keeps_every_lock_on_this_machine,
    no_more_run_at_once_than_there_are_permits,
    another_number_of_permits_is_refused,
    a_killed_run_gives_its_permit_back_by_its_ttl,
    another_kind_is_refused_with_what_there_is,
    who_waits_for_any_kind_gets_it_when_it_is_broken,
    what_acquire_took_of_each_kind_is_renewed_and_released,
    a_wait_for_a_permit_ends_with_the_first_that_is_free,
];

/// Starts a holder that tells when it has the lock, and lasts until the file `go` is there.
fn holder(place: &Place, name: &str, options: &[&str]) -> Running {
    let script = format!("echo up > {name}.up; until [ -e go ]; do sleep 0.02; done; date +%s%N");
    let run = place.run(options, &script);
    place.read(&format!("{name}.up"));
    run
}

fn go(place: &Place) {
    std::fs::write(place.file("go"), "").expect("a file");
}

fn who_writes_is_alone_and_who_reads_is_not(place: &Place) {
    let readers = [("a", "read"), ("b", "read")];
    let readers = readers.map(|(name, kind)| holder(place, name, &["--kind", kind]));
    assert_eq!(
        place.run(&["--kind", "write", "-n"], "true").done().code,
        75
    );
    let status = place.done(&["status", "job"]);
    assert!(status.out.starts_with("job: 2 holders, "), "{status:?}");
    go(place);
    for reader in readers {
        assert_eq!(reader.done().code, 0);
    }
    std::fs::remove_file(place.file("go")).expect("a file");
    let writer = holder(place, "c", &["--kind", "write"]);
    for kind in ["read", "write"] {
        assert_eq!(
            place.run(&["--kind", kind, "-n"], "true").done().code,
            75,
            "{kind}"
        );
    }
    let status = place.done(&["status", "job"]);
    assert!(
        status.out.starts_with("job: write-locked by "),
        "{status:?}"
    );
    go(place);
    assert_eq!(writer.done().code, 0);
    assert_eq!(place.run(&["--kind", "read", "-n"], "true").done().code, 0);
}

fn a_fair_lock_goes_in_the_order_of_arrival(place: &Place) {
    let first = holder(place, "first", &["--kind", "fair"]);
    let mut waiters = vec![];
    for number in 1..=4 {
        let script = format!("echo {number} >> order");
        waiters.push(place.run(&["--kind", "fair"], &script));
        crate::support::eventually("it stands in line", || {
            let status = place.done(&["status", "job", "--json"]);
            let status: Value = serde_json::from_str(&status.out).expect("JSON");
            status["waiting"] == number
        });
    }
    let status = place.done(&["status", "job"]);
    assert!(status.out.contains("; 4 waiting\n  waiter "), "{status:?}");
    assert!(status.out.contains("(sh, leasehold, pid "), "{status:?}");
    go(place);
    assert_eq!(first.done().code, 0);
    for waiter in waiters {
        assert_eq!(waiter.done().code, 0);
    }
    let order = std::fs::read_to_string(place.file("order")).expect("a file");
    assert_eq!(order, "1\n2\n3\n4\n");
}

fn two_locks_in_opposite_orders_never_wait_for_each_other(place: &Place) {
    // Each time, who has both finds nobody else at work.
    let script = "mkdir work && rmdir work";
    for kind in ["mutex", "fair", "write"] {
        std::thread::scope(|scope| {
            for [one, two] in [["a", "b"], ["b", "a"]] {
                let words = ["run", "--kind", kind, one, two, "--", "sh", "-c", script];
                scope.spawn(move || {
                    for _ in 0..6 {
                        let done = place.done(&words);
                        assert_eq!(done.code, 0, "{kind}: {done:?}");
                    }
                });
            }
        });
        assert!(place.is_free("a") && place.is_free("b"));
    }
}

fn who_reads_several_locks_is_beside_all_who_read(place: &Place) {
    let readers = ["a", "b"].map(|name| holder(place, name, &["--kind", "read", "other"]));
    for names in [&["job"][..], &["other"], &["other", "job"]] {
        let words = [&["run", "--kind", "write", "-n"], names, &["--", "true"]].concat();
        assert_eq!(place.done(&words).code, 75, "{names:?}");
    }
    go(place);
    for reader in readers {
        assert_eq!(reader.done().code, 0);
    }
    let words = ["run", "--kind", "write", "-n", "job", "other", "--", "true"];
    assert_eq!(place.done(&words).code, 0);
}

fn several_locks_are_told_to_the_command_line_by_line(place: &Place) {
    let script = "printf '%s\\n' \"$LEASEHOLD_NAME\" \"$LEASEHOLD_HOLD\" \"$LEASEHOLD_TOKEN\"; \
                  $LEASEHOLD ls; $LEASEHOLD run --kind $0 b -n -- true";
    for kind in ["mutex", "fair", "write"] {
        let words = ["run", "--fenced", "--kind", kind, "b", "a", "--"];
        let done = place.done(&[&words[..], &["sh", "-c", script, kind]].concat());
        assert_eq!(done.code, 75, "{done:?}");
        let lines: Vec<_> = done.out.lines().collect();
        assert_eq!((lines.len(), &lines[..2]), (8, &["a", "b"][..]), "{done:?}");
        let (holds, tokens, listed) = (&lines[2..4], &lines[4..6], &lines[6..]);
        for ((name, hold), listed) in ["a", "b"].iter().zip(holds).zip(listed) {
            assert!(listed.starts_with(&format!("{name}: ")), "{done:?}");
            assert!(listed.contains(&format!(" by {hold}")), "{done:?}");
        }
        assert!(tokens.iter().all(|token| token.parse::<u64>().is_ok()));
        assert!(place.is_free("a") && place.is_free("b"));
    }
    // Who shares a lock has no token.
    let script = "echo $LEASEHOLD_HOLD; echo ${LEASEHOLD_TOKEN-none}";
    let done = place.done(&["run", "--kind", "read", "b", "a", "--", "sh", "-c", script]);
    let lines: Vec<_> = done.out.lines().collect();
    assert_eq!(
        (lines[0].split(' ').count(), lines[1]),
        (2, "none"),
        "{done:?}"
    );
}

fn a_descendant_keeps_every_lock_on_this_machine(place: &Place) {
    let script = "(until [ -e go ]; do sleep 0.02; done) > /dev/null 2>&1 &";
    let done = place.done(&["run", "a", "b", "--", "sh", "-c", script]);
    assert_eq!(done.code, 0, "{done:?}");
    let on_server = done.err.is_empty();
    for name in ["a", "b"] {
        assert_eq!(place.is_free(name), on_server, "{name}");
    }
    go(place);
    for name in ["a", "b"] {
        crate::support::eventually("it is free", || place.is_free(name));
    }
}

fn no_more_run_at_once_than_there_are_permits(place: &Place) {
    let options = ["--permits", "2"];
    let holders = ["a", "b"].map(|name| holder(place, name, &options));
    let refused = place.run(&["--permits", "2", "-n"], "true").done();
    assert_eq!(refused.code, 75, "{refused:?}");
    assert!(
        refused.err.contains("\"job\" has no available permits"),
        "{refused:?}"
    );
    let status = place.done(&["status", "job"]);
    assert!(
        status
            .out
            .starts_with("job: 0 available, 2 leased\n  held "),
        "{status:?}"
    );
    assert_eq!(
        status.out.matches("(sh, leasehold, pid ").count(),
        2,
        "{status:?}"
    );
    go(place);
    for holder in holders {
        assert_eq!(holder.done().code, 0);
    }
    assert_eq!(place.done(&["semaphore", "job"]).out, "2\n");
}

fn another_number_of_permits_is_refused(place: &Place) {
    assert_eq!(place.run(&["--permits", "2"], "true").done().code, 0);
    let refused = place.run(&["--permits", "3"], "true").done();
    assert_eq!(refused.code, 65, "{refused:?}");
    assert!(
        refused
            .err
            .contains("\"job\" has 2 permits, but --permits is 3"),
        "{refused:?}"
    );
    assert_eq!(place.done(&["semaphore", "job", "set", "3"]).code, 0);
    assert_eq!(place.run(&["--permits", "3"], "true").done().code, 0);
}

fn what_acquire_took_of_each_kind_is_renewed_and_released(place: &Place) {
    for options in [
        &["--kind", "mutex"][..],
        &["--kind", "fair", "--fenced"],
        &["--kind", "read"],
        &["--kind", "write", "--fenced"],
        &["--permits", "1"],
        &["--plain"],
    ] {
        let words = [&["acquire", "job", "--lease", "10m"], options].concat();
        let taken = place.done(&words);
        assert_eq!(taken.code, 0, "{taken:?}");
        let hold = taken.out.lines().next().expect("a hold");
        assert_eq!(
            taken.out.lines().count() == 2,
            options.contains(&"--fenced")
        );
        let renewed = place.done(&["renew", "job", "--hold", hold, "--lease", "1h"]);
        assert_eq!(renewed.code, 0, "{options:?}: {renewed:?}");
        let status = place.done(&["status", "job"]);
        assert!(status.out.contains("59m"), "{options:?}: {status:?}");
        let release = ["release", "job", "--hold", hold];
        let released = place.done(&release);
        assert_eq!(released.code, 0, "{options:?}: {released:?}");
        assert_eq!(place.done(&release).code, 76, "{options:?}");
        place.done(&["semaphore", "job", "delete"]);
        assert!(place.is_free("job"), "{options:?}");
    }
}

fn a_wait_for_a_permit_ends_with_the_first_that_is_free(place: &Place) {
    let holder = holder(place, "a", &["--permits", "1"]);
    assert_eq!(place.done(&["wait", "job", "--wait", "0s"]).code, 75);
    let waiter = place.start(&["semaphore", "job", "wait"]);
    go(place);
    assert_eq!(holder.done().code, 0);
    let done = waiter.done();
    assert_eq!(done.code, 0, "{done:?}");
}

fn a_killed_run_gives_its_permit_back_by_its_ttl(place: &Place) {
    let options = ["--permits", "2"];
    let mut killed = holder(place, "a", &[&options, SHORT_TTL].concat());
    // Only the killed holder's permit can expire within the hang guard.
    let options = ["--permits", "2", "--ttl", "1h"];
    let holder = holder(place, "b", &options);
    let next = place.run(&options, "true");
    assert_eq!(place.run(&["--permits", "2", "-n"], "true").done().code, 75);
    killed.signal("KILL");
    let done = next.done();
    assert_eq!(done.code, 0, "{done:?}");
    go(place);
    assert_eq!(holder.done().code, 0);
}

fn another_kind_is_refused_with_what_there_is(place: &Place) {
    place.done(&["acquire", "job", "--kind", "read", "--lease", "1h"]);
    let there = "; \"job\" is a read-write lock";
    for (options, told) in [
        (
            &["run", "job", "-n", "--", "true"][..],
            "; use --kind read or --kind write\n",
        ),
        (
            &["acquire", "job", "--permits", "2", "--lease", "1h"],
            "; use --kind read or --kind write\n",
        ),
        (&["status", "job", "--plain"], "; omit --plain\n"),
        (&["latch", "job", "count-down"], "\n"),
    ] {
        let refused = place.done(options);
        assert_eq!(refused.code, 65, "{refused:?}");
        assert!(
            refused.err.ends_with(&[there, told].concat()),
            "{refused:?}"
        );
    }
}

fn who_waits_for_any_kind_gets_it_when_it_is_broken(place: &Place) {
    for (holds, waits) in [
        (&["--kind", "mutex"][..], &["--kind", "mutex"][..]),
        (&["--kind", "read"], &["--kind", "write"]),
        (&["--kind", "write"], &["--kind", "read"]),
        (&["--permits", "1"], &["--permits", "1"]),
        (&["--plain"], &["--plain"]),
        (&["--kind", "fair"], &["--kind", "fair"]),
    ] {
        let taken = place.done(&[&["acquire", "job", "--lease", "1h"], holds].concat());
        assert_eq!(taken.code, 0, "{taken:?}");
        let mut waiter = place.run(waits, "true");
        waiter.wait_for_signal_handlers();
        let broken = place.done(&["unlock", "job", "--force"]);
        assert_eq!(broken.code, 0, "{waits:?}: {broken:?}");
        assert_eq!(waiter.done().code, 0, "{waits:?}");
        place.done(&["semaphore", "job", "delete"]);
    }
}
