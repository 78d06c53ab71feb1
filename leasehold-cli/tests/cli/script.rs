//! The subcommands for shell scripts, on each store: `wait`, `acquire`, `renew` and `release`.

use std::time::Duration;

use crate::support::{Fixture, Process, SHORT_TTL, SHORT_WAIT, broken_pipe, timed};

on_each_store![
    wait_returns_when_the_lock_is_free,
    a_wait_timeout_exits_with_75_or_the_conflict_exit_code,
    wait_does_not_acquire_the_lock,
    an_acquired_lock_is_held_until_it_is_released,
    an_acquired_lock_expires_with_its_lease,
    renew_extends_and_never_shortens_the_lease,
    release_and_renew_reject_another_hold_id,
    acquire_waits_for_the_lock_or_exits_with_75,
    acquire_releases_the_lock_if_it_cannot_print_the_hold_id,
    a_signal_cancels_acquire_and_leaves_no_hold,
    a_command_can_renew_and_release_the_lock_of_its_run,
];

fn wait_returns_when_the_lock_is_free(fixture: &Fixture) {
    let mut holder = fixture.run(&[], "echo > held; exec sleep 60");
    fixture.wait_for_file("held");
    let mut shell = std::process::Command::new("sh");
    fixture.configure(&mut shell);
    let script = "echo > started; $LEASEHOLD wait job && echo free";
    let waiter = Process::spawn(shell.args(["-c", script]));
    fixture.wait_for_file("started");
    holder.signal("TERM");
    let result = waiter.wait();
    assert_eq!(
        (result.code, result.stdout.as_str()),
        (0, "free\n"),
        "{result:?}"
    );
    assert_eq!(holder.wait().code, 143);
}

fn a_wait_timeout_exits_with_75_or_the_conflict_exit_code(fixture: &Fixture) {
    assert_eq!(fixture.exec(&["wait", "job", "--wait", "0s"]).code, 0);
    let mut holder = fixture.run(&[], "echo > held; exec sleep 60");
    fixture.wait_for_file("held");
    let (result, elapsed) = timed(|| fixture.exec(&["wait", "job", "--wait", "300ms"]));
    assert_eq!(result.code, 75, "{result:?}");
    assert!(
        result.stderr.contains("\"job\" is still held"),
        "{result:?}"
    );
    assert!(elapsed >= Duration::from_millis(300), "{elapsed:?}");
    assert_eq!(
        fixture
            .exec(&["wait", "job", "--wait", "0s", "-E", "0"])
            .code,
        0
    );
    holder.signal("TERM");
    assert_eq!(holder.wait().code, 143);
}

fn wait_does_not_acquire_the_lock(fixture: &Fixture) {
    let script = "$LEASEHOLD wait job --wait 100ms; $LEASEHOLD status job --json";
    let result = fixture
        .run(&[], &format!("echo $LEASEHOLD_HOLD; {script}"))
        .wait();
    let (hold, status) = result
        .stdout
        .split_once('\n')
        .expect("fewer than two lines");
    assert!(status.contains(hold), "{result:?}");
    assert!(fixture.is_free("job"));
}

fn an_acquired_lock_is_held_until_it_is_released(fixture: &Fixture) {
    let acquired = fixture.exec(&["acquire", "job", "--lease", "1h"]);
    assert_eq!(acquired.code, 0, "{acquired:?}");
    let hold = acquired.stdout.trim();
    let status = fixture.exec(&["status", "job"]);
    assert!(status.stdout.contains(hold), "{status:?}");
    assert_eq!(fixture.run(&["-n"], "true").wait().code, 75);
    let released = fixture.exec(&["release", "job", "--hold", hold]);
    assert_eq!(
        (released.code, released.stdout.as_str()),
        (0, ""),
        "{released:?}"
    );
    assert!(fixture.is_free("job"));
    let again = fixture.exec(&["release", "job", "--hold", hold]);
    assert_eq!(again.code, 76, "{again:?}");
}

fn an_acquired_lock_expires_with_its_lease(fixture: &Fixture) {
    let acquired = fixture.exec(&["acquire", "job", "--lease", "1500ms"]);
    assert_eq!(acquired.code, 0, "{acquired:?}");
    assert_eq!(fixture.exec(&["wait", "job", "--wait", "10m"]).code, 0);
    let late = fixture.exec(&["renew", "job", "--hold", acquired.stdout.trim()]);
    assert_eq!(late.code, 76, "{late:?}");
    assert!(fixture.is_free("job"), "the renewal recreated the lock");
}

