//! `leasehold run` in a terminal.

use crate::pty::{EOF, INTERRUPT, QUIT, SUSPEND, Terminal};
use crate::run::shutdown::{Job, PLAIN, TRAPPING};
use crate::support::{Fixture, SHORT_TTL, eventually, in_foreground, stopped};

#[test]
fn a_command_reads_the_terminal_and_ctrl_c_kills_it() {
    let fixture = Fixture::local();
    let mut terminal = Terminal::open(&fixture, "$LEASEHOLD run job -- cat");
    terminal.send_keys("hello\n");
    // The terminal echoes the line, then cat prints it.
    terminal.wait_for_text("hello\r\n");
    terminal.wait_for_text("hello\r\n");
    assert!(!fixture.is_free("job"));
    terminal.send_keys(INTERRUPT);
    assert_eq!(terminal.wait().code, 130);
    assert!(fixture.is_free("job"));
}

/// Runs `command` in a loop of two iterations, and checks that Ctrl-C in the first aborts the
/// script.
fn assert_ctrl_c_aborts_the_loop(shell: &str, command: &str) {
    let fixture = Fixture::local();
    let script = format!("for i in 1 2; do {command}; done; touch survived");
    std::fs::write(fixture.file("script"), script).expect("file operation failed");
    let mut terminal = Terminal::open(&fixture, &format!("exec {shell} script"));
    let pid = fixture.wait_for_file("round");
    // A shell can lose a SIGINT that it catches just before exec.
    eventually("a command that is ready for Ctrl-C", || {
        let program = std::fs::read_to_string(format!("/proc/{pid}/comm"));
        program.is_ok_and(|program| program == "sleep\n")
    });
    std::fs::remove_file(fixture.file("round")).expect("file operation failed");
    terminal.send_keys(INTERRUPT);
    assert_eq!(terminal.wait().code, 130, "{shell}: {command}");
    assert!(!fixture.file("round").exists() && !fixture.file("survived").exists());
    assert!(fixture.is_free("job"));
}

#[test]
fn ctrl_c_aborts_the_enclosing_script() {
    let command = "$LEASEHOLD run job -- sh -c 'echo $$ > round; exec sleep 60'";
    assert_ctrl_c_aborts_the_loop("bash", command);
    assert_ctrl_c_aborts_the_loop("dash", command);
    assert_ctrl_c_aborts_the_loop("bash", &format!("{command} | cat"));
    let nested = format!("$LEASEHOLD run outer -- {command}");
    assert_ctrl_c_aborts_the_loop("bash", &nested);
}

#[test]
fn ctrl_c_during_a_wait_aborts_the_enclosing_script() {
    let fixture = Fixture::local();
    let mut holder = fixture.run(&[], "echo > held; exec sleep 60");
    fixture.wait_for_file("held");
    let script = "for i in 1 2; do $LEASEHOLD run job -- true; done; touch survived";
    std::fs::write(fixture.file("script"), script).unwrap();
    let mut terminal = Terminal::open(&fixture, "exec bash script");
    terminal.wait_for_text("waiting for job");
    terminal.send_keys(INTERRUPT);
    assert_eq!(terminal.wait().code, 130);
    assert!(!fixture.file("survived").exists());
    holder.signal("TERM");
    assert_eq!(holder.wait().code, 143);
}

#[test]
fn a_trapped_ctrl_c_does_not_abort_the_enclosing_script() {
    let fixture = Fixture::local();
    let script = "trap 'exit 130' INT; echo > ready; while :; do sleep 0.02; done";
    std::fs::write(fixture.file("script"), script).unwrap();
    let command = "exec bash -c '$LEASEHOLD run job -- sh script; echo code $?'";
    let mut terminal = Terminal::open(&fixture, command);
    fixture.wait_for_file("ready");
    terminal.send_keys(INTERRUPT);
    terminal.wait_for_text("code 130\r\n");
    terminal.wait();
}

/// Waits until the job's worker is running and its wrapper has the terminal.
fn wait_for_foreground(job: &Job) {
    job.fixture.wait_for_file("worker");
    let wrapper = job.fixture.wait_for_file("wrapper");
    eventually("a job in the foreground", || in_foreground(&wrapper));
}

