//! Contention for locks of every kind while `redis-cli --cluster reshard` moves their slot.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use leasehold::{Client, Wire};
use leasehold_test::{Cluster, Random, Server, TaskSet, eventually, long_timeouts, within};
use tokio::process::Command;

/// A hash tag of slot 0. `redis-cli` moves the lowest slot of the source first.
const TAG: &str = "{06S}";
const LOCKS: usize = 300;
/// Every lock admits two shared holders or one exclusive holder.
const CAPACITY: u32 = 2;

#[derive(Clone, Copy, Debug)]
enum Role {
    Reader,
    Writer,
    Fenced(Wire),
    Fair,
    Multi,
    Permit,
    Semaphore,
}

/// The contenders for each lock. Half of the locks are read-write locks.
fn roles(index: usize) -> [Role; 3] {
    match index % 12 {
        0 => [Role::Fenced(Wire::default()); 3],
        1 => [Role::Fenced(Wire::Plain); 3],
        2 => [Role::Fair; 3],
        3 => [Role::Multi; 3],
        4 => [Role::Permit; 3],
        5 => [Role::Semaphore; 3],
        _ => [Role::Reader, Role::Reader, Role::Writer],
    }
}

/// What a lock protects.
#[derive(Default)]
struct Resource {
    name: String,
    occupancy: AtomicU32,
    holds: AtomicU32,
}

impl Resource {
    async fn occupy(&self, role: Role, duration: Duration) {
        let weight = match role {
            Role::Reader | Role::Permit | Role::Semaphore => 1,
            _ => CAPACITY,
        };
        let before = self.occupancy.fetch_add(weight, SeqCst);
        assert!(
            before + weight <= CAPACITY,
            "{role:?} overlaps on {}",
            self.name
        );
        self.holds.fetch_add(1, SeqCst);
        tokio::time::sleep(duration).await;
        self.occupancy.fetch_sub(weight, SeqCst);
    }

    async fn hold(&self, client: &Client, role: Role, duration: Duration) -> leasehold::Result<()> {
        let name = &self.name;
        macro_rules! under {
            ($acquire:expr) => {{
                let guard = $acquire.await?;
                self.occupy(role, duration).await;
                guard.release().await
            }};
        }
        match role {
            Role::Reader => under!(client.rw_lock(name).read()),
            Role::Writer => under!(client.rw_lock(name).write()),
            Role::Fenced(wire) => under!(client.mutex(name).wire(wire).fenced().lock()),
            Role::Fair => under!(client.fair_mutex(name).lock()),
            Role::Multi => under!(
                client
                    .multi_lock([name.clone(), format!("{name}:b")])
                    .lock()
            ),
            Role::Permit => under!(client.permit_semaphore(name).acquire()),
            Role::Semaphore => {
                client.counting_semaphore(name).acquire().await?;
                self.occupy(role, duration).await;
                client.counting_semaphore(name).release().await
            }
        }
    }
}

/// Moves slot 0 to the other master, with the `redis-cli` that came with the server.
async fn reshard(cluster: &Cluster, from: usize) {
    let id = async |node: usize| {
        cluster.servers[node]
            .query::<String>(&["CLUSTER", "MYID"])
            .await
    };
    let output = Command::new(Server::cli())
        .args([
            "--cluster",
            "reshard",
            &format!("127.0.0.1:{}", cluster.servers[0].port()),
        ])
        .args([
            "--cluster-from",
            &id(from).await,
            "--cluster-to",
            &id(1 - from).await,
        ])
        .args([
            "--cluster-slots",
            "1",
            "--cluster-pipeline",
            "1",
            "--cluster-yes",
        ])
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.wait_for_new_master(from, TAG).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resharding_under_contention_never_gives_two_holders() {
    let thorough = std::env::var("LEASEHOLD_THOROUGH").as_deref() == Ok("1");
    let rounds = if thorough { 20 } else { 3 };
    let mut random = Random::seeded("resharding");
    let cluster = Cluster::start_with(2, &[]).await;
    let mut clients = vec![];
    for _ in 0..3 {
        clients.push(long_timeouts().connect(&cluster.url()).await.unwrap());
    }
    let stop = Arc::new(AtomicBool::new(false));
    let (mut resources, mut contenders) = (vec![], TaskSet::default());
    for index in 0..LOCKS {
        let name = format!("{TAG}:{index}");
        if matches!(roles(index)[0], Role::Permit | Role::Semaphore) {
            // Both kinds store the number of available permits under their name.
            clients[0]
                .counter(&name)
                .store(CAPACITY.into())
                .await
                .unwrap();
        }
        let resource = Arc::new(Resource {
            name,
            ..Resource::default()
        });
        for (client, role) in clients.iter().cloned().zip(roles(index)) {
            let (resource, stop) = (Arc::clone(&resource), Arc::clone(&stop));
            let duration = Duration::from_millis(random.between(200, 900));
            contenders.spawn(async move {
                while !stop.load(SeqCst) {
                    let held = resource.hold(&client, role, duration).await;
                    assert!(held.is_ok(), "{role:?} of {}: {held:?}", resource.name);
                    tokio::time::sleep(duration / 2).await;
                }
            });
        }
        resources.push(resource);
    }
    let holds = || resources.iter().map(|resource| resource.holds.load(SeqCst));
    for round in 0..rounds {
        let before: Vec<_> = holds().collect();
        eventually("every lock was acquired again", async || {
            holds().zip(&before).all(|(now, before)| now > *before)
        })
        .await;
        within("resharding", reshard(&cluster, round % 2)).await;
    }
    stop.store(true, SeqCst);
    within("the contenders", contenders.join_all()).await;
    eprintln!("{} holds in {rounds} rounds", holds().sum::<u32>());
}
