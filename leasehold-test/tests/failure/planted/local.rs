//! A fact on the local store.

use std::process::Command;
use std::time::Duration;

use leasehold_test::{Backend, Kind, Taker};

use crate::support::waiter_subscribed;

/// Starts a process as if the machine had slept for an hour: the kernel gives it a time of its own.
const SLEPT: [&[&str]; 2] = [
    &["unshare", "--time", "--boottime", "3600"],
    // For who may not, but is root among its own.
    &[
        "unshare",
        "--map-current-user",
        "--time",
        "--boottime",
        "3600",
    ],
];

/// The way that works here; none in a container without the right to it.
pub(crate) fn slept() -> Option<&'static [&'static str]> {
    let works = |way: &&&[&str]| {
        let tried = Command::new(way[0]).args(&way[1..]).arg("true").output();
        tried.is_ok_and(|tried| tried.status.success())
    };
    SLEPT.iter().find(works).copied()
}

#[tokio::test]
async fn a_lease_runs_out_while_the_machine_sleeps() {
    // Told by the report on the planted faults.
    let Some(slept) = slept() else { return };
    let store = Backend::start(Kind::Local).await;
    let client = store.client().await;
    let mutex = client.mutex("x").fixed_lease(Duration::from_secs(1_800));
    let _left = mutex.lock().await.unwrap().forget();
    let (taker, url) = (env!("CARGO_BIN_EXE_taker"), store.url().unwrap());
    let mut later = Taker::spawn_by(slept, taker, &url, "x", &[]);
    tokio::select! {
        _ = later.held() => {}
        () = waiter_subscribed(&store) => panic!("the lease of half an hour is not over"),
    }
}
