//! Several locks as one, among other processes and other ways to take them.

use std::process::Command;
use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Member, MultiLock, Mutex, MutexGuard};
use leasehold_test::proxy::{Aim, Point, Then};
use leasehold_test::taker::mixed;
use leasehold_test::{
    Backend, HANG, Kind, LONG, Proxy, Random, Server, Taker, eventually, isolated_async,
    long_timeouts, step, within,
};
use tokio::runtime::Handle;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep};

use crate::support::{assert_expires_within, connect};

const TAKER: &str = env!("CARGO_BIN_EXE_taker");
const NAMES: [&str; 3] = ["{t}:a", "{t}:b", "{t}:c"];
/// Fenced locks and those of several kinds are taken one by one, the others in one step.
const WAYS: [&[&str]; 2] = [&[], &["--fenced"]];

/// A process that takes the names in this order.
fn taker(url: &str, names: [&str; 3], options: &[&str]) -> Taker {
    let others = [names[1], names[2]].join(",");
    let options = [&["--and", &others], options].concat();
    Taker::spawn(TAKER, url, names[0], &options)
}

/// Kills one process that holds all the locks, and others while they acquire or release them. The
/// next caller must acquire all locks each time.
async fn kills(kind: Kind, ttl: &str) {
    let store = Backend::start(kind).await;
    let (url, next) = (store.url().unwrap(), store.client().await);
    let mut random = Random::seeded("the_next_gets_all_locks_of_a_killed_process");
    for way in WAYS {
        for round in 0..5 {
            let mut options = [&["--ttl", ttl], way].concat();
            options.extend((round > 0).then_some("--loop"));
            let mut taker = taker(&url, NAMES, &options);
            taker.line().await;
            sleep(random.up_to(Duration::from_millis(10))).await;
            taker.kill().await;
            for name in NAMES {
                assert_expires_within(&store, name, ttl).await;
            }
            let guard = step("the lock", next.multi_lock(NAMES).lock())
                .await
                .unwrap();
            guard.release().await.unwrap();
        }
    }
}

#[tokio::test]
async fn after_a_kill_on_a_server_the_next_gets_all_locks_within_the_ttl() {
    kills(Kind::Redis, "2000").await;
}

#[tokio::test]
async fn after_a_kill_on_one_machine_the_next_gets_all_locks_at_once() {
    kills(Kind::Local, "600000").await;
}

