//! `leasehold doctor` on servers with clock skew.
//!
//! Needs libfaketime and a server build that works with it, which `./check full` selects.

mod support;

use std::path::PathBuf;

use support::{Fixture, Server};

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
