//! Basic use of the `leasehold` binary. The `cli` suite covers every subcommand.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]

#[macro_use]
mod support;

use support::Fixture;

on_each_store![run_holds_its_lock_until_the_command_exits];

fn run_holds_its_lock_until_the_command_exits(fixture: &Fixture) {
    let script = r#""$LEASEHOLD" status job; "$LEASEHOLD" run -n -E 7 job -- true"#;
    let result = fixture.run(&[], script).wait();
    assert!(result.stdout.contains("job: held by"), "{result:?}");
    assert_eq!(
        result.code, 7,
        "the second run must find the lock busy: {result:?}"
    );
    assert!(fixture.is_free("job"));
}
