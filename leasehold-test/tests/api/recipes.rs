//! The SQL and object store recipes from the manual's `fencing` page.
//!
//! The Redis recipe is tested in the `redis` suite.

use leasehold::Client;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{Attribute, Attributes, Error, GetOptions, ObjectStore, ObjectStoreExt};
use object_store::{PutMode, PutOptions, UpdateVersion};
use rusqlite::{Connection, named_params};

/// Returns the manual's SQL blocks.
fn recipes() -> Vec<&'static str> {
    let manual = include_str!("../../../leasehold/src/manual/fencing.md");
    let blocks = manual.split("```sql\n").skip(1);
    blocks
        .map(|rest| rest.split("```").next().unwrap())
        .collect()
}

/// Returns the tokens of two successive holders: the stale one, then the current one.
async fn tokens() -> (i64, i64) {
    let mutex = Client::memory().mutex("orders:42").fenced();
    let mut tokens = vec![];
    for _ in 0..2 {
        let guard = mutex.lock().await.unwrap();
        tokens.push(guard.token().unwrap().get().try_into().unwrap());
        guard.release().await.unwrap();
    }
    (tokens[0], tokens[1])
}

#[tokio::test(start_paused = true)]
async fn a_row_rejects_an_update_with_a_stale_token() {
    let (stale, fresh) = tokens().await;
    let database = Connection::open_in_memory().unwrap();
    database
        .execute_batch(
            "CREATE TABLE orders (id INTEGER, state TEXT, fence BIGINT NOT NULL DEFAULT 0);
             INSERT INTO orders (id, state) VALUES (42, 'new'), (43, 'new');",
        )
        .unwrap();
    let write = |token: i64, state: &str| {
        let values = named_params! { ":state": state, ":token": token, ":id": 42 };
        database.execute(recipes()[0], values).unwrap()
    };
    assert_eq!(write(stale, "begun"), 1);
    assert_eq!(write(fresh, "paid"), 1);
    assert_eq!(write(stale, "late"), 0, "the token is stale");
    assert_eq!(write(fresh, "sent"), 1, "a token can be reused");
    let states = "SELECT group_concat(state) FROM orders ORDER BY id";
    let states: String = database.query_row(states, [], |row| row.get(0)).unwrap();
    assert_eq!(states, "sent,new");
}

/// Runs the second recipe statement by statement, and rolls back if the fence rejects the token.
fn insert(database: &Connection, token: i64, amount: i64) -> bool {
    let statements: Vec<_> = recipes()[1].split_inclusive(";\n").collect();
    let [begin, fence, insert, commit] = statements[..] else {
        panic!("the recipe has four statements: {statements:?}");
    };
    database.execute_batch(begin).unwrap();
    let values = named_params! { ":token": token, ":lock": "orders:42" };
    if database.execute(fence, values).unwrap() == 0 {
        database.execute_batch("ROLLBACK").unwrap();
        return false;
    }
    let values = named_params! { ":id": 42, ":amount": amount };
    assert_eq!(database.execute(insert, values).unwrap(), 1);
    database.execute_batch(commit).unwrap();
    true
}

#[tokio::test(start_paused = true)]
async fn a_table_rejects_an_insert_with_a_stale_token() {
    let (stale, fresh) = tokens().await;
    let database = Connection::open_in_memory().unwrap();
    database
        .execute_batch(
            "CREATE TABLE fences (name TEXT PRIMARY KEY, fence BIGINT NOT NULL DEFAULT 0);
             INSERT INTO fences (name) VALUES ('orders:42');
             CREATE TABLE payments (order_id INTEGER, amount INTEGER);",
        )
        .unwrap();
    assert!(insert(&database, stale, 1));
    assert!(insert(&database, fresh, 2));
    assert!(!insert(&database, stale, 4), "the token is stale");
    assert!(insert(&database, fresh, 8), "a token can be reused");
    let sum = "SELECT sum(amount) FROM payments";
    let sum: i64 = database.query_row(sum, [], |row| row.get(0)).unwrap();
    assert_eq!(sum, 1 + 2 + 8);
}

/// Steps 1 and 2: returns the precondition for the next write, or `None` if `token` is stale.
async fn precondition(store: &InMemory, path: &Path, token: i64) -> Option<PutMode> {
    let head = GetOptions::new().with_head(true);
    let found = match store.get_opts(path, head).await {
        Err(Error::NotFound { .. }) => return Some(PutMode::Create),
        found => found.unwrap(),
    };
    let fence = found.attributes.get(&Attribute::Metadata("fence".into()));
    let is_stale = fence.unwrap().parse::<i64>().unwrap() > token;
    let version = UpdateVersion {
        e_tag: found.meta.e_tag,
        version: None,
    };
    (!is_stale).then_some(PutMode::Update(version))
}

/// Steps 3 and 4: writes the object. Returns `false` if it changed since the precondition was read.
async fn put(store: &InMemory, path: &Path, mode: PutMode, token: i64, text: &str) -> bool {
    let fence = (Attribute::Metadata("fence".into()), token.to_string());
    let mut options = PutOptions::from(mode);
    options.attributes = Attributes::from_iter([fence]);
    let written = store.put_opts(path, text.to_owned().into(), options).await;
    match written {
        Ok(_) => true,
        Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => false,
        Err(other) => panic!("the store fails: {other}"),
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_rejects_a_write_with_a_stale_token() {
    let (stale, fresh) = tokens().await;
    let (store, path) = (InMemory::new(), Path::from("orders/42"));
    // Both holders check before the object exists, and the stale holder writes last.
    let early = precondition(&store, &path, stale).await.unwrap();
    let first = precondition(&store, &path, fresh).await.unwrap();
    assert!(put(&store, &path, first, fresh, "paid").await);
    assert!(
        !put(&store, &path, early, stale, "late").await,
        "the stale holder must check again"
    );
    assert!(
        precondition(&store, &path, stale).await.is_none(),
        "the token is stale"
    );
    let next = precondition(&store, &path, fresh).await.unwrap();
    assert!(put(&store, &path, next.clone(), fresh, "sent").await);
    assert!(
        !put(&store, &path, next, fresh, "twice").await,
        "the ETag has changed"
    );
    let object = store.get(&path).await.unwrap().bytes().await.unwrap();
    assert_eq!(object, "sent");
}
