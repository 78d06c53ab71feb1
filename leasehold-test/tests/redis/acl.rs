//! The manual's ACL user can use every feature, and each missing rule has its documented effect.
#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "the helpers of these tests are tests, too"
)]

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use leasehold::{Client, Error, Lease, Refusal, Result, Wire, testing};
use leasehold_test::server::ask;
use leasehold_test::{HANG, LONG, Server, WAIT, flush_retries, long_timeouts};
use redis::aio::MultiplexedConnection;
use tokio::time::timeout;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const LEASE: Duration = Duration::from_secs(3);

/// How something went with a right less.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Went {
    Well,
    /// Slower, or with less to see, as the manual says.
    Poorly,
    /// With an error that names what is missing.
    Refused,
}

/// The command of the manual that makes the user, without what this server does not know.
async fn manual_user(server: &mut MultiplexedConnection) -> Vec<&'static str> {
    let page = include_str!("../../../leasehold/src/manual/operations.md");
    let line = page.lines().find(|line| line.starts_with("ACL SETUSER "));
    let mut user = Vec::new();
    for word in line.unwrap().split(' ') {
        let mut probe = redis::cmd("ACL");
        probe.arg(&["SETUSER", "probe", word]);
        if !word.starts_with('+') || probe.query_async::<()>(server).await.is_ok() {
            user.push(word);
        }
    }
    user
}

async fn client(server: &Server) -> Result<Client> {
    let url = format!("redis://locks:change-me@127.0.0.1:{}/2", server.port());
    let builder = long_timeouts().prefix("app:").label("all");
    builder.connect(&url).await
}

/// Waits for the first renewal of `lease`, and returns whether it succeeded.
async fn is_renewed(client: &Client, lease: Lease) -> bool {
    let first = testing::deadline(&lease);
    // The watchdog sends a second batch only after the reply to the first.
    while testing::deadline(&lease) == first
        && lease.is_held()
        && testing::stats(client).renewal_batches < 2
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    testing::deadline(&lease) > first
}

