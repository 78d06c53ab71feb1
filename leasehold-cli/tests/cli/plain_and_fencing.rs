//! The plain format, shared with other libraries, and fencing tokens.

use crate::support::{Fixture, eventually};
use serde_json::Value;

const FOREIGN_ACQUIRE: &str = "SET job someone-else NX PX 3600000";
const PRINT_TOKEN: &str = "echo ${LEASEHOLD_TOKEN-none}";

on_each_store![
    a_plain_lock_is_renewed_and_released_by_its_hold_id,
    only_acquiring_a_plain_lock_requires_the_plain_flag,
    a_command_can_renew_the_plain_lock_of_its_run,
    fencing_tokens_increase,
    acquire_prints_the_token_as_text_and_json,
    a_nested_run_does_not_inherit_the_token,
];

fn a_plain_lock_is_renewed_and_released_by_its_hold_id(fixture: &Fixture) {
    let acquired = fixture.exec(&["acquire", "job", "--lease", "10m", "--plain"]);
    assert_eq!(acquired.code, 0, "{acquired:?}");
    let hold = acquired.stdout.trim();
    assert_eq!(fixture.run(&["-n", "--plain"], "true").wait().code, 75);
    let renewed = fixture.exec(&["renew", "job", "--hold", hold, "--lease", "1h", "--plain"]);
    assert_eq!(renewed.code, 0, "{renewed:?}");
    let status = status(fixture);
    assert_eq!(status["holders"][0]["hold"], hold);
    assert!(status["remaining_ms"].as_u64().expect("not a number") > 3_500_000);
    let release = ["release", "job", "--hold", hold, "--plain"];
    assert_eq!(fixture.exec(&release).code, 0);
    assert_eq!(status_code(fixture), 1);
    assert_eq!(fixture.exec(&release).code, 76);
}

fn only_acquiring_a_plain_lock_requires_the_plain_flag(fixture: &Fixture) {
    let acquired = fixture.exec(&["acquire", "job", "--lease", "1h", "--plain"]);
    let hold = acquired.stdout.trim();
    for (args, code) in [
        (&["run", "job", "-n", "--", "true"][..], 65),
        (&["acquire", "job", "--lease", "1h", "-n"], 65),
        // These subcommands detect the format.
        (&["renew", "job", "--hold", hold], 0),
        (&["status", "job"], 0),
        (&["wait", "job", "--wait", "0s"], 75),
    ] {
        let result = fixture.exec(args);
        assert_eq!(result.code, code, "{args:?}: {result:?}");
    }
    assert_eq!(fixture.exec(&["ls"]).stdout, "");
    let wait = ["wait", "job", "--plain", "--wait", "0s"];
    assert_eq!(fixture.exec(&wait).code, 75);
    assert_eq!(status(fixture)["holders"][0]["hold"], hold);
    assert_eq!(
        fixture.exec(&["unlock", "job", "--force", "--plain"]).code,
        0
    );
    assert_eq!(fixture.exec(&wait).code, 0);
    fixture.exec(&["acquire", "job", "--lease", "1h", "--plain"]);
    assert_eq!(fixture.exec(&["unlock", "job", "--force"]).code, 0);
    assert_eq!(status_code(fixture), 1);
}

fn a_command_can_renew_the_plain_lock_of_its_run(fixture: &Fixture) {
    let script = "$LEASEHOLD renew job --plain --hold $LEASEHOLD_HOLD --lease 1h && \
                  $LEASEHOLD status job --plain --json";
    let result = fixture.run(&["--plain"], script).wait();
    assert_eq!(result.code, 0, "{result:?}");
    let status: Value = serde_json::from_str(&result.stdout).expect("invalid JSON");
    assert!(status["remaining_ms"].as_u64().expect("not a number") > 3_500_000);
    assert!(status["holders"][0]["pid"].is_number(), "{result:?}");
    assert_eq!(status_code(fixture), 1);
}

fn fencing_tokens_increase(fixture: &Fixture) {
    let token = |options: &[&str]| number(&fixture.run(options, PRINT_TOKEN).wait().stdout);
    let first = token(&["--fenced"]);
    let second = token(&["--fenced"]);
    assert!(second > first, "{first} {second}");
    let plain = token(&["--fenced", "--plain"]);
    assert!(plain > second, "{second} {plain}");
}

