//! The recipes from the manual's `fencing` page, with a stale holder in every interleaving.

use std::pin::pin;

use futures_util::FutureExt;
use leasehold::Client;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use rusqlite::Connection;
use serde_json::Value;
use tokio::task::yield_now;

const INITIAL_BALANCE: i64 = 100;

/// Returns the manual's code blocks in `language`.
fn blocks(language: &str) -> Vec<&'static str> {
    let manual = include_str!("../../../leasehold/src/manual/fencing.md");
    let blocks = manual.split("```").skip(1).step_by(2);
    blocks
        .filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'))
        .collect()
}

/// A balance that a recipe protects.
///
/// A method yields between two requests and nowhere else, so that the test decides their order.
trait Account {
    /// Returns the balance, or `None` if the token is stale.
    async fn read(&self, token: i64) -> Option<i64>;

    /// Sets the balance. Returns `false` if the token is stale.
    async fn write(&self, token: i64, balance: i64) -> bool;
}

/// Returns the tokens of two successive holders: the stale one, then the current one.
async fn tokens() -> (i64, i64) {
    let mutex = Client::memory().mutex("lock:accounts:42").fenced();
    let mut tokens = vec![];
    for _ in 0..2 {
        let guard = mutex.lock().await.unwrap();
        tokens.push(guard.token().unwrap().get().try_into().unwrap());
        guard.release().await.unwrap();
    }
    (tokens[0], tokens[1])
}

/// Runs a read-modify-write. Returns whether the account accepted it.
async fn debit(account: &impl Account, token: i64, amount: i64) -> bool {
    let Some(balance) = account.read(token).await else {
        return false;
    };
    yield_now().await;
    account.write(token, balance - amount).await
}

/// Runs two holders one request at a time, and returns their results.
///
/// `order` lists the holder of each request. Past its end, this appends the choices that it makes,
/// and adds the alternatives to `untried`.
fn interleave(
    holders: [impl Future<Output = bool>; 2],
    order: &mut Vec<usize>,
    untried: &mut Vec<Vec<usize>>,
) -> [bool; 2] {
    let [first, second] = holders;
    let mut holders = [pin!(first), pin!(second)];
    let mut results = [None; 2];
    let mut step = 0;
    while let Some(running) = results.iter().position(Option::is_none) {
        if step == order.len() {
            if results == [None; 2] {
                untried.push([order.as_slice(), &[1]].concat());
            }
            order.push(running);
        }
        results[order[step]] = holders[order[step]].as_mut().now_or_never();
        step += 1;
    }
    results.map(Option::unwrap)
}

/// Checks every interleaving of a stale and a current holder's debits, each on a new account.
async fn assert_no_lost_update<A: Account>(new_account: impl AsyncFn() -> A) {
    let (stale, current) = tokens().await;
    let (mut untried, mut stale_results) = (vec![vec![]], vec![]);
    while let Some(mut order) = untried.pop() {
        let account = new_account().await;
        let holders = [debit(&account, stale, 10), debit(&account, current, 20)];
        let [stale_wrote, current_wrote] = interleave(holders, &mut order, &mut untried);
        stale_results.push(stale_wrote);
        assert!(current_wrote, "the current holder failed in {order:?}");
        let balance = INITIAL_BALANCE - 20 - if stale_wrote { 10 } else { 0 };
        let found = account.read(current).await;
        assert_eq!(found, Some(balance), "wrong balance after {order:?}");

        // The first of these writes leaves the balance unchanged.
        for balance in [balance, 1] {
            assert!(account.write(current, balance).await, "a token is reusable");
        }
        assert_eq!(account.read(stale).await, None);
        assert!(!account.write(stale, 2).await);
        assert_eq!(account.read(current).await, Some(1));
    }
    // Two reads and two writes have six orders. In one, the stale holder stops after its read.
    assert!(stale_results.len() >= 5, "{stale_results:?}");
    assert!(stale_results.contains(&true) && stale_results.contains(&false));
}

/// An SQLite database whose triggers skip unchanged rows, so that it counts rows as MySQL does.
struct Database(Connection);

