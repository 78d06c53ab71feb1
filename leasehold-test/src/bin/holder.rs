//! Acquires and holds a lock, in a process that tests can pause and kill.
//!
//! `holder URL NAME --permit [--ttl MS] [--loop --work FILE --of N]`
//! `holder URL NAME --read|--write [--ttl MS]`
//! `holder URL NAME [--and NAME,…] [--fixed MS | --ttl MS] [--fenced] [--fair]
//! [--loop [--work FILE]]`
//! `holder URL NAME --and NAME,NAME --mixed [--ttl MS] [--loop]`
//!
//! Prints `held HOLD_ID` after acquiring, and `lost` if the hold is lost. On the input line
//! `release` it releases and prints `released` or `lost`. If standard input is closed, it holds the
//! lock forever.
//!
//! With `--loop` it acquires and releases forever, and prints `looping` after the first cycle. With
//! `--work` it panics if another process is using the file, or has written a higher token to it.
//! With `--permit` it acquires a semaphore permit, and panics if N other processes are already at
//! work.
#![allow(clippy::expect_used, reason = "a test helper fails by panicking")]

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use leasehold::guard::{Guard, Side};
use leasehold::{Client, Error, MultiLock, Mutex, PermitSemaphore, testing};
use leasehold_test::holder::mixed;
use rustix::fs::{FlockOperation, fcntl_lock};
use tokio::io::{AsyncBufReadExt, BufReader, Lines, Stdin};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [url, name, options @ ..] = args.as_slice() else {
        unreachable!("usage: holder URL NAME [options]");
    };
    let has = |option: &str| options.iter().any(|arg| arg == option);
    let value = |option: &str| {
        let at = options.iter().position(|arg| arg == option)?;
        options.get(at + 1)
    };
    let time = |option: &str| {
        let millis = value(option)?.parse().ok();
        millis.map(Duration::from_millis)
    };
    let ttl = time("--ttl").unwrap_or(Duration::from_secs(30));
    let client = Client::connect(url).await.expect("failed to connect");
    if has("--permit") {
        let semaphore = client.permit_semaphore(name).ttl(ttl);
        if let (Some(path), Some(of)) = (value("--work"), value("--of")) {
            let of = of.parse().expect("invalid number of permits");
            let slots: Vec<_> = (0..of)
                .map(|at: u8| open(&format!("{path}.{at}")))
                .collect();
            cycle_permits(&semaphore, &slots).await;
        }
        let permit = semaphore
            .acquire()
            .await
            .expect("failed to acquire a permit");
        hold(permit).await;
        client.close().await;
        return;
    }
    let work = value("--work").map(|path| open(path));
    let lock = || client.rw_lock(name).ttl(ttl);
    if has("--write") {
        return hold(lock().write().await.expect("write lock failed")).await;
    }
    if has("--read") {
        return hold(lock().read().await.expect("read lock failed")).await;
    }

    if has("--fair") {
        testing::make_fair(&client);
    }
    let mutex = |name: &str| {
        let mut mutex = client.mutex(name);
        if let Some(lease) = time("--fixed") {
            mutex = mutex.fixed_lease(lease);
        }
        if let Some(ttl) = time("--ttl") {
            mutex = mutex.ttl(ttl);
        }
        if has("--fenced") {
            mutex = mutex.fenced();
        }
        mutex
    };
    if let Some(others) = value("--and") {
        let names = std::iter::once(name.as_str()).chain(others.split(','));
        let locks = match others.split_once(',').filter(|_| has("--mixed")) {
            Some((two, three)) => mixed(&client, [name, two, three], ttl),
            None => MultiLock::of(names.map(mutex)),
        };
        run_multi_lock(&locks, has("--loop")).await;
    }
    let mutex = mutex(name);
    if has("--loop") {
        cycle_mutex(&mutex, work.as_ref()).await;
    }
    hold(mutex.lock().await.expect("failed to acquire the lock")).await;
    client.close().await;
}