/// Kills a process that has some of the locks and waits for the last, then acquires them all.
async fn killed_half_way(kind: Kind, ttl: Duration) {
    let store = Backend::start(kind).await;
    let (url, client) = (store.url().unwrap(), store.client().await);
    let first = client.mutex(NAMES[0]);
    let last = client.fair_mutex(NAMES[2]);
    let mut busy = last.lock().await.unwrap();
    let millis = ttl.as_millis().to_string();
    let taker = taker(&url, NAMES, &["--mixed", "--ttl", &millis]);
    loop {
        eventually("it waits for the last", async || {
            let status = client.status(NAMES[2]).await.unwrap();
            status.is_some_and(|status| !status.waiters.is_empty())
        })
        .await;
        taker.pause();
        match first.is_locked().await {
            Ok(true) => break,
            Ok(false) => {}
            // The process was paused while it had the file locked.
            Err(error) => assert!(kind == Kind::Local && error.is_retryable(), "{error:?}"),
        }
        taker.resume();
        // It waits with nothing in hand. So it gets the last while the first is busy, gives it
        // back, and begins with the first.
        let other = first.lock().await.unwrap();
        busy.release().await.unwrap();
        busy = last.lock().await.unwrap();
        other.release().await.unwrap();
    }
    taker.kill().await;
    for name in &NAMES[..2] {
        assert_expires_within(&store, name, &millis).await;
    }
    busy.release().await.unwrap();
    let guard = step("the lock", mixed(&client, NAMES, LONG).lock())
        .await
        .unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn after_a_kill_half_way_the_next_gets_all_locks_in_time() {
    // On one machine its holds end with it, but its place in the queue a second later.
    for (kind, ttl) in [(Kind::Redis, 2), (Kind::Local, 600)] {
        let killed = killed_half_way(kind, Duration::from_secs(ttl));
        within("the next", killed).await;
    }
}

#[tokio::test]
async fn processes_that_take_the_same_locks_in_any_order_all_get_on() {
    for kind in [Kind::Redis, Kind::Local] {
        let store = Backend::start(kind).await;
        let (url, client) = (store.url().unwrap(), store.client().await);
        let [a, b, c] = NAMES;
        let mut takers = vec![];
        for (order, way) in [([a, b, c], 0), ([c, b, a], 1), ([b, a, c], 1)] {
            takers.push(taker(&url, order, &[&["--loop"], WAYS[way]].concat()));
        }
        for taker in &mut takers {
            assert_eq!(taker.line().await, "looping", "{kind:?}");
        }
        let mine = async {
            for order in [[c, a], [b, c], [a, b], [c, b]]
                .into_iter()
                .cycle()
                .take(40)
            {
                let guard = client.multi_lock(order).lock().await.unwrap();
                guard.release().await.unwrap();
            }
        };
        within("this process", mine).await;
        for taker in takers {
            taker.kill().await;
        }
    }
}

/// As Redisson's: takes the locks in the order given, keeps what it has while it waits for the
/// next, and begins anew when that takes longer than 1.5 s for each lock.
async fn redissons_lock(locks: &[Mutex], timeouts: &mut u32) -> Vec<MutexGuard> {
    let most = Duration::from_millis(1_500) * u32::try_from(locks.len()).unwrap();
    loop {
        let (begun, mut held) = (Instant::now(), vec![]);
        for mutex in locks {
            let left = most.saturating_sub(begun.elapsed());
            match mutex.try_lock_for(left).await.unwrap() {
                Some(guard) => held.push(guard),
                None => break,
            }
        }
        if held.len() == locks.len() {
            return held;
        }
        *timeouts += 1;
        for guard in held {
            guard.release().await.unwrap();
        }
    }
}

async fn as_redisson(client: Client, rounds: usize) {
    let locks = [NAMES[2], NAMES[1], NAMES[0]].map(|name| client.mutex(name));
    let mut timeouts = 0;
    for _ in 0..rounds {
        let held = redissons_lock(&locks, &mut timeouts).await;
        sleep(Duration::from_millis(2)).await;
        for guard in held {
            guard.release().await.unwrap();
        }
    }
    // Repeated timeouts would mean that the two clients keep deadlocking.
    assert!(timeouts < 9, "{timeouts} timeouts");
}

async fn as_we_do(locks: MultiLock, rounds: usize) {
    for _ in 0..rounds {
        let guard = locks.lock().await.unwrap();
        sleep(Duration::from_millis(2)).await;
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn redissons_multi_lock_and_ours_never_stand_in_each_others_way() {
    let store = Backend::start(Kind::Redis).await;
    let (java, ours) = store.clients().await;
    let atomic = ours.multi_lock(NAMES);
    let single = MultiLock::of(NAMES.map(|name| ours.mutex(name).fenced()));
    let all = async {
        tokio::join!(
            as_redisson(java.clone(), 30),
            as_redisson(java, 30),
            as_we_do(atomic, 30),
            as_we_do(single, 30),
        )
    };
    within("somebody", all).await;
}

/// A client whose connections can be struck, and another.
async fn struck() -> (Server, Proxy, Client, Client) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().response_timeout(Duration::from_secs(1));
    let one = builder.connect(&proxy.url()).await.unwrap();
    let two = connect(&server.url()).await;
    (server, proxy, one, two)
}

async fn nothing_is_left(server: &Server, client: &Client) {
    eventually("nothing is owed", async || stats(client).left() == 0).await;
    assert_eq!(server.keys().await, Vec::<String>::new());
}

/// Takes all locks while an answer is missing, or gives that up.
async fn without_an_answer(point: Point, then: Then, kept: bool) {
    let case = format!("{point:?} {then:?} {kept}");
    let (server, proxy, one, two) = struck().await;
    let fault = proxy.plan(Aim::script("multi_acquire"), point, then);
    let locks = one.multi_lock(NAMES);
    let taking = tokio::spawn(async move { locks.lock().await });
    fault.fired().await;
    if kept {
        let guard = within(&case, taking).await.unwrap().unwrap();
        let other = two.multi_lock(NAMES).try_lock().await;
        assert!(other.unwrap().is_none(), "{case}");
        guard.release().await.unwrap();
    } else {
        taking.abort();
        let _ = taking.await;
    }
    let next = step("the lock", two.multi_lock(NAMES).lock())
        .await
        .unwrap();
    fault.resume();
    next.release().await.unwrap();
    nothing_is_left(&server, &one).await;
}

#[tokio::test]
async fn an_answer_that_is_lost_leaves_all_locks_or_none() {
    let (local, mut cases) = (LocalSet::new(), JoinSet::new());
    for point in [Point::BeforeExecution, Point::AfterExecution] {
        for then in [Then::Cut, Then::Mute] {
            for kept in [true, false] {
                cases.spawn_local_on(without_an_answer(point, then, kept), &local);
            }
        }
    }
    let all = async {
        while let Some(ended) = cases.join_next().await {
            ended.unwrap();
        }
    };
    local.run_until(all).await;
}

#[tokio::test]
async fn a_copy_that_arrives_after_the_release_keeps_no_lock() {
    let (server, proxy, _, two) = struck().await;
    // Who may not cut the old connection off has to release what may arrive over it.
    let barred = "ACL SETUSER barred on nopass ~* &* +@all -client";
    let barred: Vec<_> = barred.split(' ').collect();
    server.query::<()>(&barred).await;
    let url = proxy.url().replace("redis://", "redis://barred@");
    let builder = long_timeouts().response_timeout(Duration::from_secs(1));
    let one = builder.connect(&url).await.unwrap();
    let acquire = Aim::script("multi_acquire");
    let fault = proxy.plan(acquire, Point::BeforeExecution, Then::Mute);
    let guard = one.multi_lock(NAMES).lock().await.unwrap();
    guard.release().await.unwrap();
    fault.resume();
    sleep(Duration::from_millis(100)).await;
    let next = two.multi_lock(NAMES).try_lock_for(HANG).await.unwrap();
    next.expect("they are free").release().await.unwrap();
    nothing_is_left(&server, &one).await;
}

/// The first one's lease runs out while the answer about the second is on its way.
#[tokio::test]
async fn no_guard_is_given_out_of_which_a_part_has_run_out() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let one = connect(&proxy.url()).await;
    let short = one.mutex("a").fixed_lease(Duration::from_secs(2));
    let locks = MultiLock::of([short.into(), Member::Read(one.rw_lock("b"))]);
    let late = Then::Delay(Duration::from_millis(2_100));
    let fault = proxy.plan(Aim::script("rw_read"), Point::AfterExecution, late);
    let guard = locks.lock().await.unwrap();
    assert!(guard.is_held());
    fault.fired().await;
    let _ = guard.release().await;
    nothing_is_left(&server, &one).await;
}

#[tokio::test]
async fn a_lock_that_went_while_its_answer_was_lost_costs_another_try() {
    let (server, proxy, one, two) = struck().await;
    let acquire = Aim::script("multi_acquire");
    let fault = proxy.plan(acquire, Point::AfterExecution, Then::Mute);
    let locks = one.multi_lock(NAMES);
    let taking = tokio::spawn(async move { locks.lock().await });
    fault.fired().await;
    assert!(two.mutex(NAMES[1]).force_unlock().await.unwrap());
    let other = two.mutex(NAMES[1]).lock().await.unwrap();
    // Who has some of them has none, and gives them back.
    eventually("the others are free", async || {
        !two.mutex(NAMES[0]).is_locked().await.unwrap()
    })
    .await;
    other.release().await.unwrap();
    let guard = within("the locks", taking).await.unwrap().unwrap();
    fault.resume();
    for hold in guard.holds() {
        let held = two.mutex(&hold.name).is_held_by(&hold.hold).await;
        assert!(held.unwrap(), "{}", hold.name);
    }
    guard.release().await.unwrap();
    nothing_is_left(&server, &one).await;
}

#[tokio::test]
async fn a_server_that_is_gone_keeps_no_lock_of_another() {
    let (here, there) = (Server::start().await, Server::start().await);
    let builder = long_timeouts().call_timeout(Duration::from_secs(2));
    let far = builder.connect(&there.url()).await.unwrap();
    let near = connect(&here.url()).await;
    let locks = MultiLock::of([
        far.mutex("a").into(),
        near.fair_mutex("b").into(),
        Member::Write(near.rw_lock("c")),
        Member::Read(near.rw_lock("d")),
    ]);
    let guard = locks.lock().await.unwrap();
    there.pause();
    assert!(guard.release().await.unwrap_err().is_retryable());
    assert!(here.keys().await.iter().all(|key| key.len() > 1));
    // Nor is one got while the other cannot be.
    assert!(locks.try_lock().await.is_err());
    let wait = Duration::from_millis(300);
    assert!(locks.try_lock_for(wait).await.is_err());
    eventually("they are free", async || {
        near.list("*").await.unwrap().is_empty()
    })
    .await;
    there.resume();
    let guard = within("the locks", locks.lock()).await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn locks_that_were_handed_over_stay_until_the_last_process_ends() {
    // The children of other tests would inherit the hold files.
    isolated_async(async {
        let store = Backend::start(Kind::Local).await;
        let (one, two) = store.clients().await;
        let guard = one.multi_lock(NAMES).lock().await.unwrap();
        let mut child = {
            let files = guard.hold_files().unwrap();
            assert_eq!(files.len(), NAMES.len());
            Command::new("sleep").arg("600").spawn().unwrap()
        };
        assert!(guard.hand_over().await.unwrap());
        one.close().await;
        for name in NAMES {
            assert!(two.mutex(name).is_locked().await.unwrap(), "{name}");
        }
        child.kill().unwrap();
        child.wait().unwrap();
        let next = step("the lock", two.multi_lock(NAMES).lock()).await;
        next.unwrap().release().await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn locks_that_were_forgotten_are_adopted_one_by_one() {
    let store = Backend::start(Kind::Redis).await;
    let (one, two) = store.clients().await;
    let holds = one.multi_lock(NAMES).lock().await.unwrap().forget();
    assert_eq!(one.close().await.outstanding, 0);
    for hold in holds {
        let guard = two.mutex(&hold.name).adopt(hold.hold).await.unwrap();
        guard.release().await.unwrap();
    }
    let next = two.multi_lock(NAMES).try_lock().await.unwrap();
    next.expect("all are free").release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_guard_that_is_gone_leaves_no_task() {
    let client = Client::memory();
    // Its hold goes on, whatever becomes of the further entries.
    let mutex = client.mutex("a").owner(&client.owner());
    let outer = mutex.lock().await.unwrap();
    let both = MultiLock::of([mutex, client.mutex("b")]);
    let tasks = || Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    for round in 0..20 {
        let guard = both.lock().await.unwrap();
        match round % 2 {
            0 => guard.release().await.unwrap(),
            _ => drop(guard),
        }
    }
    eventually("no task is left", async || tasks() == before).await;
    outer.release().await.unwrap();
}