/// Waits until the waiter of `client` has subscribed, fallen back to polling, or `failed`.
async fn until_blocked(client: &Client, failed: impl Fn() -> bool) {
    loop {
        let stats = testing::stats(client);
        // A single poll may only mean that the subscription is slow.
        if stats.live > 0 || stats.woken_by_timer + stats.woken_to_look > 2 || failed() {
            return flush_retries(client).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Two clients take turns: one holds, is renewed and releases, and wakes the other.
async fn hand_over(one: &Client, two: &Client, name: &str, wire: Wire) -> Result<Went> {
    let guard = one.mutex(name).wire(wire).ttl(LEASE).lock().await?;
    let next = two.mutex(name).wire(wire);
    let next = tokio::spawn(async move { next.lock().await });
    let renewed = is_renewed(one, guard.lease()).await;
    until_blocked(two, || next.is_finished()).await;
    let waits = !next.is_finished();
    let released = guard.release().await;
    let next = next.await.unwrap();
    released?;
    next?.release().await?;
    assert!(waits, "two have the lock");
    // Who waits for a plain lock also looks by itself.
    let woken = wire == Wire::Plain || testing::stats(two).woken_by_message > 0;
    Ok(match woken && renewed {
        true => Went::Well,
        false => Went::Poorly,
    })
}

/// One thing that a client can do, with every call that belongs to it. What is said must be true.
#[expect(
    clippy::too_many_lines,
    reason = "one scenario that uses every permission"
)]
async fn does(what: &str, one: &Client, two: &Client) -> Result<Went> {
    let (mutex, other) = (one.mutex(what), two.mutex(what));
    match what {
        "lock" => return hand_over(one, two, what, Wire::Redisson).await,
        "plain" => return hand_over(one, two, what, Wire::Plain).await,
        "fenced" | "plain-fenced" => {
            let wire = match what {
                "fenced" => Wire::Redisson,
                _ => Wire::Plain,
            };
            let mut last = None;
            for _ in 0..2 {
                let guard = mutex.clone().wire(wire).fenced().lock().await?;
                assert!(guard.token() > last);
                last = guard.token();
                guard.release().await?;
            }
        }
        "owner" => {
            let owner = one.owner();
            let mutex = mutex.owner(&owner);
            let guards = [mutex.lock().await?, mutex.lock().await?];
            assert!(other.try_lock().await?.is_none());
            for guard in guards {
                guard.release().await?;
            }
            assert!(other.try_lock().await?.is_some());
        }
        "extend" => {
            let guard = mutex.fixed_lease(LONG).lock().await?;
            guard.extend(LONG * 2).await?;
            guard.release().await?;
        }
        "adopt" => {
            let hold = mutex.fixed_lease(LONG).lock().await?.forget();
            let guard = other.fixed_lease(LONG).adopt(hold).await?;
            guard.extend(LONG).await?;
            guard.release().await?;
        }
        "read-write" => {
            let (lock, next) = (one.rw_lock(what), two.rw_lock(what));
            let reader = lock.ttl(LEASE).read().await?;
            let next = tokio::spawn(async move { next.write().await });
            let held = is_renewed(one, reader.lease()).await;
            until_blocked(two, || next.is_finished()).await;
            let released = reader.release().await;
            let next = next.await.unwrap();
            released?;
            next?.downgrade().await?.release().await?;
            if !held || testing::stats(two).woken_by_message == 0 {
                return Ok(Went::Poorly);
            }
        }
        "look" => {
            let guard = mutex.lock().await?;
            assert!(other.is_locked().await?);
            assert!(other.remaining().await?.is_some());
            assert!(other.is_held_by(guard.hold_id()).await?);
            assert_eq!(other.hold_count(guard.hold_id()).await?, 1);
            assert_eq!(
                &other.status().await?.unwrap().holders[0].hold,
                guard.hold_id()
            );
            guard.release().await?;
            assert!(!other.is_locked().await?);
        }
        "holders" => {
            let guard = mutex.lock().await?;
            let holder = other.holders().await?.remove(0);
            assert_eq!(&holder.hold, guard.hold_id());
            guard.release().await?;
            if holder.label.is_none() || holder.since.is_none() {
                return Ok(Went::Poorly);
            }
        }
        "list" => {
            let guard = mutex.lock().await?;
            assert_eq!(two.list(what).await?.len(), 1);
            assert_eq!(two.list("lis?").await?.len(), 1);
            guard.release().await?;
        }
        "any" => {
            for wire in [Wire::Redisson, Wire::Plain] {
                let guard = one.mutex(what).wire(wire).lock().await?;
                let status = two.status(what).await?.unwrap();
                assert_eq!(&status.holders[0].hold, guard.hold_id());
                assert!(two.force_unlock(what).await?);
                match guard.release().await {
                    Err(Error::Lost(_)) => {}
                    other => return other.map(|()| panic!("it was broken")),
                }
            }
        }
        "break" => {
            let guard = mutex.lock().await?;
            assert!(other.force_unlock().await?);
            assert!(matches!(guard.release().await, Err(Error::Lost(_))));
        }
        "semaphore" | "latch" | "counter" => return counts(what, one, two).await,
        _ => panic!("nobody does {what}"),
    }
    Ok(Went::Well)
}

/// The same of what is counted.
async fn counts(what: &str, one: &Client, two: &Client) -> Result<Went> {
    match what {
        "semaphore" => {
            let (semaphore, other) = (one.semaphore(what), two.semaphore(what));
            semaphore.try_set_permits_with_ttl(1, LONG).await?;
            semaphore.acquire().await?;
            let release = async {
                until_blocked(two, || false).await;
                semaphore.release().await
            };
            tokio::try_join!(other.acquire(), release)?;
            semaphore.release().await?;
            assert!(semaphore.release_if_exists(1).await?);
            assert!(semaphore.delete().await?);
        }
        "latch" => {
            let (latch, other) = (one.latch(what), two.latch(what));
            latch.try_set(2).await?;
            latch.count_down().await?;
            let count_down = async {
                until_blocked(two, || false).await;
                latch.count_down().await
            };
            let (open, ()) = tokio::try_join!(other.try_wait_for(HANG), count_down)?;
            assert!(open);
        }
        _ => {
            let counter = one.counter(what);
            counter.fetch_add(2).await?;
            assert_eq!(two.float_counter(what).fetch_add(0.5).await?, 2.0);
            assert_eq!(two.float_counter(what).take().await?, 2.5);
            return Ok(Went::Well);
        }
    }
    Ok(match testing::stats(two).woken_by_message {
        0 => Went::Poorly,
        _ => Went::Well,
    })
}

/// What neither asks for a TTL nor raises one.
const WITHOUT_TTL: [&str; 4] = ["plain-fenced", "semaphore", "latch", "counter"];
/// What uses the reentrant format.
const REENTRANT: &str = "lock read-write fenced owner extend adopt look holders list break any";
const EVERYTHING: [&str; 16] = [
    "lock",
    "read-write",
    "plain",
    "fenced",
    "plain-fenced",
    "owner",
    "extend",
    "adopt",
    "look",
    "holders",
    "list",
    "break",
    "any",
    "semaphore",
    "latch",
    "counter",
];

/// How one of them goes on a server whose user lacks `missing`.
async fn goes(server: Arc<Server>, what: &'static str, missing: &'static str) -> Went {
    let work = async {
        let (one, two) = (client(&server).await?, client(&server).await?);
        let went = does(what, &one, &two).await;
        let left = one.close().await.unreleased + two.close().await.unreleased;
        assert!(left == 0 || went.is_err(), "{what} without {missing}");
        went
    };
    match timeout(HANG * 2, work).await {
        Err(_) => panic!("{what} hangs without {missing}"),
        Ok(Ok(went)) => went,
        Ok(Err(Error::Refused(Refusal::Permission(why)))) => {
            // The name of the command, or what all such keys begin with.
            let name = missing.trim_start_matches(['+', '~']);
            let name = name.split(['|', '*']).next().unwrap();
            assert!(why.contains(name), "{what} without {missing}: {why}");
            Went::Refused
        }
        Ok(Err(other)) => panic!("{what} without {missing}: {other:?}"),
    }
}

/// What is refused and what goes poorly on a server whose user lacks `missing`.
async fn without(missing: &'static str) -> [Vec<&'static str>; 2] {
    let server = Arc::new(Server::start().await);
    let mut raw = server.connection().await;
    let mut user = manual_user(&mut raw).await;
    user.retain(|word| *word != missing);
    ask::<()>(&mut raw, &user).await;
    let went = EVERYTHING.map(|what| tokio::spawn(goes(Arc::clone(&server), what, missing)));
    let (mut refused, mut poorly) = (Vec::new(), Vec::new());
    for (what, went) in EVERYTHING.into_iter().zip(went) {
        match went.await.unwrap() {
            Went::Well => {}
            Went::Poorly => poorly.push(what),
            Went::Refused => refused.push(what),
        }
    }
    // In the database of the clients: whatever could not be given back ends by itself.
    ask::<()>(&mut raw, &["SELECT", "2"]).await;
    for key in ask::<Vec<String>>(&mut raw, &["KEYS", "*"]).await {
        let left: i64 = ask(&mut raw, &["PTTL", &key]).await;
        let number = ["redisson_lock_token:", "app:latch", "app:counter"];
        let stays = number.iter().any(|begin| key.starts_with(begin));
        assert!(stays || left != -1, "without {missing} {key} has no end");
    }
    [refused, poorly]
}

/// What the manual says of a right that is missing: what is refused, and what goes poorly.
fn said(missing: &str) -> [Vec<&'static str>; 2] {
    let (refused, poorly) = match missing {
        "~app:*" | "+select" | "+evalsha" | "+script|load" | "+del" => {
            return [EVERYTHING.to_vec(), vec![]];
        }
        "+hdel" | "+hget" | "+hset" => (REENTRANT, ""),
        "+exists" => {
            let refused = REENTRANT.split(' ').chain(["semaphore"]);
            return [refused.collect(), vec![]];
        }
        "+pexpire" => (REENTRANT, "plain"),
        "+pttl" => {
            return [
                EVERYTHING
                    .into_iter()
                    .filter(|what| !WITHOUT_TTL.contains(what))
                    .collect(),
                vec![],
            ];
        }
        "+hlen" => (
            "lock read-write owner adopt look holders list break any",
            "",
        ),
        "+hgetall" => ("lock owner adopt look holders list break any", ""),
        "+get" => ("plain fenced plain-fenced any semaphore latch", ""),
        "+set" => (
            "read-write plain fenced plain-fenced any semaphore latch counter",
            "",
        ),
        "+getex" => ("plain plain-fenced any semaphore latch counter", ""),
        "+getrange" => ("any", ""),
        "+llen" | "~redisson_lock_queue:{app:*}" => ("list any", ""),
        "~{app:*}:*" => ("read-write list any", ""),
        "+incrby" => ("semaphore latch counter", ""),
        "~leasehold_once:{app:*" => ("semaphore latch", ""),
        "+incr" | "~redisson_lock_token:{app:*}" => ("fenced plain-fenced", ""),
        "+time" => ("fenced plain-fenced", "holders"),
        "+scan" => ("list", ""),
        "~leasehold:client:*" => ("", "holders"),
        "+publish" | "+subscribe" => ("", "lock read-write semaphore latch"),
        "&redisson_lock__channel:{app:*}" => ("", "lock"),
        "&redisson_sc:{app:*}" => ("", "semaphore"),
        "&redisson_countdownlatch__channel__{app:*}" => ("", "latch"),
        "&redisson_rwlock:{app:*}" => ("", "read-write"),
        _ => ("", ""),
    };
    [refused, poorly].map(|words| words.split_whitespace().collect())
}

#[tokio::test]
async fn the_user_of_the_manual_does_everything_and_misses_each_right() {
    let server = Server::start().await;
    let user = manual_user(&mut server.connection().await).await;
    let rights = user
        .into_iter()
        .filter(|word| word.starts_with(['+', '~', '&']));
    let mut rights: Vec<_> = rights.collect();
    assert!(rights.len() >= 28, "{rights:?}");
    rights.push("nothing");
    let all = rights.into_iter().map(async |right| {
        let went = tokio::spawn(without(right)).await.unwrap();
        assert_eq!(went, said(right), "without {right}");
    });
    // A few at a time, so that none waits for the processor.
    let mut all = stream::iter(all).buffer_unordered(6);
    while all.next().await.is_some() {}
}

#[tokio::test]
async fn the_user_of_the_manual_does_nothing_outside_of_its_prefix() {
    let server = Server::start().await;
    let mut raw = server.connection().await;
    let user = manual_user(&mut raw).await;
    ask::<()>(&mut raw, &user).await;
    let url = format!("redis://locks:change-me@127.0.0.1:{}/", server.port());
    let client = Client::connect(&url).await.unwrap();
    let error = client.mutex("other").lock().await.unwrap_err();
    assert!(
        matches!(error, Error::Refused(Refusal::Permission(_))),
        "{error:?}"
    );
    assert!(server.keys().await.is_empty());
}

/// What only the queue of a fair lock needs.
const FAIR: [&str; 15] = [
    "~redisson_lock_queue:{app:*}",
    "~redisson_lock_timeout:{app:*}",
    "~leasehold_waiting:{app:*}",
    "+lindex",
    "+lrange",
    "+rpush",
    "+lrem",
    "+ltrim",
    "+zscore",
    "+zcard",
    "+zrangebyscore",
    "+zadd",
    "+zrem",
    "+time",
    "&redisson_lock__channel:{app:*}:*",
];

/// Two clients take turns on a fair lock, and somebody gives up in between.
async fn fair_turns(server: &Server) -> Result<()> {
    let (one, two) = (client(server).await?, client(server).await?);
    let guard = one.fair_mutex("fair").ttl(LEASE).lock().await?;
    let tried = two.fair_mutex("fair").try_lock_for(WAIT).await;
    let next = two.fair_mutex("fair").ttl(LEASE);
    let next = tokio::spawn(async move { next.lock().await });
    while !next.is_finished() && testing::stats(&two).listening == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let released = guard.release().await;
    let next = next.await.unwrap();
    assert!(tried?.is_none(), "two have the lock");
    released?;
    next?.release().await
}

#[tokio::test]
async fn the_user_of_the_manual_takes_turns_on_a_fair_lock_or_is_told_what_is_missing() {
    let mut tests = vec![];
    for missing in ["nothing"].iter().chain(&FAIR) {
        tests.push(tokio::spawn(async move {
            let server = Server::start().await;
            let mut raw = server.connection().await;
            let mut user = manual_user(&mut raw).await;
            let rights = user.len();
            user.retain(|word| word != missing);
            assert!(user.len() < rights || *missing == "nothing", "{missing}");
            ask::<()>(&mut raw, &user).await;
            let turns = timeout(HANG, fair_turns(&server)).await;
            let turns = turns.unwrap_or_else(|_| panic!("it hangs without {missing}"));
            match turns {
                // Who is not woken looks by itself, and finds the lock.
                Ok(()) => assert!(
                    ["nothing", "+lrange", "+ltrim", "+zrangebyscore", FAIR[14]].contains(missing),
                    "{missing}"
                ),
                Err(Error::Refused(Refusal::Permission(_))) => {}
                Err(other) => panic!("without {missing}: {other:?}"),
            }
        }));
    }
    for test in tests {
        test.await.unwrap();
    }
}
