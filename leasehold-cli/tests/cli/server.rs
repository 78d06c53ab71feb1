//! What only a server can do to `leasehold run`.

use std::time::Duration;

use crate::support::{Place, alive, eventually, reaped, timed};

/// The default call timeout: how long a release, or closing the client, waits for a stopped server.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The end of the message when `run` abandons a release. A release that timed out adds its error.
const RELEASE_ABANDONED: &str = "not confirmed, so the lock may remain until its TTL expires\n";

#[test]
fn a_silent_server_ends_the_command_before_the_lease_is_over() {
    let place = Place::redis();
    let run = place.run(&["--ttl", "5s"], "echo $$ > pid; exec sleep 60");
    let command = place.read("pid");
    place.server().signal("STOP");
    eventually("the end of the command", || !alive(&command));
    let done = run.done();
    place.server().signal("CONT");
    assert_eq!(done.code, 76, "{done:?}");
    // Had the lease expired before the SIGTERM, the message would be "lost".
    assert!(done.err.contains("about to expire"), "{done:?}");
}

#[test]
fn a_deleted_key_ends_the_command_within_a_third_of_the_ttl() {
    let place = Place::redis();
    // The grace period starts before the second renewal is due. So `run` reports "lost" only
    // if the first renewal detects the deletion, and "about to expire" otherwise.
    let options = ["--ttl", "6s", "--grace", "2200ms"];
    let run = place.run(&options, "echo $$ > pid; exec sleep 60");
    let command = place.read("pid");
    assert_eq!(place.server().command("DEL job"), ":1\r\n");
    eventually("the end of the command", || !alive(&command));
    let done = run.done();
    assert_eq!(done.code, 76, "{done:?}");
    assert!(done.err.contains("lost the lock on \"job\""), "{done:?}");
}

#[test]
fn a_standard_error_that_nobody_reads_does_not_delay_the_end() {
    use std::io::Write;
    let place = Place::redis();
    let (reader, mut writer) = std::io::pipe().unwrap();
    let script = "exec 2> log; echo $$ > pid; exec sleep 60";
    let options = ["run", "--ttl", "1h", "--grace", "100ms"];
    let words = [&options[..], &["job", "--", "sh", "-c", script]].concat();
    let mut command = place.leasehold(&words);
    let run = crate::support::Running::spawn(command.stderr(writer.try_clone().unwrap()));
    let command = place.read("pid");
    // As much as a pipe takes.
    writer.write_all(&[0; 65_536]).unwrap();
    place.done(&["unlock", "job", "--force"]);
    // The client revalidates its hold when it reconnects. The lease outlasts the hang guard, so the
    // command ends only if `run` notifies the supervisor before it blocks on standard error.
    place.server().command("CLIENT KILL TYPE normal");
    eventually("the end of the command", || !alive(&command));
    drop(reader);
    assert_eq!(run.done().code, 76);
}

#[test]
fn a_refused_login_gives_77() {
    let place = Place::redis_with(&["--requirepass", "open sesame"]);
    let done = place.run(&[], "echo no").done();
    assert_eq!((done.code, done.out.as_str()), (77, ""), "{done:?}");
    let url = format!("redis://:wrong-one@127.0.0.1:{}", place.server().port());
    let done = place.done(&["--url", &url, "run", "job", "--", "true"]);
    assert_eq!(done.code, 77, "{done:?}");
    assert!(!done.err.contains("wrong-one"), "{done:?}");
}

#[test]
fn the_command_does_not_see_the_password() {
    let place = Place::redis_with(&["--requirepass", "sesame"]);
    let url = format!("redis://:sesame@127.0.0.1:{}", place.server().port());
    let mut command = place.leasehold(&["run", "job", "--", "sh", "-c", "env; $LEASEHOLD ls"]);
    let done = crate::support::Running::spawn(command.env("LEASEHOLD_URL", url)).done();
    assert!(!done.out.contains("sesame"), "{done:?}");
    // The inner one is refused; it does not fall back to this machine.
    assert_eq!(done.code, 77, "{done:?}");
}