#[test]
fn the_lock_is_held_while_a_worker_handles_a_keyboard_signal() {
    for (wrapper, key, code) in [(PLAIN, QUIT, 131), (TRAPPING, INTERRUPT, 9)] {
        let job = Job::new(wrapper);
        let mut terminal =
            Terminal::open(&job.fixture, "exec $LEASEHOLD run job -- dash wrapper.sh");
        wait_for_foreground(&job);
        terminal.send_keys(key);
        job.finish_under_lock();
        assert_eq!(terminal.wait().code, code);
    }
}

#[test]
fn the_lock_is_held_while_a_worker_handles_a_hangup() {
    let job = Job::new(TRAPPING);
    let terminal = Terminal::open(&job.fixture, "$LEASEHOLD run job -- dash wrapper.sh; true");
    wait_for_foreground(&job);
    drop(terminal);
    job.finish_under_lock();
}

#[test]
fn ctrl_z_suspends_a_job_whose_command_has_exited() {
    let job = Job::new(TRAPPING);
    let mut terminal = Terminal::shell(&job.fixture);
    terminal.send_keys("$LEASEHOLD run job -- dash wrapper.sh\n");
    wait_for_foreground(&job);
    terminal.send_keys(INTERRUPT);
    job.wait_for_cleanup();
    terminal.send_keys(SUSPEND);
    terminal.wait_for_text("unless the job is resumed");
    terminal.send_keys("fg; exit $?\n");
    job.finish_under_lock();
    assert_eq!(terminal.wait().code, 9);
}

#[test]
fn ctrl_z_stops_the_job_and_fg_continues_it() {
    let fixture = Fixture::local();
    let mut terminal = Terminal::shell(&fixture);
    terminal.send_keys("$LEASEHOLD run job -- cat; echo 'co'de $?\n");
    terminal.send_keys("one\n");
    terminal.wait_for_text("one\r\n");
    terminal.wait_for_text("one\r\n");
    terminal.send_keys(SUSPEND);
    terminal.wait_for_text("unless the job is resumed");
    terminal.send_keys("echo ag''ain\n");
    terminal.wait_for_text("again\r\n");
    assert!(!fixture.is_free("job"));
    terminal.send_keys("fg; echo 'fi'nal $?\n");
    terminal.send_keys("two\n");
    terminal.wait_for_text("two\r\n");
    terminal.wait_for_text("two\r\n");
    terminal.send_keys(EOF);
    terminal.wait_for_text("final 0\r\n");
    assert!(fixture.is_free("job"));
    terminal.send_keys("exit 0\n");
    terminal.wait();
}

#[test]
fn a_suspended_command_is_terminated_when_its_lease_expires() {
    let fixture = Fixture::local();
    let mut terminal = Terminal::shell(&fixture);
    let options = SHORT_TTL.join(" ");
    terminal.send_keys(&format!(
        "$LEASEHOLD run {options} job -- sh -c 'echo $$ > pid; cat'\n"
    ));
    let command = fixture.wait_for_file("pid");
    terminal.send_keys("one\n");
    terminal.wait_for_text("one\r\n");
    terminal.wait_for_text("one\r\n");
    terminal.send_keys(SUSPEND);
    terminal.wait_for_text("unless the job is resumed");
    eventually("the command to exit", || !crate::support::alive(&command));
    terminal.send_keys("fg; echo 'fi'nal $?\n");
    terminal.wait_for_text("final 76\r\n");
    assert!(fixture.is_free("job"));
    terminal.send_keys("exit 0\n");
    terminal.wait();
}

#[test]
fn a_job_in_the_background_leaves_the_terminal_to_the_shell() {
    let fixture = Fixture::local();
    let mut terminal = Terminal::shell(&fixture);
    terminal.send_keys("$LEASEHOLD run job -- cat & echo $! > pid\n");
    eventually("the acquisition", || !fixture.is_free("job"));
    // cat reads from the terminal in the background, which stops the job.
    terminal.wait_for_text("unless the job is resumed");
    // That message can precede the stop of `run`, and `fg` must come after the stop.
    let run = fixture.wait_for_file("pid");
    eventually("a stopped job", || stopped(&run));
    terminal.send_keys("echo st''ill\n");
    terminal.wait_for_text("still\r\n");
    terminal.send_keys("fg\n");
    terminal.send_keys("hello\n");
    terminal.wait_for_text("hello\r\n");
    terminal.wait_for_text("hello\r\n");
    terminal.send_keys(INTERRUPT);
    eventually("the release", || fixture.is_free("job"));
    terminal.send_keys("echo 'ne'xt\n");
    terminal.wait_for_text("next\r\n");
    terminal.send_keys("exit 0\n");
    terminal.wait();
}