impl Database {
    fn new() -> Self {
        let columns = "fence BIGINT NOT NULL DEFAULT 0, fence_uses BIGINT NOT NULL DEFAULT 0";
        let same_fence = "old.fence = new.fence AND old.fence_uses = new.fence_uses";
        let schema = format!(
            "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance BIGINT, {columns});
             CREATE TABLE fences (name TEXT PRIMARY KEY, {columns});
             INSERT INTO accounts (id, balance) VALUES (42, {INITIAL_BALANCE}), (43, 0);
             INSERT INTO fences (name) VALUES ('lock:accounts:42'), ('lock:accounts:43');
             CREATE TRIGGER same_account BEFORE UPDATE ON accounts
                 WHEN {same_fence} AND old.balance = new.balance BEGIN SELECT RAISE(IGNORE); END;
             CREATE TRIGGER same_fence BEFORE UPDATE ON fences
                 WHEN {same_fence} BEGIN SELECT RAISE(IGNORE); END;"
        );
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(&schema).unwrap();
        Self(connection)
    }

    /// Runs one statement. Returns the value that it selects, or else the number of affected rows.
    fn run(&self, statement: &str, token: i64, balance: i64) -> i64 {
        let statement = statement
            .replace(":id", "42")
            .replace(":lock", "'lock:accounts:42'")
            .replace(":token", &token.to_string())
            .replace(":balance", &balance.to_string());
        if statement.starts_with("SELECT") {
            return self.0.query_row(&statement, [], |row| row.get(0)).unwrap();
        }
        let affected = self.0.execute(&statement, []).unwrap();
        affected.try_into().unwrap()
    }
}

/// Returns the statements of the manual's SQL block at `index`.
fn statements(index: usize) -> impl Iterator<Item = &'static str> {
    blocks("sql")[index].split_terminator(";\n")
}

/// The recipe that stores the token in the protected row.
struct Row(Database);

impl Row {
    /// Runs an SQL block. Returns the last result, or `None` if an `UPDATE` affects no row.
    async fn run(&self, block: usize, token: i64, balance: i64) -> Option<i64> {
        let mut result = None;
        for statement in statements(block) {
            if result.is_some() {
                yield_now().await;
            }
            result = Some(self.0.run(statement, token, balance));
            if statement.starts_with("UPDATE") && result == Some(0) {
                return None;
            }
        }
        result
    }
}

impl Account for Row {
    async fn read(&self, token: i64) -> Option<i64> {
        self.run(0, token, 0).await
    }

    async fn write(&self, token: i64, balance: i64) -> bool {
        self.run(1, token, balance).await == Some(1)
    }
}

#[tokio::test(start_paused = true)]
async fn the_row_recipe_loses_no_update() {
    assert_no_lost_update(async || Row(Database::new())).await;
}

/// The recipe that stores the token in a separate table.
struct Transaction(Database);

impl Transaction {
    /// Runs `work` in the recipe's transaction. Returns `None` if the token is stale.
    ///
    /// The transaction counts as one request, because its first statement blocks the other holder.
    fn run(&self, work: &str, token: i64, balance: i64) -> Option<i64> {
        let run = |statement| self.0.run(statement, token, balance);
        let statements: Vec<_> = statements(2).collect();
        let [begin, fence, commit] = statements[..] else {
            panic!("the recipe has three statements: {statements:?}");
        };
        run(begin);
        if run(fence) != 1 {
            run("ROLLBACK");
            return None;
        }
        let result = run(work);
        run(commit);
        Some(result)
    }
}

impl Account for Transaction {
    async fn read(&self, token: i64) -> Option<i64> {
        self.run("SELECT balance FROM accounts WHERE id = :id", token, 0)
    }

