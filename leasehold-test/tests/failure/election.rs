//! Five processes elect leaders while they are killed and paused, and their master fails over.

use std::collections::BTreeMap;
use std::process::Stdio;

use leasehold_test::{Group, spawn, within};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

/// What a leader reported about its term. Times are in microseconds on the host's boot clock.
#[derive(Clone, Copy, Debug)]
struct Term {
    process: usize,
    start: u64,
    /// When the leader stopped working, or else the last deadline of its lease.
    end: u64,
    has_ended: bool,
}

/// The output of all processes.
#[derive(Debug, Default)]
struct Reports {
    terms: BTreeMap<u64, Term>,
    /// The terms and values that each process has observed, in order.
    seen: BTreeMap<usize, Vec<Option<(u64, usize)>>>,
}

impl Reports {
    fn add(&mut self, process: usize, line: &str) {
        let number = |word: &str| word.parse::<u64>().unwrap();
        let seen = self.seen.entry(process).or_default();
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["sees", "none"] => seen.push(None),
            ["sees", term, value] => seen.push(Some((number(term), value.parse().unwrap()))),
            [event @ ("valid" | "ended"), term, now, deadline] => {
                let (now, deadline, has_ended) = (number(now), number(deadline), event == "ended");
                let earlier = self.terms.get(&number(term));
                assert!(
                    earlier.is_none_or(|it| it.process == process),
                    "two leaders of {term}"
                );
                let report = Term {
                    process,
                    start: earlier.map_or(now, |it| it.start),
                    end: if has_ended {
                        deadline.min(now)
                    } else {
                        deadline
                    },
                    has_ended,
                };
                self.terms.insert(number(term), report);
            }
            _ => panic!("process {process} printed {line:?}"),
        }
    }

    /// Returns each pair of terms of which the higher one began before the lower one ended. Without
    /// any, leaders never overlapped and their terms rose.
    fn violations(&self) -> Vec<(u64, u64)> {
        let valid = || self.terms.iter().filter(|(_, term)| term.start < term.end);
        let pairs = valid().flat_map(|lower| valid().map(move |higher| (lower, higher)));
        pairs
            .filter(|(lower, higher)| lower.0 < higher.0 && higher.1.start < lower.1.end)
            .map(|(lower, higher)| (*lower.0, *higher.0))
            .collect()
    }
}

struct Candidates {
    url: String,
    running: BTreeMap<usize, Child>,
    started: usize,
    sender: mpsc::UnboundedSender<(usize, String)>,
    lines: mpsc::UnboundedReceiver<(usize, String)>,
    reports: Reports,
}

impl Candidates {
    fn start(url: String, count: usize) -> Self {
        let (sender, lines) = mpsc::unbounded_channel();
        let mut candidates = Self {
            url,
            running: BTreeMap::new(),
            started: 0,
            sender,
            lines,
            reports: Reports::default(),
        };
        (0..count).for_each(|_| candidates.spawn());
        candidates
    }

    /// Starts a process that waits for both replicas. Its value is its number.
    fn spawn(&mut self) {
        let (process, sender) = (self.started, self.sender.clone());
        let mut child = Command::new(env!("CARGO_BIN_EXE_candidate"))
            .args([&self.url, "x", &process.to_string(), "2"])
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        spawn(async move {
            while let Some(line) = lines.next_line().await.unwrap() {
                let _ = sender.send((process, line));
            }
        });
        self.running.insert(process, child);
        self.started += 1;
    }

    /// Reads the output until `condition` returns a value.
    async fn until<T>(&mut self, condition: impl Fn(&Self) -> Option<T>) -> T {
        loop {
            if let Some(value) = condition(self) {
                return value;
            }
            let (process, line) = self.lines.recv().await.unwrap();
            self.reports.add(process, &line);
            for (process, child) in &mut self.running {
                assert_eq!(child.try_wait().unwrap(), None, "process {process} exited");
            }
        }
    }

