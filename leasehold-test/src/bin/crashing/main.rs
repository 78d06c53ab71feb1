//! A client with a recovery directory, which keeps its locks until a test kills it.
//!
//! `crashing "URL…" DIR [--delay MS] [--replicas N]`
//!
//! Each input line is a command and a lock name. The process prints `held NAME` after it, and exits
//! at the end of the input. Leases outlast the test.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a test helper fails by panicking"
)]

mod contend;

use std::mem::forget as keep;
use std::time::Duration;

use fork::Fork;
use leasehold::{Client, RedLock, Result, Wire};
use leasehold_test::{HANG, LONG};

#[tokio::main(worker_threads = 1)]
async fn main() {
    let args = Vec::from_iter(std::env::args());
    let number = |flag| {
        let pair = args.windows(2).find(|pair| pair[0] == flag);
        pair.map_or(0, |pair| pair[1].parse::<u32>().unwrap())
    };
    let builder = Client::builder()
        .lazy()
        .ttl(LONG)
        .replicas(number("--replicas"))
        .recovery_dir(&args[2])
        .recovery_delay(Duration::from_millis(number("--delay").into()));
    let mut clients = vec![];
    for url in args[1].split(' ') {
        clients.push(builder.clone().connect(url).await.unwrap());
    }
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let (command, name) = line.split_once(' ').unwrap();
        execute(&clients, command, name).await.unwrap();
        println!("held {name}");
    }
}

async fn execute(clients: &[Client], command: &str, name: &str) -> Result<()> {
    let client = &clients[0];
    let (mutex, fair) = (client.mutex(name), client.fair_mutex(name).keep_place(LONG));
    let rw_lock = client.rw_lock(name).prefer_writers();
    match command {
        "mutex" => keep(mutex.lock().await?),
        "plain" => keep(mutex.wire(Wire::Plain).lock().await?),
        "fair" => keep(fair.lock().await?),
        "read" => keep(rw_lock.read().await?),
        "write" => keep(rw_lock.write().await?),
        "permits" => keep(
            client
                .permit_semaphore(name)
                .size(3)
                .acquire_many(3)
                .await?,
        ),
        "multi" => keep(
            client
                .multi_lock([name, &format!("{{{name}}}2")])
                .lock()
                .await?,
        ),
        "value" => keep(client.value_mutex(name).lock().await?),
        "job" => keep(client.job(name, LONG).try_start().await?),
        "leader" => keep(client.election(name).campaign("").await?),
        "red_lock" => {
            let lock = RedLock::new(clients, name).longest_lease(LONG);
            keep(lock.answer_timeout(HANG).lock().await?);
        }
        "reentered" => {
            let mutex = mutex.owner(&client.owner());
            keep((mutex.lock().await?, mutex.lock().await?));
        }
        "upgraded" => {
            let reader = rw_lock.read().await?;
            keep((reader.try_upgrade().await?, reader));
        }
        "fixed" => keep(mutex.fixed_lease(LONG).lock().await?),
        "min_hold" => keep(mutex.min_hold(LONG).lock().await?),
        "forgotten" => {
            let guard = mutex.lock().await?;
            keep((guard.reenter(), guard.forget()));
        }
        "adopted" => keep(mutex.adopt(mutex.lock().await?.forget()).await?),
        "reentered_as_fixed" => {
            let mutex = mutex.owner(&client.owner());
            keep((mutex.lock().await?, mutex.fixed_lease(LONG).lock().await?));
        }
        "forgotten_under_writer" => {
            let lock = rw_lock.owner(&client.owner());
            keep((lock.write().await?, lock.read().await?.forget()));
        }
        "closed" => keep((mutex.lock().await?, client.clone().close().await)),
        "forked" | "spawned" => {
            keep(mutex.lock().await?);
            println!("{}", start_child(client, command));
        }
        "contend" => contend::forever(client, name.as_ref()).await,
        _ => panic!("unknown command {command}"),
    }
    Ok(())
}

/// Starts a child that keeps the recovery file open, and returns its process ID.
fn start_child(client: &Client, command: &str) -> u32 {
    if command == "forked" {
        return match fork::fork().unwrap() {
            Fork::Parent(child) => child.cast_unsigned(),
            Fork::Child => std::process::exit(nix::unistd::sleep(60).cast_signed()),
        };
    }
    // As in the example of `recovery_file`.
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", r#"exec "$@" 9<&0 </dev/null"#, "sh", "sleep", "60"]);
    shell.stdin(client.recovery_file().unwrap().unwrap());
    shell.spawn().map(|child| child.id()).unwrap()
}
