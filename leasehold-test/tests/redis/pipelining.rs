//! What is handed to a connection and not waited for: many locks of several servers at once.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::testing::stats;
use leasehold::{Answer, Client, Error, RedLock, Refusal, Wire};
use leasehold_test::proxy::{Aim, Point, Proxy, Then};
use leasehold_test::{DURABLE, HANG, Random, Server, eventually, in_time, step, within};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::support::red_lock;

const MANY: usize = 64;
const WIRES: [Wire; 2] = [Wire::Redisson, Wire::Plain];

async fn three() -> (Vec<Server>, Vec<Client>) {
    let (mut servers, mut clients) = (vec![], vec![]);
    for _ in 0..3 {
        let server = Server::start_with(&DURABLE).await;
        clients.push(
            Client::builder()
                .call_timeout(HANG)
                .connect(&server.url())
                .await
                .unwrap(),
        );
        servers.push(server);
    }
    (servers, clients)
}

fn locks(clients: &[Client], wire: Wire) -> Vec<RedLock> {
    let lock = |number| red_lock(clients, &format!("x{number}")).wire(wire);
    (0..MANY).map(lock).collect()
}

async fn lock_and_release(locks: Vec<RedLock>) {
    let mut tasks = JoinSet::new();
    for lock in locks {
        tasks.spawn(async move { lock.lock().await.unwrap().release().await.unwrap() });
    }
    within("all have had theirs", tasks.join_all()).await;
}

/// Nothing owed, and no lock at any server.
async fn nothing_is_left(servers: &[Server], clients: &[Client]) {
    let paid = async || clients.iter().all(|client| stats(client).owed == 0);
    eventually("nothing is owed", paid).await;
    for server in servers {
        let keys = server.keys().await;
        assert!(!keys.iter().any(|key| key.starts_with('x')), "{keys:?}");
    }
}

#[tokio::test]
async fn those_who_ask_at_the_same_moment_share_a_write() {
    let (servers, clients) = three().await;
    let reads = async || {
        let stats: String = servers[0].query(&["INFO", "stats"]).await;
        let field = "total_reads_processed:";
        let line = stats.lines().find_map(|line| line.strip_prefix(field));
        line.unwrap().parse::<usize>().unwrap()
    };
    for wire in WIRES {
        lock_and_release(locks(&clients, wire)).await;
        let before = reads().await;
        lock_and_release(locks(&clients, wire)).await;
        let reads = reads().await - before;
        assert!(
            reads < MANY / 2,
            "{reads} for {MANY} acquires and as many releases"
        );
    }
    nothing_is_left(&servers, &clients).await;
}

#[tokio::test]
async fn a_server_that_forgot_the_scripts_is_told_them_again() {
    let (servers, clients) = three().await;
    for wire in WIRES {
        for _ in 0..2 {
            for server in &servers {
                server.query::<String>(&["SCRIPT", "FLUSH"]).await;
            }
            lock_and_release(locks(&clients, wire)).await;
        }
    }
    nothing_is_left(&servers, &clients).await;
}

#[tokio::test]
async fn a_connection_that_ends_on_the_way_loses_no_lock_and_keeps_none() {
    let (servers, clients) = three().await;
    let mut random = Random::seeded("a connection that ends on the way");
    for wire in WIRES {
        let (done, completed) = (Cell::new(false), Cell::new(0));
        let workers = locks(&clients, wire).into_iter().map(async |lock| {
            while !done.get() {
                lock.lock().await.unwrap().release().await.unwrap();
                completed.set(completed.get() + 1);
            }
        });
        let killer = async {
            let mut cut = 0;
            for _ in 0..5 {
                let next = completed.get() + random.between(1, 20);
                eventually("the workers make progress", async || {
                    completed.get() >= next
                })
                .await;
                let kill = ["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"];
                cut += random.one_of(&servers).query::<usize>(&kill).await;
            }
            assert!(cut > 0, "no connection was killed");
            done.set(true);
        };
        tokio::join!(within("the workers", join_all(workers)), killer);
        nothing_is_left(&servers, &clients).await;
    }
}

/// At any moment: before it was sent, on the way, and when some have answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_gives_up_at_any_moment_leaves_nothing() {
    let (servers, clients) = three().await;
    let mut random = Random::seeded("who gives up at any moment leaves nothing");
    for round in 0..20 {
        let mut tasks = JoinSet::new();
        for lock in locks(&clients, WIRES[round % 2]) {
            let patience = random.up_to(Duration::from_millis(4));
            tasks.spawn(async move { timeout(patience, lock.lock()).await });
        }
        // Some guards are dropped here, and that must reach their servers, too.
        tasks.join_all().await;
        nothing_is_left(&servers, &clients).await;
    }
}

/// There is one server, so what it is believed to say decides.
#[tokio::test]
async fn an_answer_that_gets_lost_makes_nobody_busy_and_no_loss() {
    let server = Server::start_with(&DURABLE).await;
    let proxy = Proxy::start(server.port()).await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    for wire in WIRES {
        let lock = RedLock::new([&client], "x").wire(wire).answer_timeout(HANG);
        lock.lock().await.unwrap().release().await.unwrap();
        for point in [
            Point::BeforeExecution,
            Point::HalfSent,
            Point::AfterExecution,
        ] {
            let strike = || {
                let is_about_it = |words: &[String]| words.iter().any(|word| word == "x");
                proxy.plan(Aim::fitting(is_about_it), point, Then::Cut)
            };
            let fault = strike();
            let guard = lock.try_lock().await.unwrap();
            fault.fired().await;
            let fault = strike();
            guard.expect("nobody has it").release().await.unwrap();
            fault.fired().await;
            assert!(!lock.is_locked().await.unwrap());
        }
    }
    nothing_is_left(&[server], &[client]).await;
}