fn acquire_prints_the_token_as_text_and_json(fixture: &Fixture) {
    let acquired = fixture.exec(&["acquire", "job", "--lease", "1h", "--fenced"]);
    let (hold, token) = acquired
        .stdout
        .split_once('\n')
        .expect("fewer than two lines");
    assert_eq!(fixture.exec(&["release", "job", "--hold", hold]).code, 0);
    // This is the script from the manual.
    let script = "taken=$($LEASEHOLD acquire job --lease 10m --fenced) || exit
                  hold=${taken%%[[:space:]]*} token=${taken##*[[:space:]]}
                  $LEASEHOLD release job --hold $hold && echo $token";
    let mut shell = std::process::Command::new("sh");
    fixture.configure(&mut shell);
    let scripted = crate::support::Process::spawn(shell.args(["-c", script])).wait();
    assert!(number(&scripted.stdout) > number(token), "{scripted:?}");
    let again = fixture.exec(&["acquire", "job", "--lease", "1h", "--fenced", "--json"]);
    let again: Value = serde_json::from_str(&again.stdout).expect("invalid JSON");
    assert!(number(again["token"].as_str().expect("not a UTF-8 string")) > number(token));
    let hold = again["hold"].as_str().expect("not a UTF-8 string");
    assert_eq!(fixture.exec(&["release", "job", "--hold", hold]).code, 0);
    let unfenced = fixture.exec(&["acquire", "job", "--lease", "1h", "--json"]);
    assert!(!unfenced.stdout.contains("token"), "{unfenced:?}");
}

fn a_nested_run_does_not_inherit_the_token(fixture: &Fixture) {
    let script = format!("{PRINT_TOKEN}; $LEASEHOLD run inner -- sh -c '{PRINT_TOKEN}'");
    let result = fixture.run(&["--fenced"], &script).wait();
    let (outer, inner) = result
        .stdout
        .split_once('\n')
        .expect("fewer than two lines");
    assert!(number(outer) > 0);
    assert_eq!(inner, "none\n", "{result:?}");
}

#[test]
fn a_foreign_plain_lock_and_ours_exclude_each_other() {
    let fixture = Fixture::redis();
    let server = fixture.server();
    assert_eq!(server.command(FOREIGN_ACQUIRE), "+OK\r\n");
    let busy = fixture.run(&["--plain", "-n"], "echo no").wait();
    assert_eq!((busy.code, busy.stdout.as_str()), (75, ""), "{busy:?}");
    assert_eq!(server.command("DEL job"), ":1\r\n");
    let mut holder = fixture.run(&["--plain"], "echo > held; exec sleep 60");
    fixture.wait_for_file("held");
    assert_eq!(server.command(FOREIGN_ACQUIRE), "$-1\r\n");
    holder.signal("TERM");
    assert_eq!(holder.wait().code, 143);
    assert_eq!(server.command(FOREIGN_ACQUIRE), "+OK\r\n");
}

#[test]
fn a_busy_lock_with_a_numeric_value_causes_no_warning() {
    let fixture = Fixture::redis();
    fixture.server().command("SET job 1 EX 600");
    for _ in 0..8 {
        let busy = fixture.run(&["--plain", "-w", "20ms"], "true").wait();
        assert!(
            busy.code == 75 && !busy.stderr.contains("warning"),
            "{busy:?}"
        );
    }
}

#[test]
fn a_plain_run_waits_for_a_foreign_release() {
    let fixture = Fixture::redis();
    assert_eq!(fixture.server().command(FOREIGN_ACQUIRE), "+OK\r\n");
    let waiter = fixture.start(&["run", "--plain", "job", "--", "echo", "mine"]);
    let subscribers = "PUBSUB NUMSUB leasehold_plain:{job}";
    eventually("the waiter to subscribe", || {
        fixture.server().command(subscribers).ends_with(":1\r\n")
    });
    assert_eq!(fixture.server().command("DEL job"), ":1\r\n");
    let result = waiter.wait();
    assert_eq!(
        (result.code, result.stdout.as_str()),
        (0, "mine\n"),
        "{result:?}"
    );
}

#[test]
fn the_status_of_a_foreign_plain_lock_shows_its_value() {
    let fixture = Fixture::redis();
    fixture.server().command(FOREIGN_ACQUIRE);
    let result = fixture.exec(&["status", "job", "--plain"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(
        result.stdout.starts_with("job: held by someone-else, 59m"),
        "{result:?}"
    );
    let status = status(&fixture);
    let holder = &status["holders"][0];
    assert_eq!(
        (&holder["hold"], &status["held"], &holder["pid"]),
        (&"someone-else".into(), &true.into(), &Value::Null)
    );
    fixture.server().command("SET job \"\\x1b[2J\\xff\"");
    let result = fixture.exec(&["status", "job", "--plain"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("no expiry"), "{result:?}");
    assert!(!result.stdout.contains('\u{1b}'), "{result:?}");
}

#[test]
fn the_exported_token_matches_the_counter_on_the_server() {
    let fixture = Fixture::redis();
    for options in [&["--fenced"][..], &["--fenced", "--plain"]] {
        let result = fixture.run(options, PRINT_TOKEN).wait();
        let reply = fixture.server().command("GET redisson_lock_token:{job}");
        assert_eq!(
            reply.lines().nth(1),
            Some(result.stdout.trim()),
            "{result:?}"
        );
    }
    // An unfenced acquisition does not increment the token.
    let before = fixture.server().command("GET redisson_lock_token:{job}");
    assert_eq!(fixture.run(&[], PRINT_TOKEN).wait().stdout, "none\n");
    let after = fixture.server().command("GET redisson_lock_token:{job}");
    assert_eq!(before, after);
}

fn number(text: &str) -> u64 {
    text.trim().parse().expect("not a number")
}

fn status(fixture: &Fixture) -> Value {
    let result = fixture.exec(&["status", "job", "--plain", "--json"]);
    serde_json::from_str(&result.stdout).expect("invalid JSON")
}

fn status_code(fixture: &Fixture) -> i32 {
    fixture.exec(&["status", "job", "--plain"]).code
}
