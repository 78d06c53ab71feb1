//! Starting and exiting: usage errors, signals, and restoring the terminal.

use std::net::TcpListener;

use super::{DOWN, Seed, Top, four_locks, shows};
use crate::pty::{INTERRUPT, SUSPEND};
use crate::support::{Fixture, eventually, kill, stopped};

#[test]
fn without_a_terminal_it_points_to_ls() {
    let fixture = Fixture::local();
    let result = fixture.exec(&["top"]);
    assert_eq!((result.code, result.stdout.as_str()), (64, ""));
    assert!(result.stderr.contains("`leasehold ls`"), "{result:?}");
    for (setup, args) in [(":", "> out"), (":", "< /dev/null"), ("TERM=dumb", "")] {
        let top = Top::start_after(&fixture, setup, args);
        assert_eq!(top.wait_for_exit(), "64");
        top.wait_for("`leasehold ls`");
    }
}

#[test]
fn invalid_options_are_rejected() {
    for (option, value, reason) in [
        ("--interval", "0", "must be at least 100ms"),
        ("--interval", "soon", "expected a duration"),
        ("--limit", "0", "1..=1000000"),
    ] {
        let result = Fixture::local().exec(&["top", option, value]);
        assert_eq!(result.code, 64, "{result:?}");
        assert!(result.stderr.contains(reason), "{result:?}");
    }
}

#[test]
fn q_and_ctrl_c_restore_the_terminal() {
    let fixture = Fixture::redis();
    for (key, code) in [("q", "0"), (INTERRUPT, "130")] {
        let mut top = Top::start(&fixture, "");
        assert!(top.wait_for("q quit").alternate_screen());
        top.press(key);
        assert_eq!(top.wait_for_exit(), code);
    }
}

#[test]
fn a_signal_restores_the_terminal() {
    let fixture = Fixture::redis();
    for (signal, code) in [("TERM", "143"), ("HUP", "129"), ("INT", "130")] {
        let top = Top::start(&fixture, "");
        top.wait_for("q quit");
        kill(signal, &top.pid());
        assert_eq!(top.wait_for_exit(), code);
    }
}

#[test]
fn a_signal_interrupts_connecting() {
    let (fixture, silent) = (Fixture::local(), TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("--url redis://{}", silent.local_addr().unwrap());
    let top = Top::start(&fixture, &url);
    silent.set_nonblocking(true).unwrap();
    let mut connection = None;
    eventually("a connection", || {
        connection = silent.accept().ok();
        connection.is_some()
    });
    kill("TERM", &top.pid());
    assert_eq!(top.wait_for_exit(), "143");
}

#[test]
fn a_permanent_error_in_the_first_page_restores_the_terminal_and_is_printed() {
    let fixture = Fixture::redis();
    Seed(&fixture).send("ACL SETUSER default -scan");
    let top = Top::start(&fixture, "");
    assert_eq!(top.wait_for_exit(), "77");
    top.wait_for("leasehold: ");
}

#[test]
fn ctrl_z_is_ignored_and_the_screen_is_redrawn_after_a_stop() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, "");
    top.wait_for("4 locks");
    top.press(&format!("{SUSPEND}{DOWN}"));
    top.wait_for_selection("deploy");
    let pid = top.pid();
    kill("STOP", &pid);
    eventually("the process to stop", || stopped(&pid));
    std::fs::write(fixture.wait_for_file("tty"), "\x1b[2J\x1b[9Hprompt").unwrap();
    top.wait_for("prompt");
    kill("CONT", &pid);
    top.wait_until(|screen| shows(screen, "backup") && !shows(screen, "prompt"));
    top.press("q");
    assert_eq!(top.wait_for_exit(), "0");
}

#[test]
fn no_key_waits_for_a_later_one() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, "");
    top.wait_for("4 locks");
    // One notification of the terminal announces more than one read returns.
    top.press(&format!("{}q", "\x1b[1;2C".repeat(200)));
    assert_eq!(top.wait_for_exit(), "0");
}

#[test]
fn it_exits_when_the_terminal_is_closed_even_if_it_ignores_sighup() {
    let fixture = Fixture::redis();
    let top = Top::start_after(&fixture, "trap '' HUP", "");
    top.wait_for("q quit");
    drop(top);
    assert_eq!(fixture.wait_for_file("code"), "129");
}

#[test]
fn it_exits_with_129_if_the_terminal_was_closed_during_a_stop() {
    let fixture = Fixture::redis();
    let top = Top::start_after(&fixture, "trap '' HUP", "");
    top.wait_for("q quit");
    let pid = top.pid();
    kill("STOP", &pid);
    eventually("the process to stop", || stopped(&pid));
    drop(top);
    kill("CONT", &pid);
    assert_eq!(fixture.wait_for_file("code"), "129");
}
