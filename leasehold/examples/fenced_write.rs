//! Uses fencing tokens to make SQLite reject a write from a worker whose lock has expired.
//!
//! ```sh
//! cargo run -p leasehold --example fenced_write
//! ```
//!
//! Set `LEASEHOLD_URL=redis://127.0.0.1/` to use a server instead of the in-memory store.
#![allow(clippy::print_stdout, reason = "an example")]

use std::error::Error;
use std::time::Duration;

use leasehold::{Client, MutexGuard};
use rusqlite::Connection;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const SCHEMA: &str = "
    CREATE TABLE accounts (
        id BIGINT PRIMARY KEY,
        balance BIGINT NOT NULL,
        fence BIGINT NOT NULL DEFAULT 0,
        fence_uses BIGINT NOT NULL DEFAULT 0
    );
    INSERT INTO accounts (id, balance) VALUES (42, 100);";

#[tokio::main]
async fn main() -> Result<()> {
    let client = match std::env::var("LEASEHOLD_URL") {
        Ok(url) => Client::connect(&url).await?,
        Err(_) => Client::memory(),
    };
    let mutex = client.mutex("lock:accounts:42").fenced();
    let db = Connection::open_in_memory()?;
    db.execute_batch(SCHEMA)?;

    // The first worker reads the balance and stalls. A fixed lease simulates that, because it is
    // not renewed.
    let expiring = mutex.clone().fixed_lease(Duration::from_secs(1));
    let stalled = expiring.lock().await?;
    let old_balance = read(&db, token(&stalled)?)?;

    // The second worker acquires the lock when that lease expires, and reads with a higher token.
    let current = mutex.lock().await?;
    let balance = read(&db, token(&current)?)?;

    // The first worker resumes and debits 10 without checking its lock. The row rejects the write,
    // although the second worker has only read so far.
    if let Err(error) = write(&db, token(&stalled)?, old_balance - 10) {
        println!("{error}");
    }
    drop(stalled);

    write(&db, token(&current)?, balance - 20)?;
    println!("final balance: {}", read(&db, token(&current)?)?);
    current.release().await?;
    client.close().await;
    Ok(())
}

fn token(guard: &MutexGuard) -> Result<i64> {
    let token = guard.token().ok_or("the mutex is not fenced")?;
    Ok(i64::try_from(token)?)
}

/// Stores the token, and then returns the balance.
///
/// If only writes stored the token, an earlier holder could still write after this read, and the
/// caller would overwrite that update.
fn read(db: &Connection, token: i64) -> Result<i64> {
    let update = "UPDATE accounts SET fence = ?1, fence_uses = fence_uses + 1
                  WHERE id = 42 AND fence <= ?1";
    if db.execute(update, [token])? == 0 {
        return Err(format!("rejected a read with stale token {token}").into());
    }
    let select = "SELECT balance FROM accounts WHERE id = 42";
    Ok(db.query_row(select, [], |row| row.get(0))?)
}

/// Sets the balance if the row still has the token.
fn write(db: &Connection, token: i64, balance: i64) -> Result<()> {
    let update = "UPDATE accounts SET balance = ?2, fence_uses = fence_uses + 1
                  WHERE id = 42 AND fence = ?1";
    if db.execute(update, [token, balance])? == 0 {
        return Err(format!("rejected balance {balance} with stale token {token}").into());
    }
    Ok(())
}
