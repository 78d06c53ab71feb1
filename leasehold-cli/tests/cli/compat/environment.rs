//! The released environment variables that the parser does not list.

use std::fs;

use leasehold::HoldId;
use leasehold_test::{Server, TestCa};
use serde_json::Value;

use super::leasehold;
use crate::support::{Fixture, Process};

/// Runs `line`, which ends with `--`, and returns the values that its command finds in `variables`.
#[track_caller]
fn received(fixture: &Fixture, line: &str, variables: &str) -> Vec<String> {
    let result = leasehold(fixture, &format!("{line} printenv --null {variables}"));
    assert_eq!(result.code, 0, "{line}: {result:?}");
    result
        .stdout
        .split_terminator('\0')
        .map(str::to_owned)
        .collect()
}

/// Returns the absolute path of one of the fixture's files, as the binary resolves it.
fn absolute(fixture: &Fixture, name: &str) -> String {
    let directory = fs::canonicalize(fixture.file("")).unwrap();
    directory.join(name).display().to_string()
}

#[test]
fn the_environment_of_the_command_is_unchanged() {
    let fixture = Fixture::local();
    let script = "printenv LEASEHOLD_NAME LEASEHOLD_HOLD LEASEHOLD_TOKEN LEASEHOLD_PREFIX";
    let result = fixture.run(&["--fenced", "--prefix", "p:"], script).wait();
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
fn the_environment_of_a_job_and_of_several_locks_is_unchanged() {
    let fixture = Fixture::local();
    for (line, names) in [
        ("run --fenced --once-per 1h k --", "k"),
        ("run --fenced b a --", "a\nb"),
    ] {
        let values = received(
            &fixture,
            line,
            "LEASEHOLD_NAME LEASEHOLD_HOLD LEASEHOLD_TOKEN",
        );
        assert_eq!(values[0], names);
        let holds = values[1]
            .lines()
            .map(|hold| hold.parse::<HoldId>().unwrap());
        let tokens = values[2].lines().map(|token| token.parse::<u64>().unwrap());
        let locks = names.lines().count();
        assert_eq!((holds.count(), tokens.count()), (locks, locks));
    }
}

#[test]
fn the_period_in_the_environment_of_a_job_is_unchanged() {
    let values = received(
        &Fixture::local(),
        "run --once-per 36500d --tz UTC k --",
        "LEASEHOLD_PERIOD_START LEASEHOLD_PERIOD_END",
    );
    assert_eq!(values, ["1970-01-01T00:00:00Z", "2069-12-07T00:00:00Z"]);
}

#[test]
fn the_environment_of_a_leader_is_unchanged() {
    let script = r#"printenv LEASEHOLD_NAME LEASEHOLD_PREFIX LEASEHOLD_HOLD LEASEHOLD_TOKEN
                    "$LEASEHOLD" leader k --json"#;
    let result = Fixture::local().exec(&["elect", "--prefix=p:", "k", "--", "sh", "-c", script]);
    let [name, prefix, hold, token, json] = result.stdout.lines().collect::<Vec<_>>()[..] else {
        panic!("{result:?}");
    };
    let json: Value = serde_json::from_str(json).unwrap();
    assert_eq!((name, prefix), ("k", "p:"));
    assert_eq!(json["leader"]["hold"], hold);
    assert_eq!(json["leader"]["term"], token);
}

#[tokio::test]
async fn the_connection_variables_of_the_command_are_unchanged() {
    let (fixture, ca) = (Fixture::local(), TestCa::new());
    let args = ca.server_args_with(&fixture.file(""), &ca.sign(&["cache"]));
    let server = Server::start_with(&args.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let url = format!("rediss://127.0.0.1:{}", server.secure_port());
    fs::write(fixture.file("url"), &url).unwrap();

    let line = "run --url-file=url --cacert=ca.pem --cert=server.pem --key=server.key --sni=cache \
                --replicas=0 --map-address=a=b --sharded-pubsub=0 --longest-lease=1m k --";
    let released = [
        ("LEASEHOLD_URL", url.clone()),
        ("LEASEHOLD_URL_FILE", absolute(&fixture, "url")),
        ("LEASEHOLD_CACERT", absolute(&fixture, "ca.pem")),
        ("LEASEHOLD_CERT", absolute(&fixture, "server.pem")),
        ("LEASEHOLD_KEY", absolute(&fixture, "server.key")),
        ("LEASEHOLD_TLS_SERVER_NAME", "cache".to_owned()),
        ("LEASEHOLD_REPLICAS", "0".to_owned()),
        ("LEASEHOLD_MAP_ADDRESS", "a=b".to_owned()),
        ("LEASEHOLD_SHARDED_PUBSUB", "no".to_owned()),
        ("LEASEHOLD_LONGEST_LEASE", "60000ms".to_owned()),
    ];
    let (variables, values): (Vec<_>, Vec<_>) = released.into_iter().unzip();
    assert_eq!(received(&fixture, line, &variables.join(" ")), values);

    let line = format!("run --url={url} --insecure k --");
    assert_eq!(
        received(&fixture, &line, "LEASEHOLD_URL"),
        [url + "#insecure"]
    );
}

#[test]
fn the_variables_that_select_the_store_are_unchanged() {
    let fixture = Fixture::local();
    let url = |name| format!("local:{}", absolute(&fixture, name));
    fs::write(fixture.file("url"), url("from-file")).unwrap();
    for (variable, value, directory) in [
        ("LEASEHOLD_DIR", "from-dir", "from-dir"),
        ("LEASEHOLD_URL", &url("from-url"), "from-url"),
        ("LEASEHOLD_URL_FILE", "url", "from-file"),
    ] {
        let mut acquire = fixture.leasehold(&["acquire", "k", "--lease=1h"]);
        assert_eq!(Process::spawn(acquire.env(variable, value)).wait().code, 0);
        let status = fixture.exec(&["status", "k", "--url", &url(directory)]);
        assert_eq!(status.code, 0, "{variable}: {status:?}");
    }
    let mut run = fixture.leasehold(&["run", "k", "--", "printenv", "LEASEHOLD_DIR"]);
    let result = Process::spawn(run.env("LEASEHOLD_DIR", "relative")).wait();
    assert_eq!(result.stdout.trim_end(), absolute(&fixture, "relative"));
}

#[test]
fn a_command_string_runs_with_the_shell_variable() {
    let fixture = Fixture::local();
    let mut run = fixture.leasehold(&["run", "k", "-c", "script"]);
    let result = Process::spawn(run.env("SHELL", "/bin/echo")).wait();
    assert_eq!(result.stdout, "-c script\n");
}

#[test]
fn the_variable_that_selects_the_log_level_is_unchanged() {
    let fixture = Fixture::local();
    for (level, is_logged) in [("off", false), ("debug", true)] {
        let mut run = fixture.leasehold(&["run", "k", "--", "true"]);
        let result = Process::spawn(run.env("LEASEHOLD_LOG", level)).wait();
        assert_eq!(result.stderr.contains("DEBUG"), is_logged, "{result:?}");
    }
}
