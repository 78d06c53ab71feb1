//! A candidate and observer of one election, in a process that tests can pause and kill.
//!
//! `candidate URL NAME VALUE REPLICAS`
//!
//! Prints these lines, with times in microseconds on the host's boot clock:
//!
//! - `valid TERM NOW DEADLINE` when it is elected, and when a renewal moves its deadline
//! - `ended TERM NOW DEADLINE` when its work is canceled, or before it resigns
//! - `sees TERM VALUE` or `sees none` for each change that it observes
//!
//! On SIGUSR1 it resigns and campaigns again.
#![allow(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test helper reports on standard output and fails by panicking"
)]

use std::time::Duration;

use leasehold::{Client, Election, Leadership, testing};
use leasehold_test::TTL;
use nix::time::{ClockId, clock_gettime};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [url, name, value, replicas] = args.as_slice() else {
        unreachable!("usage: candidate URL NAME VALUE REPLICAS");
    };
    let resign = signal(SignalKind::user_defined1()).expect("failed to handle SIGUSR1");
    let resign = tokio::sync::Mutex::new(resign);
    let builder = Client::builder().replicas(replicas.parse().expect("invalid replica count"));
    let client = builder.connect(url).await.expect("failed to connect");
    let election = client.election(name).ttl(TTL);
    let campaign = async {
        loop {
            let led = election.run(value, async |leadership| {
                let mut resign = resign.lock().await;
                tokio::select! {
                    biased;
                    () = report_validity(&leadership) => {}
                    _ = resign.recv() => {}
                }
            });
            led.await.expect("the campaign failed");
        }
    };
    tokio::join!(campaign, observe(&election));
}

async fn observe(election: &Election) {
    let mut observer = election.observe();
    loop {
        match observer.next().await.expect("the observer failed") {
            Some(leader) => println!("sees {} {}", leader.term, leader.value),
            None => println!("sees none"),
        }
    }
}

/// Reports each deadline until the future is dropped, and then the end of the term.
async fn report_validity(leadership: &Leadership) {
    let (term, mut reported) = (Term(leadership), None);
    loop {
        let deadline = Some(testing::deadline(&leadership.lease()));
        if std::mem::replace(&mut reported, deadline) != deadline {
            term.report("valid");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

struct Term<'a>(&'a Leadership);

impl Term<'_> {
    fn report(&self, event: &str) {
        let now = clock_gettime(ClockId::CLOCK_BOOTTIME).expect("failed to read the clock");
        let now = Duration::from(now).as_micros();
        let deadline = testing::deadline(&self.0.lease()).as_micros();
        println!("{event} {} {now} {deadline}", self.0.term());
    }
}

impl Drop for Term<'_> {
    fn drop(&mut self) {
        self.report("ended");
    }
}
