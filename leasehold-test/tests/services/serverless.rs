//! Where a program must create and close its client. The simulation has the frozen processes and the
//! command counts.

use std::thread;

use leasehold::{Client, Error, testing};
use leasehold_test::{Server, eventually, within, within_blocking};
use tokio::process::Command;
use tokio::runtime::{Builder, Runtime};

/// Returns what the two children have printed.
async fn fork_twice(client_creation: &str) -> Vec<String> {
    let server = Server::start().await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_forked_holders"));
    command.args([&server.url(), client_creation]);
    let output = within("the children", command.kill_on_drop(true).output()).await;
    let output = String::from_utf8(output.unwrap().stdout).unwrap();
    output.lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn two_copies_of_a_client_exclude_each_other_and_lose_no_write() {
    let holds = fork_twice("before").await;
    assert!(holds[0].contains("Some("), "{holds:?}");
    assert_eq!(holds[1..], ["b", "busy", "c"]);
}

#[tokio::test]
async fn clients_that_are_created_after_a_fork_exclude_each_other() {
    let holds = fork_twice("after").await;
    assert!(holds[0].contains("Some("), "{holds:?}");
    assert_eq!(holds[1..], ["b", "busy", "c"]);
}

/// Runs `work` on a runtime that then shuts down, like that of an actix worker or a test.
fn on_worker<T>(work: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(work)
}

#[test]
fn only_a_client_from_the_main_runtime_outlasts_a_worker() {
    let main = Runtime::new().unwrap();
    let server = main.block_on(Server::start());
    let use_lock = async |client: &Client| client.mutex("lock:x").lock().await?.release().await;

    let from_worker = on_worker(Client::connect(&server.url())).unwrap();
    let result = on_worker(use_lock(&from_worker));
    assert!(matches!(result, Err(Error::Closed(_))), "{result:?}");

    let from_main = main.block_on(Client::connect(&server.url())).unwrap();
    for _ in 0..2 {
        on_worker(use_lock(&from_main)).unwrap();
    }
}

/// Without `close` and the join, a race decides whether the thread panics in tokio's timer.
#[test]
fn close_ends_a_call_that_a_thread_drives_with_block_on() {
    let runtime = Runtime::new().unwrap();
    let server = runtime.block_on(Server::start());
    let client = runtime.block_on(Client::connect(&server.url())).unwrap();
    let mutex = client.mutex("lock:x");
    let _guard = runtime.block_on(mutex.lock()).unwrap();

    let waiter = runtime.block_on(Client::connect(&server.url())).unwrap();
    let mutex = waiter.mutex("lock:x");
    let handle = runtime.handle().clone();
    let thread = thread::spawn(move || handle.block_on(mutex.lock()));
    let is_waiting = async || testing::stats(&waiter).live == 1;
    runtime.block_on(eventually("the thread waits", is_waiting));

    runtime.block_on(waiter.close());
    let result = within_blocking("the thread", || thread.join().unwrap());
    assert!(matches!(result, Err(Error::Closed(_))), "{result:?}");
}
