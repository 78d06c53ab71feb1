//! The released exit codes.

use leasehold_test::Port;

use super::{RedLock, assert_codes, leasehold};
use crate::support::{Fixture, Process, broken_pipe};

#[test]
fn exit_codes_are_unchanged() {
    let fixture = Fixture::redis();
    let closed = Port::reserve();
    let unreachable = format!("status k --url redis://127.0.0.1:{}", closed.number());
    let denied = format!(
        "status k --url redis://no:user@127.0.0.1:{}",
        fixture.server().port()
    );
    let expected = [
        (1, "status k"),
        (0, "wait k"),
        (0, "run k -- true"),
        (126, "run k -- /"),
        (127, "run k -- ./missing"),
        (0, "acquire k --lease 1h"),
        (0, "status k"),
        (75, "run -n k -- true"),
        (9, "run -n -E 9 k -- true"),
        (75, "acquire -n k --lease 1h"),
        (75, "wait k --wait 0"),
        (76, "renew k --hold 00000000-0000-0000-0000-000000000000:1"),
        (
            76,
            "release k --hold 00000000-0000-0000-0000-000000000000:1",
        ),
        (65, "counter k add 1"),
        (64, "unlock k"),
        (0, "unlock k --force"),
        (64, "status k --no-such-flag"),
        (75, "semaphore s acquire -n"),
        (0, "latch l set 1"),
        (75, "latch l set 1"),
        (75, "latch l wait -n"),
        (69, &unreachable),
        (77, &denied),
        (1, "doctor"),
    ];
    assert_codes(&fixture, &expected);
    for (code, script) in [
        (42, "exit 42"),
        (143, "kill -TERM $$"),
        (76, r#""$LEASEHOLD" unlock job --force"#),
        (70, r#""$LEASEHOLD" status job >/dev/full"#),
    ] {
        let result = fixture.run(&[], script).wait();
        assert_eq!(result.code, code, "{script}: {result:?}");
    }
    let no_scripts = [
        "--rename-command",
        "EVAL",
        "",
        "--rename-command",
        "EVALSHA",
        "",
    ];
    assert_eq!(
        leasehold(&Fixture::redis_with(&no_scripts), "status k").code,
        78
    );
}

#[test]
fn the_exit_codes_for_server_settings_are_unchanged() {
    let fixture = Fixture::redis_with(&["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"]);
    let server = fixture.server();
    server.command("ACL SETUSER app on >password ~other:* &* +@all");
    let denied = format!(
        "acquire k --lease 1h --url redis://app:password@127.0.0.1:{}",
        server.port()
    );
    assert_codes(&fixture, &[(78, "doctor"), (77, &denied)]);
}

#[test]
fn the_exit_code_for_a_broken_pipe_is_unchanged() {
    let fixture = Fixture::local();
    let mut status = fixture.leasehold(&["status", "k"]);
    assert_eq!(
        Process::spawn(status.stdout(broken_pipe())).wait().code,
        141
    );
}

#[test]
fn the_exit_codes_with_the_options_of_flock_are_unchanged() {
    let lines = [
        (0, "run --verbose -x -o k -c true"),
        (1, "run -s k -c false"),
        (0, "acquire k --lease 1h --kind read"),
        (0, "run -s -n k -- true"),
        (75, "run -x -n k -- true"),
        (75, "run -s -e --nonblock k -- true"),
        (0, "acquire m --lease 1h"),
        (75, "run -s --nb m -- true"),
        (75, "run -q --timeout 0 m -- true"),
        (1, "run -n -E 1 m -c true"),
    ];
    assert_codes(&Fixture::local(), &lines);
}

/// The label is how one client tells another that it holds the lock with `-s` or `-x`.
#[test]
fn a_holder_with_a_released_flock_label_is_busy_for_a_plain_run() {
    for (kind, label) in [("read", "l (shared)"), ("write", "l (exclusive)")] {
        let fixture = Fixture::local();
        let acquire = [
            "acquire",
            "k",
            "--lease=1h",
            "--kind",
            kind,
            "--label",
            label,
        ];
        assert_eq!(fixture.exec(&acquire).code, 0);
        assert_codes(&fixture, &[(75, "run -n k -- true")]);
    }
}

#[test]
fn the_exit_codes_of_jobs_are_unchanged() {
    let lines = [
        (1, "run --once-per 36500d k -- false"),
        (75, "run --once-per 36500d k -- true"),
        (0, "run --once-per 36500d -q -E 0 k -- false"),
        (0, "acquire m --lease 1h"),
        (75, "run --once-per 36500d m -- true"),
    ];
    assert_codes(&Fixture::local(), &lines);
}

#[test]
fn the_exit_codes_of_job_outcomes_are_unchanged() {
    let lines = [
        (1, "job k"),
        (1, "run --once-per 36500d k -- false"),
        (0, "job k"),
        (1, "job k --max-age 1h"),
        (0, "job k reset"),
        (0, "run --once-per 36500d k -- true"),
        (0, "job k --max-age 1h"),
        (76, "run --max-hold 200ms m -- sleep 600"),
    ];
    assert_codes(&Fixture::local(), &lines);
}

#[test]
fn the_exit_codes_of_values_and_of_unlocking_one_hold_are_unchanged() {
    let fixture = Fixture::local();
    let acquired = leasehold(&fixture, "acquire k --lease 1h");
    let hold = acquired.stdout.trim_end();
    let lines = [
        (1, "value k"),
        (0, &format!("value k set v --hold {hold}")),
        (0, "value k"),
        (0, &format!("value k delete --hold {hold}")),
        (1, "value k"),
        (0, &format!("unlock k --force --hold {hold}")),
        (76, &format!("unlock k --force --hold {hold}")),
        (76, &format!("value k set v --hold {hold}")),
    ];
    assert_codes(&fixture, &lines);
}

#[test]
fn the_exit_codes_of_elections_are_unchanged() {
    let (fixture, closed) = (Fixture::local(), Port::reserve());
    let url = format!("--url=redis://127.0.0.1:{}", closed.number());
    let lines = [
        (1, "leader k"),
        (0, "elect k -- true"),
        (126, "elect k -- /"),
        (127, "elect k -- ./missing"),
        (69, &format!("{url} elect k -- true")),
        (69, &format!("{url} leader k")),
    ];
    assert_codes(&fixture, &lines);
    for (code, script) in [
        (0, r#""$LEASEHOLD" leader k"#),
        (42, "exit 42"),
        (143, "kill -TERM $$"),
        (76, r#""$LEASEHOLD" unlock k --force"#),
    ] {
        let result = fixture.exec(&["elect", "k", "--", "sh", "-c", script]);
        assert_eq!(result.code, code, "{script}: {result:?}");
    }
}

#[test]
fn the_exit_codes_of_recover_are_unchanged() {
    let closed = Port::reserve();
    let line = "recover --once --recovery-dir dir";
    let unreachable = format!("{line} --url=redis://127.0.0.1:{}", closed.number());
    let lines = [(0, line), (64, "recover --once"), (69, &unreachable)];
    assert_codes(&Fixture::redis(), &lines);
}

#[test]
fn the_exit_code_of_top_without_a_terminal_is_unchanged() {
    assert_codes(&Fixture::local(), &[(64, "top")]);
}

#[tokio::test]
async fn the_exit_codes_on_a_red_lock_are_unchanged() {
    let (fixture, lock) = (Fixture::local(), RedLock::start().await);
    let expect = |code, line| assert_codes(&fixture, &[(code, &lock.on_all(line))]);
    expect(1, "status k");
    expect(0, "wait k");
    lock.hold_on(&fixture, 0);
    expect(69, "status k");
    lock.hold_on(&fixture, 1);
    expect(0, "status k");
    expect(0, "unlock k --force");
    expect(1, "status k");
}
