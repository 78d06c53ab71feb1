//! Commands that manage processes of their own.

use crate::support::{Fixture, alive, eventually};

#[test]
fn run_says_which_process_it_terminates_because_of_an_exit_code() {
    let fixture = Fixture::redis();
    let script = "setsid sleep 600 & echo $! > service; exit 130";
    let result = fixture.run(&[], script).wait();
    let service = fixture.wait_for_file("service");
    assert_eq!(result.code, 130);
    assert!(
        result
            .stderr
            .contains(&format!("left, including pid {service}")),
        "{result:?}"
    );
    eventually("the service's exit", || !alive(&service));
}
