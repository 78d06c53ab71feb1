//! `leasehold run`, on each store.

mod kill;
pub(crate) mod shutdown;

use crate::support::{
    Done, Place, Running, SHORT_TTL, SHORT_WAIT, alive, eventually, reaped, timed,
};
use std::time::Duration;

/// A fixed lease that leaves more than a second both before and after the supervisor's `SIGTERM`.
const SHORT_LEASE: &[&str] = &["--lease", "3500ms", "--grace", "1500ms"];

on_each_store![
    the_exit_code_is_that_of_the_command,
    a_signal_that_ends_the_command_gives_128_and_its_number,
    a_key_that_ends_the_command_ends_run_by_the_same_signal,
    a_command_that_cannot_start_gives_126_or_127,
    a_script_without_a_first_line_runs_in_a_shell,
    a_busy_lock_gives_75_or_the_code_that_was_asked_for,
    the_command_sees_the_lock_and_the_hold,
    a_wait_for_the_run_around_it_is_told,
    a_waiter_runs_after_the_holder,
    the_lock_is_free_when_the_command_has_ended,
    eight_processes_count_exactly,
    a_broken_lock_ends_the_command_and_gives_76,
    a_fixed_lease_ends_the_command_before_it_is_over,
    an_expiring_lease_kills_processes_that_ignore_term,
    a_signal_is_passed_to_the_group_of_the_command,
    a_signal_ends_the_wait_and_leaves_nothing,
    the_death_of_run_ends_the_command_and_its_descendants,
    the_death_of_the_supervisor_ends_the_command,
    a_dead_supervisor_gives_the_command_no_time_beyond_the_lease,
    a_stopped_supervisor_cannot_keep_the_command_beyond_the_hold,
    a_hung_run_cannot_keep_the_command_beyond_the_lease,
    a_minimal_hold_outlasts_the_command,
    a_signal_cuts_a_minimal_hold_short,
    a_signal_that_the_command_got_cuts_a_minimal_hold_short,
    an_orphan_that_ends_in_a_minimal_hold_is_no_zombie,
    the_command_has_no_descriptors_of_ours,
    an_ignored_signal_stays_ignored,
];

fn the_exit_code_is_that_of_the_command(place: &Place) {
    let done = place.run(&[], "echo in; exit 7").done();
    assert_eq!((done.code, done.out.as_str()), (7, "in\n"), "{done:?}");
    assert_eq!(place.run(&[], "exit 255").done().code, 255);
    assert_eq!(place.run(&[], "true").done().code, 0);
}

fn a_signal_that_ends_the_command_gives_128_and_its_number(place: &Place) {
    assert_eq!(place.run(&[], "kill -TERM $$").done().code, 143);
    assert_eq!(place.run(&[], "kill -KILL $$").done().code, 137);
}

fn a_key_that_ends_the_command_ends_run_by_the_same_signal(place: &Place) {
    for (key, number) in [("INT", 2), ("QUIT", 3)] {
        let done = place.run(&[], &format!("kill -{key} $$")).done();
        assert_eq!(
            (done.code, done.signal),
            (128 + number, Some(number)),
            "{done:?}"
        );
        assert!(place.is_free("job"));
    }
    // Everything else is told by the code.
    assert_eq!(place.run(&[], "kill -TERM $$").done().signal, None);
}

fn a_command_that_cannot_start_gives_126_or_127(place: &Place) {
    let missing = place.done(&["run", "job", "--", "/no/such/program"]);
    assert_eq!(missing.code, 127, "{missing:?}");
    assert!(missing.err.contains("/no/such/program"), "{missing:?}");
    let unfit = place.done(&["run", "job", "--", "/etc/passwd"]);
    assert_eq!(unfit.code, 126, "{unfit:?}");
    assert!(place.is_free("job"));
}

fn a_script_without_a_first_line_runs_in_a_shell(place: &Place) {
    // A child writes the files. A descriptor opened here could leak into a process that another
    // thread is spawning, and executing the file would then fail with ETXTBSY.
    let write = r"echo 'echo $1 $LEASEHOLD_NAME; exit 4' > script
                  printf '\177ELF\0of another machine' > program
                  chmod 755 script program";
    assert_eq!(place.run(&[], write).done().code, 0);
    let path = place.file("script");
    let done = place.done(&["run", "job", "--", path.to_str().expect("text"), "one"]);
    assert_eq!((done.code, done.out.as_str()), (4, "one job\n"), "{done:?}");
    let mut by_name = place.leasehold(&["run", "job", "--", "script", "two"]);
    let path = std::env::join_paths([place.file(""), "/usr/bin".into()]).expect("a path");
    let done = Running::spawn(by_name.env("PATH", path)).done();
    assert_eq!((done.code, done.out.as_str()), (4, "two job\n"), "{done:?}");
    let unfit = place.done(&["run", "job", "--", "./program"]);
    assert_eq!(unfit.code, 126, "{unfit:?}");
}

