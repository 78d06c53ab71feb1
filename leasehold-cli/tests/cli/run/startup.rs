//! `run` in restricted or unusual environments.

use std::fs;
use std::process::Command;

use crate::support::{Fixture, Process, ProcessOutput};

fn shell(fixture: &Fixture, script: &str) -> ProcessOutput {
    let mut shell = Command::new("sh");
    fixture.configure(&mut shell);
    Process::spawn(shell.args(["-c", script])).wait()
}

#[test]
fn run_starts_through_the_dynamic_loader() {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    let loader = maps.split_whitespace().find(|path| path.contains("/ld-"));
    let script = format!("{} $LEASEHOLD run job -- echo ran", loader.unwrap());
    let result = shell(&Fixture::local(), &script);
    assert_eq!((result.code, &*result.stdout), (0, "ran\n"), "{result:?}");
}

#[test]
fn a_missing_proc_is_named_before_the_period_is_claimed() {
    let (fixture, run) = (Fixture::redis(), "$LEASEHOLD run --once-per 1h job -- true");
    let script = format!("unshare -rm sh -c 'mount -t tmpfs none /proc && {run}'");
    let result = shell(&fixture, &script);
    assert_eq!(result.code, 70, "{result:?}");
    assert!(result.stderr.contains("mount /proc"), "{result:?}");
    assert_eq!(shell(&fixture, run).code, 0);
}

#[test]
fn the_process_limit_causes_one_line_and_70_and_claims_no_period() {
    let fixture = Fixture::redis();
    // The limit does not apply to root. A user namespace has its own count of processes, and the
    // descriptor lets another user execute the binary.
    let is_root = rustix::process::getuid().is_root();
    let user = if is_root { "setpriv --reuid 65534" } else { "" };
    for (host, options) in [
        ("127.0.0.1", ""),
        ("localhost", ""),
        ("127.0.0.1", "--once-per 36500d --tz UTC"),
    ] {
        let url = format!("redis://{host}:{}", fixture.server().port());
        let enough = (1..12).find(|limit| {
            let script = format!(
                "{user} unshare --user prlimit --nproc={limit} \
                 /proc/self/fd/3 run --url {url} {options} job -- true 3< $LEASEHOLD"
            );
            let result = shell(&fixture, &script);
            let outcome = (result.code, result.stderr.lines().count());
            assert!(matches!(outcome, (0, 0) | (70, 1)), "{limit}: {result:?}");
            assert!(fixture.is_free("job"));
            result.code == 0
        });
        assert!(enough > Some(1), "{enough:?}");
    }
}

#[test]
fn a_worker_that_proc_hides_is_terminated() {
    // As with `hidepid`, nothing can be read about the worker.
    let fixture = Fixture::redis();
    let job = "sleep 600 & mount -t tmpfs none /proc/$! && kill -KILL $$";
    let result = shell(
        &fixture,
        &format!("unshare -rm $LEASEHOLD run job -- sh -c '{job}'"),
    );
    assert_eq!(result.code, 137, "{result:?}");
}

#[test]
fn a_short_run_removes_its_wake_up_socket() {
    let fixture = Fixture::local();
    assert_eq!(fixture.run(&[], "true").wait().code, 0);
    assert_eq!(fs::read_dir(fixture.file("locks/w")).unwrap().count(), 0);
}

#[test]
fn the_command_is_found_and_started_as_by_a_shell() {
    let fixture = Fixture::local();
    for (code, script) in [
        (
            4,
            r"printf 'exit 4\n\0' >s; chmod +x s; $LEASEHOLD run a -- ./s",
        ),
        (
            0,
            "PATH=/$(printf %05000d 0):$PATH $LEASEHOLD run a -- true",
        ),
        (127, "PATH=/dev/null $LEASEHOLD run a -- true"),
    ] {
        assert_eq!(shell(&fixture, script).code, code, "{script}");
    }
}

#[test]
fn a_full_disk_or_too_few_descriptors_cause_one_line_and_70() {
    let fixture = Fixture::local();
    for script in [
        "$LEASEHOLD --help >/dev/full",
        "prlimit --nofile=6 $LEASEHOLD run a -- true",
    ] {
        let result = shell(&fixture, script);
        assert_eq!(
            (result.code, result.stderr.lines().count()),
            (70, 1),
            "{result:?}"
        );
    }
}
