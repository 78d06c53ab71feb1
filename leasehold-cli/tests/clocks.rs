//! `leasehold doctor` and `run --once-per` on servers with a shifted clock.
//!
//! Needs libfaketime and a server build that works with it, which `./check full` selects.

mod support;

use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use support::{Fixture, Process, Server};

/// 00:05 in London from 27 to 31 March 2027, each with the start of its local day. The clocks go
/// forward on the 28th, so that UTC day has two firings.
const LONDON_FIRINGS: [(&str, &str); 5] = [
    ("2027-03-27T00:05:00Z", "2027-03-27T00:00:00Z"),
    ("2027-03-28T00:05:00Z", "2027-03-28T00:00:00Z"),
    ("2027-03-28T23:05:00Z", "2027-03-28T23:00:00Z"),
    ("2027-03-29T23:05:00Z", "2027-03-29T23:00:00Z"),
    ("2027-03-30T23:05:00Z", "2027-03-30T23:00:00Z"),
];
const DAILY_IN_LONDON: &[&str] = &["--once-per", "1d", "--tz", "Europe/London"];

fn libfaketime() -> PathBuf {
    let dirs = std::fs::read_dir("/usr/lib")
        .expect("cannot list /usr/lib")
        .flatten();
    let mut files = dirs.map(|dir| dir.path().join("faketime/libfaketime.so.1"));
    let found = files.find(|file| file.exists());
    found.expect("libfaketime is not installed (Debian: faketime)")
}

#[test]
fn doctor_reports_a_clock_skew_of_5_seconds() {
    let fixture = Fixture::local();
    for (offset, expected) in [("+5s", "s ahead of this"), ("-5s", "s behind this")] {
        let server = Server::launch(&|server| {
            let server = server
                .env("LD_PRELOAD", libfaketime())
                .env("FAKETIME", offset);
            server.env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        });
        let result = fixture.exec(&["doctor", "--url", &server.url()]);
        assert_eq!(result.code, 1, "{result:?}");
        let row = result
            .stdout
            .lines()
            .find(|line| line.contains("warning: clock: "));
        let row = row.unwrap_or_else(|| panic!("{result:?}"));
        assert!(row.contains(expected), "{row}");
        assert!(row.contains("is 5.") || row.contains("is 4.9"), "{row}");
        let result = fixture.exec(&["doctor", "--json", "--url", &server.url()]);
        assert!(result.stdout.contains(r#""topic":"clock""#), "{result:?}");
    }
}

/// A job on a server whose clock the test sets.
struct ShiftedJob {
    fixture: Fixture,
    server: leasehold_test::Server,
}

impl ShiftedJob {
    async fn start() -> Self {
        Self {
            fixture: Fixture::local(),
            server: leasehold_test::Server::start_with_clock(&[]).await,
        }
    }

    /// Sets the server's clock to `time`, which is in the format of RFC 3339.
    async fn set_clock(&self, time: &str) {
        let time = humantime::parse_rfc3339(time).expect("invalid time");
        let target = time.duration_since(UNIX_EPOCH).expect("before 1970");
        let target = i64::try_from(target.as_secs()).expect("out of range");
        let (now, _): (i64, i64) = self.server.query(&["TIME"]).await;
        self.server.shift_clock(target - now).await;
    }

    /// Starts `callers` processes at once. Returns the period start of each run that they made.
    fn fire(&self, callers: usize, schedule: &[&str]) -> Vec<String> {
        let url = self.server.url();
        let options = [schedule, &["-q", "-E", "0", "--url", &url]].concat();
        let start = |_| self.fixture.run(&options, "echo $LEASEHOLD_PERIOD_START");
        let processes = Vec::from_iter((0..callers).map(start));
        let mut runs = vec![];
        for result in processes.into_iter().map(Process::wait) {
            assert_eq!(result.code, 0, "{result:?}");
            runs.extend(result.stdout.lines().map(str::to_owned));
        }
        runs
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daily_job_with_a_zone_runs_once_per_firing_across_a_clock_change() {
    let job = ShiftedJob::start().await;
    for (time, day) in LONDON_FIRINGS {
        job.set_clock(time).await;
        assert_eq!(job.fire(3, DAILY_IN_LONDON), [day], "{time}");
        assert_eq!(job.fire(1, DAILY_IN_LONDON), [""; 0], "{time}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daily_job_runs_once_per_firing_if_a_caller_without_the_zone_goes_first() {
    let job = ShiftedJob::start().await;
    for (time, _) in LONDON_FIRINGS {
        job.set_clock(time).await;
        let mut runs = job.fire(1, &["--once-per", "1d"]);
        runs.extend(job.fire(3, DAILY_IN_LONDON));
        assert_eq!(runs.len(), 1, "{time}: {runs:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_monthly_job_skips_no_month_in_two_years() {
    let job = ShiftedJob::start().await;
    for index in 0..24 {
        let month = format!("{}-{:02}", 2027 + index / 12, index % 12 + 1);
        job.set_clock(&format!("{month}-03T04:00:00Z")).await;
        let runs = job.fire(2, &["--once-per", "1month"]);
        assert_eq!(runs, [format!("{month}-01T00:00:00Z")]);
    }
}