fn a_busy_lock_gives_75_or_the_code_that_was_asked_for(place: &Place) {
    let mut holder = place.run(&[], "echo > held; exec sleep 60");
    place.read("held");
    let busy = place.run(&["-n"], "echo no").done();
    assert_eq!((busy.code, busy.out.as_str()), (75, ""), "{busy:?}");
    assert_eq!(place.run(&["--wait", SHORT_WAIT], "true").done().code, 75);
    assert_eq!(place.run(&["-n", "-E", "9"], "true").done().code, 9);
    assert_eq!(place.run(&["-n", "-E", "0"], "exit 1").done().code, 0);
    holder.signal("TERM");
    assert_eq!(holder.done().code, 143);
    assert_eq!(place.run(&["-n"], "true").done().code, 0);
}

fn the_command_sees_the_lock_and_the_hold(place: &Place) {
    let done = place
        .run(
            &[],
            "echo $LEASEHOLD_NAME; $LEASEHOLD status job; echo $LEASEHOLD_HOLD",
        )
        .done();
    let lines: Vec<&str> = done.out.lines().collect();
    assert_eq!((lines.len(), lines[0]), (3, "job"), "{done:?}");
    assert!(
        lines[1].contains(lines[2]) && !lines[2].is_empty(),
        "{done:?}"
    );
}

fn a_wait_for_the_run_around_it_is_told(place: &Place) {
    let script = |options| format!("$LEASEHOLD run {options} job -- true 2> log; cat log >&2");
    let mut endless = place.run(&[], &script(""));
    place.find("log", "warning: deadlock");
    endless.signal("TERM");
    assert_eq!(endless.done().code, 143);
    let bounded = place.run(&[], &script("--wait 50ms")).done();
    assert!(!bounded.err.contains("warning: deadlock"), "{bounded:?}");
}

fn a_waiter_runs_after_the_holder(place: &Place) {
    let mut holder = place.run(&[], "echo > held; exec sleep 60");
    place.read("held");
    let waiter = place.run(&[], "echo > got");
    holder.signal("TERM");
    assert_eq!(waiter.done().code, 0);
    assert!(place.file("got").exists());
}

fn the_lock_is_free_when_the_command_has_ended(place: &Place) {
    let held = place.run(&[], "$LEASEHOLD status job").done();
    assert_eq!(held.code, 0, "{held:?}");
    assert!(place.is_free("job"));
    let list = place.done(&["ls"]);
    assert_eq!((list.code, list.out.as_str()), (0, ""), "{list:?}");
}

fn eight_processes_count_exactly(place: &Place) {
    std::fs::write(place.file("count"), "0\n").expect("a file");
    let step = "n=$(cat count); echo $((n + 1)) > count";
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..4 {
                    let done = place.run(&[], step).done();
                    assert_eq!(done.code, 0, "{done:?}");
                }
            });
        }
    });
    assert_eq!(place.read("count"), "32");
}

fn a_broken_lock_ends_the_command_and_gives_76(place: &Place) {
    let run = place.run(SHORT_TTL, "echo $$ > pid; exec sleep 60");
    let command = place.read("pid");
    let broken = place.done(&["unlock", "job", "--force"]);
    assert!(broken.out.contains("was held"), "{broken:?}");
    let done = run.done();
    assert_eq!(done.code, 76, "{done:?}");
    // If no renewal had detected the loss, the message would be "about to expire".
    assert!(done.err.contains("lost the lock on \"job\""), "{done:?}");
    assert!(!alive(&command));
    assert!(
        place
            .done(&["unlock", "job", "--force"])
            .out
            .contains("was free")
    );
}

fn a_fixed_lease_ends_the_command_before_it_is_over(place: &Place) {
    let done = place.run(SHORT_LEASE, "sleep 60").done();
    assert_eq!(done.code, 76, "{done:?}");
    assert!(done.err.contains("about to expire"), "{done:?}");
}

fn an_expiring_lease_kills_processes_that_ignore_term(place: &Place) {
    let script = "trap '' TERM; setsid sleep 60 & echo $! > child; echo $$ > pid; \
                  while :; do sleep 0.02; done";
    let done = place.run(SHORT_LEASE, script).done();
    assert_eq!(done.code, 76, "{done:?}");
    assert!(!alive(&place.read("pid")) && !alive(&place.read("child")));
}

