//! For how long new locks pause under the default settings, when a master is replaced or loses a replica.

use std::cell::Cell;
use std::time::Duration;

use leasehold::{Client, MutexGuard};
use leasehold_test::{App, Deployment, Nemesis, Random, Server};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::figures::spread_cell;
use crate::report::Report;
use crate::run::{BoxError, Run};

/// Every lock is in the slot of this name.
const NAME: &str = "{leasehold-bench}";
const LATENESS: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Event {
    Planned,
    Crash,
    LateClient,
    AbsentClient,
    StoppedReplica,
    SilentReplica,
}

const EVENTS: [(Event, &str); 6] = [
    (Event::Planned, "A planned failover"),
    (Event::Crash, "A crash that loses the last locks"),
    (Event::LateClient, "The same, and one client is 10 s late"),
    (
        Event::AbsentClient,
        "The same, and one client is dead or cut off",
    ),
    (Event::StoppedReplica, "A replica stops: a new client"),
    (Event::SilentReplica, "A replica is frozen: a new client"),
];

pub(crate) async fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let caption = "The time in seconds until a client gets a lock, from the promotion or from the failure of \
                   the replica. All clients have the default settings.";
    let columns = ["Host list", "Sentinel", "Cluster"];
    report.table("Pauses", caption, "Event", &columns);
    for (event, label) in EVENTS {
        let mut pauses = [vec![], vec![], vec![]];
        for _ in 0..run.rounds {
            // Each measurement mostly waits.
            let results = tokio::try_join!(
                async { pause(Deployment::pair().await, event).await },
                async { pause(Deployment::sentinel().await, event).await },
                async { pause(Deployment::cluster().await, event).await },
            )?;
            for (pauses, pause) in pauses.iter_mut().zip(<[Duration; 3]>::from(results)) {
                pauses.push(pause.as_secs_f64());
            }
        }
        report.row(label, &pauses.map(|pauses| spread_cell(&pauses)));
    }
    Ok(())
}

async fn lock(client: &Client, suffix: &str) -> Result<MutexGuard, BoxError> {
    Ok(client.mutex(&format!("{NAME}:{suffix}")).lock().await?)
}

async fn pause(mut servers: Deployment, event: Event) -> Result<Duration, BoxError> {
    let url = servers.url();
    let client = Client::connect(&url).await?;
    let first = lock(&client, "first").await?;
    // This client stops when its runtime is blocked.
    let (app, other_url) = (App::start(), url.clone());
    let other = app.run(async move {
        let builder = Client::builder().renewal_thread(false);
        let client = builder.connect(&other_url).await?;
        client.mutex(&format!("{NAME}:other")).lock().await
    });
    let _other = other.await?;
    sleep(Duration::from_secs(2)).await;
    let replicas = replicas(&servers).await;

    if let Event::StoppedReplica | Event::SilentReplica = event {
        let new = Client::connect(&url).await?;
        match event {
            Event::StoppedReplica => servers.server(replicas[0]).kill(),
            _ => servers.server(replicas[0]).pause(),
        }
        let failed_at = Instant::now();
        let _guard = lock(&new, "new").await?;
        return Ok(failed_at.elapsed());
    }

    let urls = Vec::from_iter(replicas.iter().map(|&index| servers.servers()[index].url()));
    let stale = match event {
        Event::Planned => None,
        _ => Some(servers.stop_replication(NAME).await),
    };
    let last = lock(&client, "last").await?;
    let is_frozen = matches!(event, Event::LateClient | Event::AbsentClient);
    let mut blocked = if is_frozen {
        Some(app.block().await)
    } else {
        None
    };
    let fail_over = async {
        match stale {
            Some(stale) => servers.fail_over_to_stale(NAME, stale).await,
            None => {
                servers
                    .inject(Nemesis::ManualFailover, NAME, &mut Random::fixed(0))
                    .await;
            }
        }
    };
    let (promoted_at, is_over) = (Cell::new(None), Cell::new(false));
    let watch = async {
        JoinSet::from_iter(urls.into_iter().map(promotion))
            .join_next()
            .await;
        promoted_at.set(Some(Instant::now()));
        // An old master can go on granting locks for a moment.
        sleep(if event == Event::LateClient {
            LATENESS
        } else {
            LATENESS / 2
        })
        .await;
        blocked.take_if(|_| event == Event::LateClient);
        is_over.set(true);
    };
    let ((), (), longest) = tokio::join!(
        fail_over,
        watch,
        longest_wait(&client, &promoted_at, &is_over)
    );
    first.release().await?;
    last.release().await?;
    longest
}

/// Returns the indices of the replicas of the master for [`NAME`].
async fn replicas(servers: &Deployment) -> Vec<usize> {
    let master = servers.servers()[servers.master_of(NAME).await].port();
    let follows = async |server: &Server| {
        let info: String = server.query(&["INFO", "replication"]).await;
        info.contains(&format!("master_port:{master}\r"))
    };
    let mut replicas = vec![];
    for (index, server) in servers.servers().iter().enumerate() {
        replicas.extend(follows(server).await.then_some(index));
    }
    replicas
}

/// Completes once the server at `url` is a master. It may be frozen until then.
async fn promotion(url: String) {
    let is_master = |url: String| async move {
        let mut connection = redis::Client::open(url)?
            .get_multiplexed_async_connection()
            .await?;
        let info: String = redis::cmd("INFO")
            .arg("replication")
            .query_async(&mut connection)
            .await?;
        redis::RedisResult::Ok(info.contains("role:master"))
    };
    while !is_master(url.clone()).await.unwrap_or(false) {
        sleep(INTERVAL).await;
    }
}

/// Acquires one lock after another, and returns the longest wait since the promotion.
async fn longest_wait(
    client: &Client,
    promoted_at: &Cell<Option<Instant>>,
    is_over: &Cell<bool>,
) -> Result<Duration, BoxError> {
    let mut longest = Duration::ZERO;
    for number in 0.. {
        let started = Instant::now();
        drop(lock(client, &number.to_string()).await?);
        if let Some(promoted_at) = promoted_at.get() {
            longest = longest.max(started.max(promoted_at).elapsed());
        }
        if is_over.get() {
            break;
        }
        sleep(INTERVAL).await;
    }
    Ok(longest)
}
