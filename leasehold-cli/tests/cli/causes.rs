//! Messages that name the likely cause of a failure.

use crate::run::recovery::{Holder, JOB};
use crate::support::{Fixture, eventually};

#[test]
fn a_rejected_login_names_a_mistake_without_quoting_it() {
    let fixture = Fixture::redis();
    fixture.server().command("CONFIG SET requirepass right");
    for (login, cause) in [
        (":${HIDDEN}", "not expanded"),
        (":$HIDDEN", "not expanded"),
        ("HIDDEN", "follows a colon"),
    ] {
        let url = fixture.server().url().replace("//", &format!("//{login}@"));
        let text = fixture.exec(&["status", "job", "--url", &url]).stderr;
        assert!(text.contains(cause) && !text.contains("HIDDEN"), "{text}");
    }
}

#[test]
fn an_empty_variable_and_a_quoted_command_are_named() {
    let fixture = Fixture::local();
    std::fs::write(fixture.file("env"), "LEASEHOLD_URL=\n").unwrap();
    for (arguments, cause) in [
        (["status", "job", "--url-file", "env"], "empty value"),
        (["run", "job", "--", "echo hi"], "use -c"),
    ] {
        let text = fixture.exec(&arguments).stderr;
        assert!(text.contains(cause), "{text}");
    }
}

#[test]
fn a_leader_that_has_stopped_renewing_is_marked() {
    let fixture = &Fixture::redis();
    let _leader = Holder::start(fixture, "elect --ttl 10h job", JOB);
    assert_eq!(fixture.exec(&["leader", "job"]).stderr, "");
    eventually("the holder's record", || {
        fixture
            .exec(&["status", "job", "--json"])
            .stdout
            .contains("\"stopped_renewing\":false")
    });
    fixture.server().command("ACL SETUSER default -pexpire");
    fixture.server().command("EXPIRE job 100");
    let output = fixture.exec(&["leader", "job"]);
    assert!(
        output.code == 0 && output.stderr.contains("stopped renewing"),
        "{output:?}"
    );
}

#[test]
fn a_service_that_is_terminated_after_a_handled_signal_is_named() {
    let fixture = Fixture::local();
    let script = "trap 'touch go' INT; echo > started; until [ -e go ]; do sleep 0.1; done; \
                  setsid sleep 600 & echo $! > service";
    let mut run = fixture.run(&["-q"], script);
    fixture.wait_for_file("started");
    run.signal("INT");
    let output = run.wait();
    let service = fixture.wait_for_file("service");
    assert!(
        output
            .stderr
            .contains(&format!("that it left, including pid {service}")),
        "{output:?}"
    );
}
