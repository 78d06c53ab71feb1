//! `leasehold top`, in a pseudo-terminal whose output a terminal emulator interprets.

mod display;
mod lifecycle;
mod picture;
mod refresh;
mod unlock;

use std::fs;
use std::num::NonZeroU16;
use std::process::Command;
use std::sync::{Arc, Mutex};

use crate::pty;
use crate::support::{Fixture, Process, poll_until};

const ROWS: u16 = 24;
const COLUMNS: u16 = 100;
const DOWN: &str = "\x1b[B";
const END: &str = "\x1b[F";
const ENTER: &str = "\r";
const ESCAPE: &str = "\x1b";
/// Options for a test that waits for the next scan, and for one that must not see any.
const OFTEN: &str = "--interval 100ms";
const ONCE: &str = "--interval 1h";
/// The hold ID of a client that has no record.
const OTHER: &str = "0000ffff-0000-4000-8000-000000000000:1";

/// A running `leasehold top`, and its screen.
struct Top<'a> {
    fixture: &'a Fixture,
    script: Process,
    parser: Arc<Mutex<vt100::Parser>>,
}

impl<'a> Top<'a> {
    fn start(fixture: &'a Fixture, args: &str) -> Self {
        Self::start_after(fixture, ":", args)
    }

    /// Runs the shell command `setup` in the terminal first.
    fn start_after(fixture: &'a Fixture, setup: &str, args: &str) -> Self {
        for name in ["tty", "pid", "code"] {
            let _ = fs::remove_file(fixture.file(name));
        }
        let command = format!(
            "export TERM=xterm; unset NO_COLOR; stty rows {ROWS} cols {COLUMNS}; {setup}
             tty > tty; stty -g > before
             sh -c 'echo $$ > pid; exec \"$LEASEHOLD\" top \"$@\"' sh {args}
             echo $? > code; stty -g > after; echo finished; read -r line"
        );
        let [rows, columns] = [ROWS, COLUMNS].map(|size| NonZeroU16::new(size).unwrap());
        let parser = Arc::new(Mutex::new(vt100::Parser::new(rows, columns, 0)));
        let shared = Arc::clone(&parser);
        let receive = move |output: &[u8]| shared.lock().unwrap().process(output);
        Self {
            fixture,
            script: pty::spawn(fixture, &command, receive),
            parser,
        }
    }

    fn pid(&self) -> String {
        self.fixture.wait_for_file("pid")
    }

    fn press(&mut self, keys: &str) {
        self.script.write_stdin(keys);
    }

    /// Sends text as a terminal does in bracketed paste mode.
    fn paste(&mut self, text: &str) {
        assert!(self.screen().bracketed_paste());
        self.press(&format!("\x1b[200~{text}\x1b[201~"));
    }

    /// Changes the size that the terminal reports. The emulator keeps its size, so that it shows
    /// any output beyond the new one.
    fn resize(&self, rows: u16, columns: u16) {
        let (rows, columns) = (rows.to_string(), columns.to_string());
        let tty = self.fixture.wait_for_file("tty");
        let args = ["-F", &tty, "rows", &rows, "cols", &columns];
        assert!(Command::new("stty").args(args).status().unwrap().success());
    }

    fn screen(&self) -> vt100::Screen {
        self.parser.lock().unwrap().screen().clone()
    }

    /// Waits until the screen satisfies `condition`, and returns it.
    #[track_caller]
    fn wait_until(&self, mut condition: impl FnMut(&vt100::Screen) -> bool) -> vt100::Screen {
        let mut screen = self.screen();
        let found = poll_until(|| {
            screen = self.screen();
            condition(&screen)
        });
        assert!(found, "unexpected screen:\n{}", lines(&screen).join("\n"));
        screen
    }

    /// Waits until a line contains `text`, in which one space stands for any number.
    #[track_caller]
    fn wait_for(&self, text: &str) -> vt100::Screen {
        self.wait_until(|screen| shows(screen, text))
    }

    /// Waits until the table has exactly these rows.
    #[track_caller]
    fn wait_for_names(&self, expected: &[&str]) {
        self.wait_until(|screen| {
            let lines = lines(screen);
            let names = lines.iter().skip(4).take_while(|line| !line.is_empty());
            let names = names.map(|line| line.split(' ').next().unwrap());
            names.eq(expected.iter().copied())
        });
    }