fn renew_extends_and_never_shortens_the_lease(fixture: &Fixture) {
    let remaining = || {
        let result = fixture.exec(&["status", "job", "--json"]);
        let status: serde_json::Value = serde_json::from_str(&result.stdout).expect("invalid JSON");
        Duration::from_millis(status["remaining_ms"].as_u64().expect("not a number"))
    };
    let acquired = fixture.exec(&["acquire", "job", "--lease", "10m"]);
    let hold = acquired.stdout.trim();
    let renewed = fixture.exec(&["renew", "job", "--hold", hold, "--lease", "1h"]);
    assert_eq!(
        (renewed.code, renewed.stdout.as_str()),
        (0, ""),
        "{renewed:?}"
    );
    assert!(remaining() > Duration::from_secs(3500));
    assert_eq!(fixture.exec(&["renew", "job", "--hold", hold]).code, 0);
    assert!(remaining() > Duration::from_secs(3500));
}

fn release_and_renew_reject_another_hold_id(fixture: &Fixture) {
    let acquired = fixture.exec(&["acquire", "job", "--lease", "1h"]);
    let other_hold = "00000000-0000-4000-8000-000000000000:1";
    assert_eq!(
        fixture.exec(&["release", "job", "--hold", other_hold]).code,
        76
    );
    assert_eq!(
        fixture.exec(&["renew", "job", "--hold", other_hold]).code,
        76
    );
    let status = fixture.exec(&["status", "job"]);
    assert!(status.stdout.contains(acquired.stdout.trim()), "{status:?}");
}

fn acquire_waits_for_the_lock_or_exits_with_75(fixture: &Fixture) {
    let mut holder = fixture.run(&[], "echo > held; exec sleep 60");
    fixture.wait_for_file("held");
    assert_eq!(
        fixture
            .exec(&["acquire", "job", "--lease", "1h", "-n"])
            .code,
        75
    );
    let busy = [
        "acquire", "job", "--lease", "1h", "--wait", SHORT_WAIT, "-E", "9",
    ];
    let busy = fixture.exec(&busy);
    assert_eq!((busy.code, busy.stdout.as_str()), (9, ""), "{busy:?}");
    let waiter = fixture.start(&["acquire", "job", "--lease", "1h", "--json"]);
    holder.signal("TERM");
    let result = waiter.wait();
    let acquired: serde_json::Value = serde_json::from_str(&result.stdout).expect("invalid JSON");
    assert_eq!(acquired["name"], "job", "{result:?}");
    let hold = acquired["hold"].as_str().expect("not a UTF-8 string");
    assert_eq!(fixture.exec(&["release", "job", "--hold", hold]).code, 0);
    assert_eq!(holder.wait().code, 143);
}

fn acquire_releases_the_lock_if_it_cannot_print_the_hold_id(fixture: &Fixture) {
    let writer = broken_pipe();
    let mut command = fixture.leasehold(&["acquire", "job", "--lease", "1h"]);
    assert_eq!(Process::spawn(command.stdout(writer)).wait().code, 141);
    assert!(fixture.is_free("job"));
}

fn a_signal_cancels_acquire_and_leaves_no_hold(fixture: &Fixture) {
    let mut holder = fixture.run(&[], "echo > held; exec sleep 60");
    fixture.wait_for_file("held");
    let mut waiter = fixture.start(&["acquire", "job", "--lease", "1h"]);
    waiter.wait_for_signal_handlers();
    waiter.signal("INT");
    let result = waiter.wait();
    assert_eq!((result.code, result.signal), (130, Some(2)), "{result:?}");
    holder.signal("TERM");
    assert_eq!(holder.wait().code, 143);
    assert!(fixture.is_free("job"));
}

fn a_command_can_renew_and_release_the_lock_of_its_run(fixture: &Fixture) {
    let script = "$LEASEHOLD renew job --hold $LEASEHOLD_HOLD && \
                  $LEASEHOLD release job --hold $LEASEHOLD_HOLD; exec sleep 60";
    let result = fixture.run(SHORT_TTL, script).wait();
    // Any process that knows the hold ID can release the lock. `run` must then terminate the
    // command.
    assert_eq!(result.code, 76, "{result:?}");
    assert!(fixture.is_free("job"));
}