#[test]
fn a_command_in_a_pipeline_gets_the_terminal_when_it_reads() {
    let fixture = Fixture::local();
    let run = "true | $LEASEHOLD run job -- sh -c 'read line < /dev/tty; echo got $line'";
    let mut terminal = Terminal::open(&fixture, run);
    terminal.send_keys("hello\n");
    terminal.wait_for_text("got hello\r\n");
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn a_pager_in_the_pipeline_keeps_the_terminal() {
    let fixture = Fixture::local();
    let run =
        "$LEASEHOLD run job -- sh -c 'echo text' | sh -c 'cat; read key < /dev/tty; echo key $key'";
    let mut terminal = Terminal::open(&fixture, run);
    terminal.wait_for_text("text\r\n");
    terminal.send_keys("q\n");
    terminal.wait_for_text("key q\r\n");
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn a_waiter_shows_the_holder_and_clears_the_line() {
    let fixture = Fixture::local();
    let mut holder = fixture.run(&[], "echo up > up; exec sleep 60");
    fixture.wait_for_file("up");
    let pid = holder.pid();
    // The line is truncated to the terminal's width, and the host name may be long.
    let terminal = Terminal::open(&fixture, "stty cols 200; $LEASEHOLD run job -- echo got it");
    let line = terminal.wait_for_text(" left");
    assert!(
        line.contains(&format!(
            "waiting for job: held by sh, leasehold, pid {pid}, on "
        )),
        "{line:?}"
    );
    holder.signal("TERM");
    let rest = terminal.wait_for_text("got it");
    assert!(rest.contains("\r\x1b[K"), "{rest:?}");
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn wait_on_a_semaphore_returns_when_a_permit_is_released() {
    let fixture = Fixture::local();
    let mut holder = fixture.run(&["--permits", "1"], "echo up > up; exec sleep 60");
    fixture.wait_for_file("up");
    let terminal = Terminal::open(&fixture, "$LEASEHOLD wait job");
    terminal.wait_for_text("waiting for job: 0 available, 1 leased");
    // After the release the key is a bare number, so `wait` must remember that it is a semaphore.
    holder.signal("TERM");
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn waiting_for_a_missing_semaphore_prints_a_hint() {
    let fixture = Fixture::local();
    let terminal = Terminal::open(&fixture, "$LEASEHOLD semaphore s acquire");
    terminal.wait_for_text("`leasehold semaphore NAME set N`");
    terminal.wait_for_text("waiting for s: free");
    assert_eq!(fixture.exec(&["semaphore", "s", "set", "1"]).code, 0);
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn the_caller_gets_the_terminal_back_from_a_killed_shell() {
    let fixture = Fixture::redis();
    let options = SHORT_TTL.join(" ");
    let run = format!("HISTFILE= $LEASEHOLD run {options} job -- bash --norc -i");
    let caller =
        format!("stty -g > before; {run}; echo $? > code; stty -g > after; head -1 > line");
    let mut terminal = Terminal::open(&fixture, &caller);
    terminal.send_keys("stty -echo; sh -c 'trap \"\" TERM; echo > busy; sleep 60'\n");
    fixture.wait_for_file("busy");
    fixture.server().command("DEL job");
    assert_eq!(fixture.wait_for_file("code"), "76");
    assert_eq!(
        fixture.wait_for_file("after"),
        fixture.wait_for_file("before")
    );
    terminal.send_keys("hello\n");
    assert_eq!(fixture.wait_for_file("line"), "hello");
}

#[test]
fn a_terminated_background_job_leaves_the_modes_of_its_caller() {
    let fixture = Fixture::redis();
    let options = SHORT_TTL.join(" ");
    let run = format!("$LEASEHOLD run {options} job -- sh -c 'echo > busy; sleep 60'");
    let caller = format!("{run} & read line; stty -echo; stty -g > before; wait; stty -g > after");
    let mut terminal = Terminal::open(&fixture, &caller);
    fixture.wait_for_file("busy");
    terminal.send_keys("\n");
    let before = fixture.wait_for_file("before");
    fixture.server().command("DEL job");
    assert_eq!(fixture.wait_for_file("after"), before);
}