/// Acquires several locks and holds them forever, or acquires and releases them in a loop.
async fn run_multi_lock(locks: &MultiLock, repeat: bool) -> ! {
    let mut reported = false;
    loop {
        let guard = locks.lock().await.expect("failed to acquire the locks");
        if !repeat {
            print_line("held all");
            std::future::pending::<()>().await;
        }
        tokio::task::yield_now().await;
        guard.release().await.expect("failed to release the locks");
        if !std::mem::replace(&mut reported, true) {
            print_line("looping");
        }
    }
}

/// Holds the lock until `release` is read from standard input.
async fn hold<S: Side>(guard: Guard<S>) {
    print_line(&format!("held {}", guard.hold_id()));
    let lines = &mut BufReader::new(tokio::io::stdin()).lines();
    tokio::select! {
        biased;
        () = guard.lost() => {
            print_line("lost");
            drop(guard);
            wait_for_release(lines).await;
        }
        () = wait_for_release(lines) => {
            match guard.release().await {
                Ok(()) => print_line("released"),
                Err(Error::Lost(_)) => print_line("lost"),
                Err(other) => print_line(&format!("failed {other}")),
            }
        }
    }
}

/// Waits for the input line `release`. Never returns if standard input is closed first.
async fn wait_for_release(lines: &mut Lines<BufReader<Stdin>>) {
    while let Ok(Some(line)) = lines.next_line().await {
        if line == "release" {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// Acquires and releases the mutex forever.
async fn cycle_mutex(mutex: &Mutex, work: Option<&File>) -> ! {
    let mut reported = false;
    loop {
        let guard = mutex.lock().await.expect("failed to acquire the lock");
        if let Some(file) = work {
            // When the process is killed, the kernel releases this lock before those of the store.
            let lock = FlockOperation::NonBlockingLockExclusive;
            fcntl_lock(file, lock).expect("another process is in the critical section");
            if let Some(token) = guard.token() {
                check_token(file, token.get());
            }
        }
        tokio::task::yield_now().await;
        if let Some(file) = work {
            fcntl_lock(file, FlockOperation::Unlock).expect("failed to unlock the file");
        }
        match guard.release().await {
            Ok(()) | Err(Error::Lost(_)) => {}
            Err(other) => unreachable!("a release failed: {other}"),
        }
        if !std::mem::replace(&mut reported, true) {
            print_line("looping");
        }
    }
}

/// Acquires and releases permits forever. Each holder locks one of the slot files.
async fn cycle_permits(semaphore: &PermitSemaphore, slots: &[File]) -> ! {
    let mut reported = false;
    loop {
        let permit = semaphore
            .acquire()
            .await
            .expect("failed to acquire a permit");
        let lock = FlockOperation::NonBlockingLockExclusive;
        let free = slots.iter().find(|slot| fcntl_lock(slot, lock).is_ok());
        let slot = free.expect("more holders than permits");
        tokio::task::yield_now().await;
        fcntl_lock(slot, FlockOperation::Unlock).expect("failed to unlock the file");
        match permit.release().await {
            Ok(()) | Err(Error::Lost(_)) => {}
            Err(other) => unreachable!("a release failed: {other}"),
        }
        if !std::mem::replace(&mut reported, true) {
            print_line("looping");
        }
    }
}

fn open(path: &str) -> File {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    options.open(path).expect("failed to open the file")
}

/// Asserts that `token` exceeds the token in the file, and replaces it.
fn check_token(work: &File, token: u64) {
    let mut last = [0; 8];
    let _ = work.read_exact_at(&mut last, 0);
    let last = u64::from_be_bytes(last);
    assert!(token > last, "token {token} does not exceed {last}");
    work.write_all_at(&token.to_be_bytes(), 0)
        .expect("failed to write the token");
}

fn print_line(line: &str) {
    let mut out = std::io::stdout();
    writeln!(out, "{line}").expect("failed to write to stdout");
    out.flush().expect("failed to write to stdout");
}