    async fn write(&self, token: i64, balance: i64) -> bool {
        let update = "UPDATE accounts SET balance = :balance WHERE id = :id";
        self.run(update, token, balance).is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn the_transaction_recipe_loses_no_update() {
    assert_no_lost_update(async || Transaction(Database::new())).await;
}

/// The object store recipe. Its steps are prose, so only the body comes from the manual.
#[derive(Default)]
struct Object(InMemory);

impl Object {
    const PATH: &str = "accounts/42";

    fn initial_body() -> Value {
        let mut body: Value = serde_json::from_str(blocks("json")[0]).unwrap();
        body["fence"] = "0".into();
        body["balance"] = INITIAL_BALANCE.into();
        body
    }

    /// Returns the body, and the precondition for replacing it.
    async fn get(&self) -> (Value, PutMode) {
        let found = match self.0.get(&Path::from(Self::PATH)).await {
            Err(Error::NotFound { .. }) => return (Self::initial_body(), PutMode::Create),
            found => found.unwrap(),
        };
        let version = UpdateVersion {
            e_tag: found.meta.e_tag.clone(),
            version: None,
        };
        let body = serde_json::from_slice(&found.bytes().await.unwrap()).unwrap();
        (body, PutMode::Update(version))
    }

    /// Writes the body. Returns `false` if the precondition fails.
    async fn put(&self, body: &Value, mode: PutMode) -> bool {
        let (path, payload) = (Path::from(Self::PATH), body.to_string().into());
        match self.0.put_opts(&path, payload, mode.into()).await {
            Ok(_) => true,
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => false,
            Err(other) => panic!("the store fails: {other}"),
        }
    }

    /// Follows the recipe's steps. Returns the balance, or `None` if the token is stale.
    async fn run(&self, token: i64, balance: Option<i64>) -> Option<i64> {
        loop {
            let (mut body, mode) = self.get().await;
            if body["fence"].as_str().unwrap().parse::<i64>().unwrap() > token {
                return None;
            }
            body["fence"] = token.to_string().into();
            if let Some(balance) = balance {
                body["balance"] = balance.into();
            }
            yield_now().await;
            if self.put(&body, mode).await {
                return body["balance"].as_i64();
            }
            yield_now().await;
        }
    }
}

impl Account for Object {
    async fn read(&self, token: i64) -> Option<i64> {
        self.run(token, None).await
    }

    async fn write(&self, token: i64, balance: i64) -> bool {
        self.run(token, Some(balance)).await.is_some()
    }
}

#[tokio::test(start_paused = true)]
async fn the_object_recipe_loses_no_update() {
    assert_no_lost_update(async || Object::default()).await;
    assert_no_lost_update(async || {
        let existing = Object::default();
        assert!(existing.put(&Object::initial_body(), PutMode::Create).await);
        existing
    })
    .await;
}

/// `./check matrix` runs modules with this name on every server version.
mod redis {
    use leasehold_test::{LONG, Server};

    use super::{Account, INITIAL_BALANCE, assert_no_lost_update, blocks};

    const KEYS: [&str; 2] = ["{stock}", "{stock}:fence"];

    /// The Lua recipe.
    struct Script(redis::Client);

    impl Script {
        async fn new(server: &Server) -> Self {
            let balance = INITIAL_BALANCE.to_string();
            server.query::<()>(&["SET", KEYS[0], &balance]).await;
            server.query::<()>(&["DEL", KEYS[1]]).await;
            Self(redis::Client::open(server.url()).unwrap())
        }

        /// Runs the script without yielding. Returns the value, or `None` if the token is stale.
        fn run(&self, token: i64, balance: Option<i64>) -> Option<i64> {
            let mut connection = self.0.get_connection_with_timeout(LONG).unwrap();
            connection.set_read_timeout(Some(LONG)).unwrap();
            let mut eval = redis::cmd("EVAL");
            eval.arg(blocks("lua")[0]).arg(2).arg(&KEYS);
            match eval.arg(token).arg(balance).query(&mut connection) {
                Err(error) if error.code() == Some("STALE") => None,
                reply => Some(reply.unwrap()),
            }
        }
    }

    impl Account for Script {
        async fn read(&self, token: i64) -> Option<i64> {
            self.run(token, None)
        }

        async fn write(&self, token: i64, balance: i64) -> bool {
            self.run(token, Some(balance)).is_some()
        }
    }

    #[tokio::test]
    async fn the_script_loses_no_update_on_redis() {
        let server = Server::start().await;
        assert_no_lost_update(async || Script::new(&server).await).await;
    }

    #[tokio::test]
    async fn the_script_compares_tokens_exactly_on_redis() {
        let server = Server::start().await;
        let script = Script::new(&server).await;
        // The first two tokens round to the same float, and the others differ from them in length.
        assert!(script.write(9_007_199_254_740_993, 1).await);
        assert!(!script.write(9_007_199_254_740_992, 2).await);
        assert!(!script.write(999, 3).await);
        assert!(script.write(10_000_000_000_000_000, 4).await);
    }
}

#[tokio::test]
async fn work_that_never_waits_sees_a_shutdown_after_it_yields() {
    let job = Client::memory().job("x", leasehold_test::LONG);
    let shutdown = tokio::sync::Notify::new();
    let work = async |_, lease: leasehold::Lease| {
        shutdown.notify_one();
        yield_now().await;
        if lease.is_shutdown_requested() {
            lease.report_interrupted();
        }
    };
    job.run_until(shutdown.notified(), work).await.unwrap();
    let run = job.status().await.unwrap().last_run.unwrap();
    assert_eq!(run.outcome, Some(leasehold::RunOutcome::Interrupted));
}