    /// Waits until the row of the lock `name` is highlighted.
    #[track_caller]
    fn wait_for_selection(&self, name: &str) {
        self.wait_until(|screen| {
            let row = (0..ROWS).position(|row| screen.cell(row, 1).unwrap().inverse());
            row.is_some_and(|row| lines(screen)[row].starts_with(&format!("{name} ")))
        });
    }

    /// Waits for the exit, checks that the terminal is restored, and returns the exit code.
    #[track_caller]
    fn wait_for_exit(&self) -> String {
        let screen = self.wait_for("finished");
        assert!(!screen.alternate_screen() && !screen.hide_cursor() && !screen.bracketed_paste());
        let read = |name| self.fixture.wait_for_file(name);
        assert_eq!(read("before"), read("after"));
        read("code")
    }
}

/// Returns the lines of the screen, with single spaces between words.
fn lines(screen: &vt100::Screen) -> Vec<String> {
    let words = |line: String| line.split_whitespace().collect::<Vec<_>>().join(" ");
    screen.rows(0, COLUMNS).map(words).collect()
}

fn shows(screen: &vt100::Screen, text: &str) -> bool {
    lines(screen).iter().any(|line| line.contains(text))
}

/// Writes locks and client records directly, so that hosts and process IDs are predictable.
/// Arguments may contain the escape sequences of inline commands, such as `\x1b`.
struct Seed<'a>(&'a Fixture);

impl Seed<'_> {
    fn send(&self, command: &str) {
        let reply = self.0.server().command(command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }

    /// Writes the record of a client, and returns a hold ID of that client.
    fn client(&self, host: &str, pid: u32, label: &str) -> String {
        let id = format!("{pid:08x}-0000-4000-8000-000000000000");
        self.send(&format!(
            "HSET leasehold:client:{id} host \"{host}\" pid {pid} program worker \
             label \"{label}\" since 1700000000000"
        ));
        format!("{id}:1")
    }

    /// Writes a mutex. A TTL of 0 stands for none.
    fn mutex(&self, name: &str, hold: &str, ttl_seconds: u32) {
        self.send(&format!("HSET \"{name}\" {hold} 1"));
        if ttl_seconds > 0 {
            self.send(&format!("EXPIRE \"{name}\" {ttl_seconds}"));
        }
    }

    /// Records that the only hold of a client is this old.
    fn age(&self, hold: &str, seconds: u32) {
        self.send(&format!(
            "EVAL \"redis.call('hset', KEYS[1], 'ages', '{hold}={seconds}000', 'ages_at', \
             redis.call('time')[1] .. '000')\" 1 leasehold:client:{}",
            hold.trim_end_matches(":1")
        ));
    }

    fn reader(&self, name: &str, hold: &str, ttl_seconds: u32) {
        self.send(&format!("HSET {name} mode read"));
        self.mutex(name, hold, ttl_seconds);
    }

    fn waiter(&self, name: &str, hold: &str) {
        self.send(&format!("RPUSH redisson_lock_queue:{{{name}}} {hold}"));
    }

    /// Writes an acquired permit of a semaphore that has two more.
    fn permit(&self, name: &str, hold: &str, ttl_seconds: u32) {
        let hex = hold.trim_end_matches(":1").replace('-', "");
        let bytes = (0..hex.len()).step_by(2).map(|at| &hex[at..at + 2]);
        let id: String = bytes.flat_map(|byte| [r"\x", byte]).collect();
        self.send(&format!("SET {name} 2"));
        self.send(&format!(
            "EVAL \"redis.call('zadd', KEYS[1], (redis.call('time')[1] + {ttl_seconds}) * 1000, \
             ARGV[1])\" 1 {{{name}}}:timeout \"{id}\""
        ));
    }

    fn exists(&self, name: &str) -> bool {
        self.0.server().command(&format!("EXISTS {name}")) == ":1\r\n"
    }
}

/// Returns a store with a lock of each kind.
fn four_locks() -> Fixture {
    let fixture = Fixture::redis();
    let seed = Seed(&fixture);
    let web1 = seed.client("web1", 11, "nightly");
    let web2 = seed.client("web2", 22, "checkout");
    let db1 = seed.client("db1", 33, "Reports");
    seed.mutex("backup", &web1, 0);
    seed.mutex("deploy", &web2, 9_000);
    seed.waiter("deploy", &web1);
    seed.waiter("deploy", &db1);
    seed.reader("schema", &db1, 5_400);
    seed.reader("schema", &db1.replace(":1", ":2"), 5_400);
    seed.permit("uploads", &web1, 12_600);
    fixture
}
