//! Force-unlock, and what protects against an unintended one.

use super::{COLUMNS, DOWN, ENTER, ESCAPE, OFTEN, ONCE, OTHER, ROWS, Seed, Top, four_locks, shows};
use crate::support::{Fixture, SHORT_TTL};

const READY: &str = "y force-unlock";
const CANCELED: &str = "Canceled; nothing was unlocked";

on_each_store!(y_force_unlocks_the_lock_of_a_running_command);

fn y_force_unlocks_the_lock_of_a_running_command(fixture: &Fixture) {
    let options = [SHORT_TTL, &["--label", "nightly"]].concat();
    let mut run = fixture.run(&options, "echo up > up; exec sleep 60");
    fixture.wait_for_file("up");
    let mut top = Top::start(fixture, ONCE);
    top.wait_for_selection("job");
    top.press("u");
    top.wait_for(READY);
    top.wait_for("│ job │");
    top.wait_for(&format!("held by nightly, leasehold, pid {}", run.pid()));
    top.press("y");
    top.wait_for("Force-unlocked job");
    top.wait_for("No locks found");
    assert_eq!(run.wait().code, 76);
}

#[test]
fn readers_and_permits_can_be_force_unlocked() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, ONCE);
    top.wait_for("4 locks");
    for name in ["uploads", "schema"] {
        top.press("Gu");
        top.wait_for(READY);
        top.press("y");
        top.wait_for(&format!("Force-unlocked {name}"));
        assert!(!fixture.exec(&["ls"]).stdout.contains(name));
    }
    top.wait_for_names(&["backup", "deploy"]);
}

#[test]
fn any_other_key_cancels() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, ONCE);
    top.wait_for_selection("backup");
    for key in ["n", ENTER, ESCAPE, "u", "\x1by"] {
        top.press("u");
        top.wait_for(READY);
        top.press(key);
        top.wait_until(|screen| shows(screen, CANCELED) && !shows(screen, READY));
    }
    assert!(Seed(&fixture).exists("backup"));
}

#[test]
fn pasted_or_typed_ahead_text_does_not_confirm() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, ONCE);
    top.wait_for_selection("backup");
    top.press("u");
    top.wait_for(READY);
    top.paste("y");
    top.press("n");
    top.wait_for(CANCELED);
    top.press("r");
    top.wait_until(|screen| !shows(screen, CANCELED));
    // A terminal without bracketed paste sends text as keys.
    top.press("buy");
    top.wait_for(CANCELED);
    assert!(Seed(&fixture).exists("backup"));
}

#[test]
fn a_question_that_does_not_fit_cannot_be_confirmed() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, ONCE);
    top.wait_for_selection("backup");
    top.press("u");
    top.wait_for(READY);
    top.resize(5, COLUMNS);
    top.wait_for("Enlarge the terminal to confirm");
    top.press("y");
    top.wait_until(|screen| !shows(screen, "Enlarge the terminal"));
    top.resize(ROWS, COLUMNS);
    top.wait_for(CANCELED);
    assert!(Seed(&fixture).exists("backup"));
}

#[test]
fn a_new_holder_is_not_removed() {
    let fixture = four_locks();
    let seed = Seed(&fixture);
    let mut top = Top::start(&fixture, OFTEN);
    top.wait_for_selection("backup");
    top.press("u");
    top.wait_for(READY);
    seed.mutex("next", &seed.client("web9", 99, "next"), 0);
    seed.send("RENAME next backup");
    // Even a scan that has found the new holder does not change the question.
    top.wait_for("backup mutex web9 pid 99");
    top.wait_for("held by nightly, worker, pid 11, on web1");
    top.press("y");
    top.wait_for("Not unlocked: backup has a new holder");
    assert!(seed.exists("backup"));
}

#[test]
fn a_lock_that_was_released_is_reported_as_free() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, ONCE);
    top.wait_for_selection("backup");
    top.press("u");
    top.wait_for(READY);
    Seed(&fixture).send("DEL backup");
    top.press("y");
    top.wait_for("Already free: backup");
}

#[test]
fn the_selection_follows_its_lock_when_the_list_changes() {
    let fixture = four_locks();
    let seed = Seed(&fixture);
    let mut top = Top::start(&fixture, OFTEN);
    top.wait_for("4 locks");
    top.press(DOWN);
    top.wait_for_selection("deploy");
    seed.mutex("a", OTHER, 0);
    seed.mutex("b", OTHER, 0);
    seed.send("DEL backup");
    top.wait_for_names(&["a", "b", "deploy", "schema", "uploads"]);
    top.wait_for_selection("deploy");
    top.press("u");
    top.wait_for("│ deploy │");
}