#[test]
fn a_silent_server_ends_a_bounded_wait_with_69() {
    let place = Place::redis();
    let server = place.server();
    assert_eq!(place.done(&["acquire", "job", "--lease", "1h"]).code, 0);
    server.command("CONFIG RESETSTAT");
    let waiter = place.start(&["wait", "job", "--wait", "3s"]);
    eventually("the waiter's first poll", || {
        server.command("INFO commandstats").contains("cmdstat_pttl")
    });
    server.signal("STOP");
    assert_eq!(waiter.done().code, 69);
}

#[test]
fn a_dead_server_holds_the_end_up_no_longer_than_the_lease() {
    let place = Place::redis();
    let script = "echo > held; until [ -e go ]; do sleep 0.02; done; exit 5";
    let run = place.run(&["--lease", "2500ms", "--grace", "10ms"], script);
    place.read("held");
    place.server().signal("STOP");
    std::fs::write(place.file("go"), "").unwrap();
    let (done, took) = timed(|| run.done());
    place.server().signal("CONT");
    assert_eq!(done.code, 5, "{done:?}");
    assert!(done.err.ends_with(RELEASE_ABANDONED), "{done:?}");
    assert!(took < CALL_TIMEOUT, "{took:?}");
}

#[test]
fn the_second_signal_ends_what_a_dead_server_holds_up() {
    let place = Place::redis();
    let mut run = place.run(&["--ttl", "1h"], "echo $PPID > supervisor; exec sleep 60");
    let supervisor = place.read("supervisor");
    place.server().signal("STOP");
    run.signal("TERM");
    // Until `run` has reaped the supervisor, it may still forward the second signal to it.
    eventually("the end of the supervisor", || reaped(&supervisor));
    run.signal("TERM");
    let (done, took) = timed(|| run.done());
    place.server().signal("CONT");
    assert_eq!(done.code, 143, "{done:?}");
    assert!(done.err.ends_with(RELEASE_ABANDONED), "{done:?}");
    assert!(took < CALL_TIMEOUT, "{took:?}");
}

#[test]
fn a_nested_leasehold_works_at_the_same_server() {
    let place = Place::redis();
    let url = place.server().url();
    let script = "$LEASEHOLD status job --json";
    let words = ["--url", &url, "run", "job", "--", "sh", "-c", script];
    let mut command = place.leasehold(&words);
    let done = crate::support::Running::spawn(command.env_remove("LEASEHOLD_URL")).done();
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
    assert!(done.out.contains("\"held\":true"), "{done:?}");
}

#[test]
fn a_key_of_another_type_gives_65_and_is_left_alone() {
    let place = Place::redis();
    place.server().command("SET job precious");
    assert_eq!(place.run(&["-n"], "true").done().code, 65);
    assert_eq!(place.done(&["unlock", "job", "--force"]).code, 65);
    assert!(place.server().command("GET job").contains("precious"));
}

#[test]
fn a_server_url_needs_no_remark() {
    let place = Place::redis();
    let done = place.done(&["--require-distributed", "run", "job", "--", "true"]);
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
}

#[test]
fn a_grandchild_does_not_keep_the_lock_of_a_server() {
    let place = Place::redis();
    let done = place
        .run(&[], "sleep 60 >/dev/null 2>&1 & echo $! > child")
        .done();
    assert_eq!(done.code, 0, "{done:?}");
    assert!(alive(&place.read("child")));
    assert!(place.is_free("job"));
    crate::support::kill("TERM", &place.read("child"));
}

#[test]
fn a_failed_renewal_is_reported_with_the_servers_reason() {
    let place = Place::redis();
    let run = place.run(
        &["--ttl", "6s", "--grace", "500ms"],
        "echo $$ > pid; exec sleep 60",
    );
    let command = place.read("pid");
    place.server().command("CONFIG SET min-replicas-to-write 1");
    eventually("the end of the command", || !alive(&command));
    place.server().command("CONFIG SET min-replicas-to-write 0");
    let done = run.done();
    assert_eq!(done.code, 76, "{done:?}");
    let reason = done
        .err
        .lines()
        .find(|line| line.contains("cannot renew \"job\""));
    assert!(
        reason.is_some_and(|line| line.contains("NOREPLICAS")),
        "{done:?}"
    );
}