    /// Waits until a process leads a term after `previous`, and every running process observes it.
    async fn converge(&mut self, previous: u64) -> (u64, usize) {
        self.until(|this| {
            let (&number, term) = this.reports.terms.last_key_value()?;
            let leader = (number, term.process);
            let agrees = |process| {
                this.reports
                    .seen
                    .get(process)?
                    .last()?
                    .filter(|it| *it == leader)
            };
            let is_agreed = this.running.keys().all(|process| agrees(process).is_some());
            (number > previous && !term.has_ended && is_agreed).then_some(leader)
        })
        .await
    }

    async fn kill_leader(&mut self, (term, process): (u64, usize)) -> (u64, usize) {
        self.running.remove(&process).unwrap().kill().await.unwrap();
        self.spawn();
        self.converge(term).await
    }

    /// Pauses the leader until another has replaced it, which takes longer than its TTL.
    async fn pause_leader(&mut self, (term, process): (u64, usize)) -> (u64, usize) {
        let paused = self.running.remove(&process).unwrap();
        signal(&paused, Signal::SIGSTOP);
        self.converge(term).await;
        signal(&paused, Signal::SIGCONT);
        self.running.insert(process, paused);
        self.until(|this| this.reports.terms[&term].has_ended.then_some(()))
            .await;
        self.converge(term).await
    }

    async fn resign(&mut self, (term, process): (u64, usize)) -> (u64, usize) {
        signal(&self.running[&process], Signal::SIGUSR1);
        self.converge(term).await
    }

    /// Kills every process and reads the rest of the output.
    async fn finish(mut self) -> Reports {
        drop((self.running, self.sender));
        while let Some((process, line)) = self.lines.recv().await {
            self.reports.add(process, &line);
        }
        self.reports
    }
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().unwrap().cast_signed()), signal).unwrap();
}

/// Kills the master, and restarts it as a replica once the sentinels have replaced it.
async fn crash_master(group: &mut Group) {
    let old = group.master().await;
    group.servers[old].kill();
    group.wait_for_failover(old).await;
    group.restore_down_after().await;
    let port = group.servers[group.master().await].port();
    group.servers[old].restart_as_replica_of(port).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_processes_never_have_two_leaders_under_kills_pauses_and_a_failover() {
    let mut group = Group::start().await;
    group.servers[0].wait_for_replicas(2).await;
    let mut candidates = Candidates::start(group.url(), 5);
    within("the elections", async {
        let mut leader = candidates.converge(0).await;
        leader = candidates.kill_leader(leader).await;
        leader = candidates.pause_leader(leader).await;
        leader = candidates.resign(leader).await;
        crash_master(&mut group).await;
        // The leader may have outlasted the failover, so make sure that a new term follows.
        leader = candidates.resign(leader).await;
        leader = candidates.pause_leader(leader).await;
        candidates.kill_leader(leader).await;
    })
    .await;

    let reports = candidates.finish().await;
    assert!(reports.terms.len() >= 7, "{reports:#?}");
    assert_eq!(reports.violations(), [], "{reports:#?}");
    for seen in reports.seen.values() {
        assert!(
            seen.iter().flatten().is_sorted(),
            "an observer went back: {seen:?}"
        );
        for (term, value) in seen.iter().flatten() {
            // A leader may lose its lease before it has printed anything.
            let leader = reports.terms.get(term);
            assert!(leader.is_none_or(|it| it.process == *value), "{reports:#?}");
        }
    }
}

#[test]
fn the_check_detects_overlapping_leaders_and_falling_terms() {
    let violations = |lines: [&str; 3]| {
        let mut reports = Reports::default();
        for (process, line) in [0, 0, 1].into_iter().zip(lines) {
            reports.add(process, line);
        }
        reports.violations()
    };
    assert_eq!(
        violations(["valid 1 0 9", "ended 1 4 9", "valid 2 5 20"]),
        []
    );
    assert_eq!(
        violations(["valid 1 0 4", "valid 1 2 9", "valid 2 5 20"]),
        [(1, 2)]
    );
    assert_eq!(
        violations(["valid 2 0 9", "ended 2 4 9", "valid 1 5 20"]),
        [(1, 2)]
    );
}
