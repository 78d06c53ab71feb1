//! Runs each situation under flock(1) and under `run`, and compares what the scripts observe.

mod situations;

use std::process::Command;
use std::{fs, thread};

use crate::pty::Terminal;
use crate::support::{Fixture, Process, poll_until};

struct Situation {
    name: &'static str,
    /// A bash script, in which `$LOCK CMD` runs CMD under the lock.
    caller: &'static str,
    /// The contents of the file `job`.
    job: &'static str,
    /// What is typed for each `press` in the scripts. `None` if no terminal is needed.
    keys: Option<&'static [&'static str]>,
    /// A part of what the scripts `say`, with `;` after each line.
    expected: &'static str,
}

/// The functions of both scripts. They give up once the test has removed their directory.
const FUNCTIONS: &str = r#"ulimit -c 0
say() { echo "$*" >> log; }
await() { until "$@"; do [ -e job ] || exit; (sleep 0.01); done; }
press() { echo >> presses; }
field() { cut -d' ' -f$1 /proc/$2/stat; }
stopped() { [ "$(field 3 $(cat $1))" = T ]; }
asleep() { [ "$(field 3 $1)" = S ]; }
gone() { ! field 3 $(cat $1) | grep -qv Z; }
lock_state() { if $TRY true; then say free; else say held; fi; }
ready() { echo $$ > pid; }
started() { await test -s pid; }
idle() { ready; await test -e go; }
locked() { sh -c 'echo $$ > locker; exec $LOCK sh job'; }
start_job() { set -m; $LOCK sh job & echo $! > locker; set +m; started; }
# The job survives a signal that kills flock, whereas `run` forwards it.
check_fate() { touch go; await gone pid; [ "$(cat fate)" = $FATE ] && say documented fate; }
# Says each signal. `run` forwards in order, so a duplicate would precede the one from `end_count`.
count() { trap "say got $1" $1; trap 'say end; exit' 64; idle; }
end_count() { await grep -q got log; kill -64 $(cat $FORWARDER); await grep -q end log; }
"#;

const FLOCK: &str = "export LOCK='flock file' TRY='flock -n file' FORWARDER=pid FATE=survived";
const RUN: &str = r#"ln -s "$LEASEHOLD" leasehold
    export LOCK='./leasehold run name --' TRY='./leasehold run -qn name --' FORWARDER=locker
    FATE=killed"#;

impl Situation {
    fn observe(&self, fixture: &Fixture, setup: &str, in_terminal: bool) -> String {
        let caller = format!("{FUNCTIONS}{setup}\n{}\nsay finished", self.caller);
        fs::write(fixture.file("caller"), caller).unwrap();
        fs::write(fixture.file("job"), format!("{FUNCTIONS}{}", self.job)).unwrap();
        let read = |name| fs::read_to_string(fixture.file(name)).unwrap_or_default();
        let mut terminal = in_terminal.then(|| Terminal::open(fixture, "exec bash caller"));
        let _detached = (!in_terminal).then(|| {
            let mut setsid = Command::new("setsid");
            fixture.configure(&mut setsid);
            Process::spawn(setsid.args(["bash", "caller"]))
        });
        for (index, keys) in self.keys.unwrap_or_default().iter().enumerate() {
            let requested = poll_until(|| read("presses").len() > index);
            assert!(requested, "{setup}: {:?}", read("log"));
            terminal.as_mut().unwrap().send_keys(keys);
        }
        let finished = poll_until(|| read("log").contains("finished"));
        assert!(finished, "{setup}: {:?}", read("log"));
        read("log").replace('\n', ";")
    }

    fn compare(&self, in_terminal: bool) {
        let flock = self.observe(&Fixture::local(), FLOCK, in_terminal);
        assert!(flock.contains(self.expected), "flock: {flock}");
        // On the local store, the inherited hold file would hide an early release.
        assert_eq!(self.observe(&Fixture::redis(), RUN, in_terminal), flock);
    }
}

#[test]
fn neither_the_command_nor_its_caller_can_tell_run_from_flock() {
    let mut failed = vec![];
    for batch in situations::ALL.chunks(2) {
        let cases = batch.iter().flat_map(|case| [(case, true), (case, false)]);
        let cases = cases.filter(|(case, in_terminal)| *in_terminal || case.keys.is_none());
        let threads = Vec::from_iter(cases.map(|(case, in_terminal)| {
            let name = format!("{} (terminal: {in_terminal})", case.name);
            let thread = thread::Builder::new().name(name.clone());
            (
                name,
                thread.spawn(move || case.compare(in_terminal)).unwrap(),
            )
        }));
        for (name, thread) in threads {
            failed.extend(thread.join().is_err().then_some(name));
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}
