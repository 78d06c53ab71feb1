//! Leases of the local store while the machine is suspended.

use std::process::Command;
use std::time::Duration;

use leasehold_test::{Backend, HolderProcess, Kind};

use crate::support::waiter_subscribed;

/// Commands that start a process in a time namespace, as if the machine had been suspended for an
/// hour.
const SUSPEND_WRAPPERS: [&[&str]; 2] = [
    &["unshare", "--time", "--boottime", "3600"],
    // An unprivileged user also needs a user namespace.
    &[
        "unshare",
        "--map-current-user",
        "--time",
        "--boottime",
        "3600",
    ],
];

/// Returns the first command that works.
fn suspend_wrapper() -> &'static [&'static str] {
    let works = |command: &&&[&str]| {
        let output = Command::new(command[0])
            .args(&command[1..])
            .arg("true")
            .output();
        output.is_ok_and(|output| output.status.success())
    };
    let found = SUSPEND_WRAPPERS.iter().find(works);
    found.expect("this test needs a kernel that allows time namespaces")
}

#[tokio::test]
async fn a_lease_expires_while_the_machine_is_suspended() {
    let store = Backend::start(Kind::Local).await;
    let client = store.client().await;
    let mutex = client.mutex("x").fixed_lease(Duration::from_secs(1_800));
    let _abandoned = mutex.lock().await.unwrap().forget();
    let (holder, url) = (env!("CARGO_BIN_EXE_holder"), store.url().unwrap());
    let mut later = HolderProcess::spawn_with_wrapper(suspend_wrapper(), holder, &url, "x", &[]);
    tokio::select! {
        _ = later.held() => {}
        () = waiter_subscribed(&store) => panic!("the 30-minute lease has not expired"),
    }
}
