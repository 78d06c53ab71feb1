//! Hosts whose time zone databases differ.

use std::path::PathBuf;
use std::process::Command;

use crate::hosts::{Hosts, succeed};
use crate::schedulers::{HOUR, TWO_YEARS};

/// Returns a database that has only `zone`, at a constant offset from UTC.
fn database(hosts: &Hosts, zone: &str, hours: i64) -> PathBuf {
    let [source, directory] = ["zone", &format!("tz{hours}")].map(|it| hosts.fixture.file(it));
    std::fs::write(&source, format!("Zone {zone} {hours}:00 - TEST\n")).unwrap();
    succeed(Command::new("zic").arg("-d").arg(&directory).arg(source));
    directory
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_disagree_by_an_hour_run_each_period_once_and_warn() {
    let zone = "America/Vancouver";
    for (schedule, per_day) in [
        (["--once-per", "1d"], 1),
        (["--cron", "0 9,10,17 * * *"], 3),
    ] {
        for offsets in [[-8, -7], [-7, -8]] {
            let hosts = Hosts::start().await;
            let databases = offsets.map(|hours| database(&hosts, zone, hours));
            let options = [schedule, ["--tz", zone]].concat();
            let (mut runs, mut warnings) = (String::new(), String::new());
            for hour in 12..12 + 3 * 24 {
                hosts.set_clock(TWO_YEARS.start + hour * HOUR).await;
                for database in &databases {
                    let result = succeed(hosts.command(&options).env("TZDIR", database));
                    runs += &result.stdout;
                    warnings += &result.stderr;
                }
            }
            // The first call runs the period that is under way.
            assert_eq!(runs.lines().count(), 1 + 3 * per_day, "{offsets:?}: {runs}");
            assert!(warnings.contains("different time zone data"), "{warnings}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_zone_comes_from_the_library_and_localtime_causes_a_warning() {
    let hosts = Hosts::start().await;
    let database = database(&hosts, "localtime", 0);
    let run = |zone| {
        let mut command = hosts.command(&["--once-per", "1d", "--tz", zone]);
        succeed(command.env("TZDIR", &database))
    };
    assert!(run("Asia/Calcutta").stdout.ends_with("T18:30:00Z\n"));
    assert!(run("localtime").stderr.contains("can differ between hosts"));
}