/// So nothing stays there until its TTL when the process has ended before the server wakes.
#[tokio::test]
async fn a_mute_server_finds_the_release_right_behind_the_request() {
    let (servers, _) = three().await;
    let (servers, before) = in_time("the client", || {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let before = runtime.block_on(async {
            let mut clients = vec![];
            for server in &servers {
                clients.push(Client::connect(&server.url()).await.unwrap());
            }
            let lock = RedLock::new(&clients, "x");
            let guard = lock.lock().await.unwrap();
            eventually("all servers granted it", async || {
                guard.hold_ids().len() == 3
            })
            .await;
            guard.release().await.unwrap();
            let is_free = async || servers[2].keys().await.is_empty();
            eventually("it is free everywhere", is_free).await;
            let before = servers[2].calls("evalsha").await;
            servers[2].pause();
            lock.lock().await.unwrap().release().await.unwrap();
            // What was handed over before has left when others have answered what came later.
            lock.lock().await.unwrap().release().await.unwrap();
            before
        });
        drop(runtime);
        (servers, before)
    });
    servers[2].resume();
    let all = async || servers[2].calls("evalsha").await >= before + 4;
    eventually("what was sent is run", all).await;
    assert_eq!(servers[2].keys().await, [""; 0]);
}

#[tokio::test]
async fn a_server_that_was_busy_for_who_gave_up_is_asked_no_further() {
    let (servers, clients) = three().await;
    let guard = RedLock::new(&clients, "x").lock().await.unwrap();
    eventually("all have it", async || guard.hold_ids().len() == 3).await;
    let calls = async || {
        (
            servers[2].calls("evalsha").await,
            servers[2].calls("role").await,
        )
    };
    let (scripts, roles) = calls().await;
    servers[2].pause();
    assert!(matches!(
        step("try_lock", red_lock(&clients, "x").try_lock()).await,
        Ok(None)
    ));
    servers[2].resume();
    eventually("nothing is owed", async || stats(&clients[2]).owed == 0).await;
    // The request, and the release behind it.
    assert_eq!(calls().await, (scripts + 2, roles));
    assert!(guard.is_held());
}

#[tokio::test]
async fn a_release_ends_although_nobody_runs_its_clients() {
    let server = Server::start_with(&DURABLE).await;
    let url = server.url();
    let released = in_time("the release", move || {
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
        };
        let (idle, other) = (runtime().unwrap(), runtime().unwrap());
        let guard = idle.block_on(async {
            let client = Client::builder().call_timeout(Duration::from_millis(300));
            let client = client.connect(&url).await.unwrap();
            RedLock::new([&client], "x").lock().await.unwrap()
        });
        other.block_on(guard.release())
    });
    let error = released.unwrap_err();
    assert!(error.outcome_is_unknown(), "{error}");
}

/// The first client's runtime stands still, and with it the task that would look.
#[tokio::test]
async fn a_late_answer_counts_before_anybody_looks() {
    let (mut servers, mut urls) = (vec![], vec![]);
    for _ in 0..5 {
        let server = Server::start_with(&DURABLE).await;
        urls.push(server.url());
        servers.push(server);
    }
    in_time("the late answer", move || {
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
        };
        let (idle, other) = (runtime().unwrap(), runtime().unwrap());
        let first = idle.block_on(Client::connect(&urls[0])).unwrap();
        // It takes no errands.
        let memory = idle.block_on(async { Client::memory() });
        other.block_on(async {
            let mut clients = vec![first];
            for url in &urls[1..] {
                clients.push(Client::connect(url).await.unwrap());
            }
            let memories = vec![memory, Client::memory(), Client::memory()];
            for (clients, can_answer) in [(clients, 4), (memories, 3)] {
                let guard = RedLock::new(&clients, "x").lock().await.unwrap();
                let all = async || guard.hold_ids().len() == can_answer;
                eventually("all have it that can answer", all).await;
            }
        });
    });
}

#[tokio::test]
async fn a_refusal_is_told_as_to_anybody_who_waits() {
    let (servers, clients) = three().await;
    lock_and_release(locks(&clients, Wire::Plain)).await;
    for server in &servers[..2] {
        for command in ["-set", "-eval", "-evalsha"] {
            let rule = ["ACL", "SETUSER", "default", command];
            server.query::<String>(&rule).await;
        }
    }
    for wire in WIRES {
        let lock = red_lock(&clients, "x").wire(wire);
        let refused = lock.try_lock().await.unwrap_err();
        let Error::NoQuorum(answers) = &refused else {
            panic!("{refused}");
        };
        let is_refusal = |answer: &&Answer| {
            matches!(
                answer,
                Answer::Failed(Error::Refused(Refusal::Permission(_)))
            )
        };
        assert_eq!(answers.iter().filter(is_refusal).count(), 2, "{refused}");
    }
    nothing_is_left(&servers, &clients).await;
}

#[tokio::test]
async fn a_release_of_what_somebody_took_away_tells_the_loss() {
    let (servers, clients) = three().await;
    for wire in WIRES {
        let guard = RedLock::new(&clients, "x").wire(wire).lock().await.unwrap();
        for server in &servers[..2] {
            eventually("it is there", async || server.query(&["DEL", "x"]).await).await;
        }
        assert!(matches!(guard.release().await, Err(Error::Lost(_))));
    }
    nothing_is_left(&servers, &clients).await;
}