fn a_signal_is_passed_to_the_group_of_the_command(place: &Place) {
    for (signal, number) in [("TERM", 3), ("INT", 4), ("HUP", 5), ("USR1", 6)] {
        let _ = std::fs::remove_file(place.file("ready"));
        let script =
            format!("trap 'exit {number}' {signal}; echo > ready; while :; do sleep 0.02; done");
        let mut run = place.run(&[], &script);
        place.read("ready");
        run.signal(signal);
        let done = run.done();
        assert_eq!(done.code, number, "{signal}: {done:?}");
    }
    assert!(place.is_free("job"));
}

fn a_signal_ends_the_wait_and_leaves_nothing(place: &Place) {
    let mut holder = place.run(&[], "echo > held; exec sleep 60");
    place.read("held");
    let mut waiter = place.run(&[], "echo > got");
    waiter.wait_for_signal_handlers();
    waiter.signal("TERM");
    assert_eq!(waiter.done().code, 143);
    holder.signal("TERM");
    assert_eq!(holder.done().code, 143);
    assert!(place.is_free("job"));
    assert!(!place.file("got").exists());
}

fn the_death_of_run_ends_the_command_and_its_descendants(place: &Place) {
    let script = "sleep 60 & echo $! > child; setsid sleep 60 & echo $! > session; \
                  (trap '' TERM; setsid sh -c 'echo $$ > stubborn; sleep 60; sleep 60') & \
                  echo $$ > pid; wait";
    let mut run = place.run(SHORT_TTL, script);
    let everybody = ["pid", "child", "session", "stubborn"].map(|file| place.read(file));
    assert!(everybody.iter().all(|pid| alive(pid)));
    run.signal("KILL");
    eventually("the end of the command and its descendants", || {
        !everybody.iter().any(|pid| alive(pid))
    });
    eventually("a free lock", || place.is_free("job"));
}

fn the_death_of_the_supervisor_ends_the_command(place: &Place) {
    let run = place.run(
        &[],
        "echo $PPID > supervisor; sleep 60 & echo $! > child; echo $$ > pid; wait",
    );
    let everybody = ["pid", "child"].map(|file| place.read(file));
    crate::support::kill("KILL", &place.read("supervisor"));
    let done = run.done();
    assert_eq!(done.code, 70, "{done:?}");
    assert!(!everybody.iter().any(|pid| alive(pid)));
    assert!(place.is_free("job"));
}

#[expect(clippy::disallowed_methods, reason = "elapsed time is the subject")]
fn a_dead_supervisor_gives_the_command_no_time_beyond_the_lease(place: &Place) {
    // The wrapper dies with the supervisor, so the subject is its worker.
    let script = r#"echo $PPID > supervisor; trap : TERM
        sh -c "trap 'echo > term' TERM; echo \$\$ > pid; while :; do sleep 0.02; done"; true"#;
    let run = place.run(&["--lease", "7s", "--grace", "3400ms"], script);
    let (supervisor, command) = (place.read("supervisor"), place.read("pid"));
    eventually("a request to end", || place.file("term").exists());
    // SIGKILL is due 2.9 s after SIGTERM, so 1.5 s after this sleep. If `run` started a new grace
    // period instead, the command would live for another 3.4 s.
    std::thread::sleep(Duration::from_millis(1400));
    let ((), took) = timed(|| {
        crate::support::kill("KILL", &supervisor);
        eventually("the end of the command", || !alive(&command));
    });
    assert!(took < Duration::from_millis(3400), "{took:?}");
    assert_eq!(run.done().code, 76);
}

fn a_stopped_supervisor_cannot_keep_the_command_beyond_the_hold(place: &Place) {
    let script = "echo $PPID > supervisor; echo $$ > pid; exec sleep 60";
    let run = place.run(SHORT_TTL, script);
    let (supervisor, command) = (place.read("supervisor"), place.read("pid"));
    crate::support::kill("STOP", &supervisor);
    place.done(&["unlock", "job", "--force"]);
    eventually("the end of the command", || !alive(&command));
    assert_eq!(run.done().code, 76);
}

fn a_hung_run_cannot_keep_the_command_beyond_the_lease(place: &Place) {
    let mut run = place.run(SHORT_TTL, "echo $$ > pid; exec sleep 60");
    let command = place.read("pid");
    run.signal("STOP");
    eventually("the end of the command", || !alive(&command));
    run.signal("CONT");
    assert_eq!(run.done().code, 76);
}

fn a_minimal_hold_outlasts_the_command(place: &Place) {
    let (done, took) = timed(|| place.run(&["--min-hold", "700ms"], "exit 3").done());
    assert_eq!(done.code, 3, "{done:?}");
    assert!(took >= Duration::from_millis(700), "{took:?}");
    assert!(place.is_free("job"));
}

