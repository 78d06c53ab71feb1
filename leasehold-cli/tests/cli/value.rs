//! `leasehold value`.

use crate::support::Fixture;

on_each_store![
    a_job_keeps_a_checkpoint_under_any_exclusive_lock,
    only_a_current_exclusive_hold_changes_the_value,
];

fn a_job_keeps_a_checkpoint_under_any_exclusive_lock(fixture: &Fixture) {
    assert_eq!(fixture.exec(&["value", "job"]).code, 1);
    let script = "$LEASEHOLD value job set $(($($LEASEHOLD value job) - 1))";
    for options in [
        &[][..],
        &["-x"],
        &["--kind=fair"],
        &["--once-per=1h"],
        &["lock:z", "a:b"],
    ] {
        let result = fixture.run(options, script).wait();
        assert_eq!(result.code, 0, "{options:?}: {result:?}");
    }
    assert_eq!(fixture.exec(&["value", "job"]).stdout, "-5");
    let binary = r"printf 'a\0\377\n' >in; $LEASEHOLD value job set --stdin <in
                   $LEASEHOLD value job | cmp in && $LEASEHOLD value job delete";
    assert_eq!(fixture.run(&[], binary).wait().code, 0);
    assert_eq!(fixture.exec(&["value", "job"]).code, 1);
}

fn only_a_current_exclusive_hold_changes_the_value(fixture: &Fixture) {
    let hold = fixture.exec(&["acquire", "job", "--lease=1h"]).stdout;
    let set = |value| {
        fixture
            .exec(&["value", "job", "set", value, "--hold", &hold])
            .code
    };
    assert_eq!(set("first"), 0);
    assert_eq!(fixture.exec(&["release", "job", "--hold", &hold]).code, 0);
    assert_eq!(set("stale"), 76);
    assert_eq!(
        fixture
            .run(&["-s"], "$LEASEHOLD value job set x")
            .wait()
            .code,
        76
    );
    for (arguments, hint) in [
        ("other set x", "--hold"),
        ("job set", "--stdin"),
        ("job delete x", "only `set`"),
        ("job set x --value-ttl 0", "--value-ttl"),
        ("job set --stdin </dev/zero", "1048576"),
        (
            "job --url redis://127.0.0.1:1 --url redis://127.0.0.1:2",
            "RedLock",
        ),
    ] {
        let result = fixture
            .run(&[], &format!("$LEASEHOLD value {arguments}"))
            .wait();
        assert!(
            result.code == 64 && result.stderr.contains(hint),
            "{result:?}"
        );
    }
    assert_eq!(fixture.exec(&["value", "job"]).stdout, "first");
}

#[test]
fn a_dash_warns_and_a_closed_stdin_stores_nothing() {
    let fixture = Fixture::local();
    let script = "echo 42 | $LEASEHOLD value job set -; $LEASEHOLD value job set --stdin <&-
        $LEASEHOLD value job set --stdin 0>/dev/null";
    let result = fixture.run(&[], script).wait();
    assert_eq!(result.code, 64, "{result:?}");
    for message in ["use --stdin", "stdin is closed"] {
        assert!(result.stderr.contains(message), "{result:?}");
    }
    assert_eq!(fixture.exec(&["value", "job"]).stdout, "-");
}
