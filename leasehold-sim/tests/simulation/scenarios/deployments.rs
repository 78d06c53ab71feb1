//! Jobs and elections whose processes are restarted.

use std::sync::Mutex;
use std::time::SystemTime;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Leadership, Lease, Period, RunOutcome};

use super::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

const STEPS: u8 = 45;

/// Does the steps that remain in `period`, which take a second each.
async fn work(client: &Client, period: Period, lease: Lease, done: &Mutex<Vec<(SystemTime, u8)>>) {
    let (value, name) = (client.value_mutex("x"), format!("{period:?}").into_bytes());
    let checkpoint = value.get().await.unwrap().unwrap_or_default();
    let first = checkpoint.strip_prefix(&*name).map_or(0, |rest| rest[0]);
    for step in first..STEPS {
        if lease.is_shutdown_requested() {
            return lease.report_interrupted();
        }
        sleep(secs(1)).await;
        done.lock().unwrap().push((period.start(), step));
        let checkpoint = [&name[..], &[step + 1]].concat();
        value
            .store_as(lease.hold_id().unwrap(), checkpoint)
            .await
            .unwrap();
    }
}

#[test]
fn a_job_with_one_attempt_finishes_through_rolling_restarts_in_two_periods() {
    simulate(async {
        let (server, period) = (Server::start("").await, secs(60));
        let (time, _): (u64, u64) = server.query(&["TIME"]).await;
        sleep(period - secs(time % period.as_secs())).await;
        let (end, done) = (now() + period * 2 - secs(6), Mutex::default());
        let runs = Mutex::new(vec![]);
        let replica = async |delay| {
            sleep(secs(delay)).await;
            while now() < end {
                let app = App::connect(Client::builder(), &server.url()).await;
                let work = async |period: Period, lease| {
                    runs.lock().unwrap().push(period.start());
                    work(&app.client, period, lease, &done).await;
                };
                app.client
                    .job("x", period)
                    .run_until(sleep(secs(3)), work)
                    .await
                    .unwrap();
                app.client.close().await;
            }
        };
        tokio::join!(replica(0), replica(1), replica(2));
        let (done, runs) = (done.into_inner().unwrap(), runs.into_inner().unwrap());
        let starts = [done[0].0, done[0].0 + period];
        let expected = starts.map(|start| Vec::from_iter((0..STEPS).map(|step| (start, step))));
        assert_eq!(done, expected.concat());
        for start in starts {
            assert!(
                runs.iter().filter(|run| **run == start).count() > 10,
                "{runs:?}"
            );
        }
    });
}

#[test]
fn loops_and_their_client_shut_down_within_one_call_timeout_of_an_outage() {
    simulate(async {
        let outages: [fn(Server); 2] = [Server::kill, |server| server.set_paused(true)];
        for (outage, ttl) in outages.into_iter().flat_map(|it| [(it, 3), (it, 30)]) {
            let server = Server::start("").await;
            let app = App::connect(Client::builder().ttl(secs(ttl)), &server.url()).await;
            let job = async |name: &'static str, attempts| {
                let work = async |_period, lease: Lease| {
                    lease.shutdown_requested().await;
                    if name == "interrupted" {
                        lease.report_interrupted();
                    }
                    if name == "failed" { Err("no") } else { Ok(()) }
                };
                let job = app.client.job(name, secs(1_000_000_000)).attempts(attempts);
                job.run_until(sleep(secs(2)), work).await.unwrap();
            };
            let election = async || {
                let work = async |leader: Leadership| leader.lease().shutdown_requested().await;
                app.client
                    .election("e")
                    .run_until("", sleep(secs(2)), work)
                    .await
                    .unwrap();
            };
            let signal = now() + secs(2);
            // The second job and election of a name are standbys.
            tokio::join!(
                job("succeeded", 1),
                job("interrupted", 3),
                job("failed", 3),
                job("failed", 3),
                election(),
                election(),
                async {
                    sleep(millis(1900)).await;
                    outage(server);
                },
            );
            app.client.close().await;
            let time = now() - signal;
            assert!(time <= secs(5) + millis(50), "TTL {ttl}: {time:?}");
        }
    });
}

#[test]
fn an_interruption_is_confirmed_only_once_it_is_replicated() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let app = App::connect(Client::builder().replicas(1), &servers.urls()[0]).await;
        let (run, _guard) = app.client.job("x", secs(3600)).try_start().await.unwrap();
        let _cut = wire::impair(Scope::BetweenServers, Effect::Silence);
        run.finish(RunOutcome::Interrupted).await.unwrap_err();
    });
}