fn a_signal_cuts_a_minimal_hold_short(place: &Place) {
    let mut run = place.run(&["--min-hold", "1h"], "echo $PPID > supervisor");
    let supervisor = place.read("supervisor");
    eventually("the end of the supervisor", || !alive(&supervisor));
    assert!(!place.is_free("job"));
    run.signal("TERM");
    assert_eq!(run.done().code, 0);
    assert!(place.is_free("job"));
}

fn a_signal_that_the_command_got_cuts_a_minimal_hold_short(place: &Place) {
    let mut run = place.run(&["--min-hold", "1h"], "echo > ready; exec sleep 60");
    place.read("ready");
    run.signal("TERM");
    assert_eq!(run.done().code, 143);
    assert!(place.is_free("job"));
}

fn an_orphan_that_ends_in_a_minimal_hold_is_no_zombie(place: &Place) {
    let script = "sh -c 'echo $$ > orphan; until [ -e go ]; do sleep 0.02; done' & \
                  echo $PPID > supervisor";
    let mut run = place.run(&["--min-hold", "1h"], script);
    let [orphan, supervisor] = ["orphan", "supervisor"].map(|file| place.read(file));
    eventually("the end of the supervisor", || !alive(&supervisor));
    assert!(alive(&orphan));
    std::fs::write(place.file("go"), "").expect("a file");
    eventually("the end of the orphan's number", || reaped(&orphan));
    run.signal("TERM");
    assert_eq!(run.done().code, 0);
}

fn the_command_has_no_descriptors_of_ours(place: &Place) {
    let done = place.run(&[], "ls -l /proc/$$/fd").done();
    assert!(!done.out.contains("socket:"), "{done:?}");
    // The hold file, which keeps the lock of this machine, it has once.
    assert!(done.out.matches("/holds/").count() <= 1, "{done:?}");
}

fn an_ignored_signal_stays_ignored(place: &Place) {
    let mut shell = std::process::Command::new("sh");
    place.settle(&mut shell);
    let run = "trap '' HUP; exec $LEASEHOLD run job -- sh -c 'kill -HUP $$ $PPID; exit 5'";
    assert_eq!(Running::spawn(shell.args(["-c", run])).done().code, 5);
}

#[test]
fn the_command_starts_with_its_exact_arguments_and_default_signals() {
    let place = Place::local();
    let done = place.done(&["run", "job", "--", "printf", "[%s]", "", "a\nb", "--", ""]);
    assert_eq!(done.out, "[][a\nb][--][]", "{done:?}");
    assert_eq!(place.run(&[], "kill -PIPE $$").done().code, 141);
    let done = place.done(&["run", "job", "--", "cat", "/proc/self/status"]);
    assert!(done.out.contains("SigBlk:\t0000000000000000"), "{done:?}");
}

#[test]
fn the_path_search_skips_files_that_are_not_executable() {
    let place = Place::local();
    std::fs::write(place.file("true"), "").unwrap();
    for (path, code) in [
        (Some(".:/bin:/usr/bin"), 0),
        (Some(".:missing"), 126),
        (Some("missing"), 127),
        (None, 0),
    ] {
        let mut command = place.leasehold(&["run", "job", "--", "true"]);
        command
            .env_remove("PATH")
            .envs(path.map(|path| ("PATH", path)));
        assert_eq!(Running::spawn(&mut command).done().code, code, "{path:?}");
    }
}

/// Runs `tests` in a new test runner, which a shell starts after it has run `setup`.
fn assert_tests_pass_after(setup: &str, tests: &[&str]) {
    let done: Done = std::process::Command::new("sh")
        .args(["-c", &format!(r#"{setup}; exec "$0" --exact "$@""#)])
        .arg(std::env::current_exe().unwrap())
        .args(tests)
        .output()
        .unwrap()
        .into();
    let passed = format!(" {} passed;", tests.len());
    assert!(done.code == 0 && done.out.contains(&passed), "{done:?}");
}

#[test]
fn tests_pass_when_the_runner_inherits_ignored_signals() {
    assert_tests_pass_after(
        "trap '' HUP INT QUIT TERM USR1",
        &[
            "run::local::a_key_that_ends_the_command_ends_run_by_the_same_signal",
            "run::local::a_signal_is_passed_to_the_group_of_the_command",
        ],
    );
}

#[test]
fn tests_pass_when_the_runner_inherits_cli_settings() {
    assert_tests_pass_after(
        "export LEASEHOLD_URL_FILE=missing LEASEHOLD_REPLICAS=invalid LEASEHOLD_PREFIX='}{'",
        &["run::local::the_command_sees_the_lock_and_the_hold"],
    );
}
