//! Tries a job once per input line, and prints whether it ran: `cron_runner URL NAME EXPR ZONE`.
#![allow(clippy::print_stdout, reason = "a test helper that reports on stdout")]

use leasehold::blocking::Client;
use leasehold::{Calendar, JobOutcome};

fn main() -> leasehold::Result<()> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let calendar = Calendar::cron(&args[2], &args[3])?;
    let job = Client::connect(&args[0])?.calendar_job(&args[1], calendar);
    for _ in std::io::stdin().lines() {
        println!("{}", job.try_run(|_, _| ())? == JobOutcome::Ran(()));
    }
    Ok(())
}
