//! Jobs, elections and observers that outlast what their client outlasts.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold::{Client, Credentials, Error, JobOutcome, Refusal, RunOutcome};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{LONG, Proxy, Server, TTL, eventually, long_timeouts, step};
use tokio::runtime::Builder;
use tokio::sync::Notify;

const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

async fn set_password(server: &Server, password: &str) {
    let rules = ["ACL", "SETUSER", "app", "on", "resetpass", password];
    let rules = [&rules[..], &["~*", "&*", "+@all"]].concat();
    server.query::<()>(&rules).await;
    server
        .query::<u64>(&["CLIENT", "KILL", "USER", "app"])
        .await;
}

fn is_rejected<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Refused(Refusal::Auth(_))))
}

#[tokio::test]
async fn loops_outlast_rejected_credentials_only_if_those_can_change() {
    let server = Server::start().await;
    set_password(&server, ">old").await;
    let password = Arc::new(Mutex::new("old"));
    let current = Arc::clone(&password);
    let provider = move || {
        let credentials = Credentials::new(*current.lock().unwrap());
        std::future::ready(Ok::<_, String>(credentials))
    };
    let builder = || Client::builder().username("app");
    let rotating = builder().credentials_provider(provider);
    let client = rotating.clone().connect(&server.url()).await.unwrap();
    let fixed = builder().password("old").connect(&server.url()).await;
    set_password(&server, ">new").await;
    let never_worked = rotating.lazy().connect(&server.url()).await;
    for client in [fixed.unwrap(), never_worked.unwrap()] {
        let job = client.job("other", CENTURY);
        let result = step("the rejection", job.run_next(async |_, _| ())).await;
        assert!(is_rejected(&result), "{result:?}");
    }
    let probe = async || is_rejected(&client.mutex("probe").is_locked().await);
    eventually("ordinary calls fail", probe).await;

    let (job, election) = (client.job("job", CENTURY), client.election("leader"));
    let mut observer = client.election("observed").observe();
    let rotate = async {
        let rejections = server.calls("hello").await;
        let has_retried = async || server.calls("hello").await > rejections + 2;
        eventually("the client retries", has_retried).await;
        *password.lock().unwrap() = "new";
    };
    let (ran, led) = (job.run_next(async |_, _| 1), election.run("a", async |_| 2));
    let all = async { tokio::join!(ran, led, observer.next(), rotate) };
    let (ran, led, observed, ()) = step("the recovery", all).await;
    assert_eq!((ran.unwrap(), led.unwrap()), (1, 2));
    assert_eq!(observed.unwrap(), None);
}

#[tokio::test]
async fn a_shutdown_during_the_claim_still_runs_the_period() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    let trigger = Trigger::script("job_claim");
    let fault = proxy.inject(trigger, Point::AfterExecution, Action::Stall);
    let (job, stop) = (client.job("x", CENTURY), Notify::new());
    let interrupt = async {
        fault.fired().await;
        stop.notify_one();
        tokio::task::yield_now().await;
        fault.resume();
    };
    let run = step("the loop", job.run_until(stop.notified(), async |_, _| ()));
    tokio::join!(run, interrupt).0.unwrap();
    assert!(job.status().await.unwrap().last_success.is_some());
}

#[tokio::test]
async fn a_shutdown_gives_up_a_claim_that_gets_no_reply() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().call_timeout(TTL).ttl(LONG);
    let job = client
        .connect(&proxy.url())
        .await
        .unwrap()
        .job("x", CENTURY);
    let fault = proxy.inject(
        Trigger::script("job_claim"),
        Point::BeforeExecution,
        Action::Stall,
    );
    let shutdown = async {
        fault.fired().await;
        server.pause();
    };
    step("the shutdown", job.run_until(shutdown, async |_, _| ()))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_success_is_recorded_although_the_connection_fails() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    let job = client.job("x", CENTURY).attempts(2);
    for script in ["job_claim", "job_update"] {
        for point in [Point::BeforeExecution, Point::AfterExecution] {
            let fault = proxy.inject(Trigger::script(script), point, Action::Disconnect);
            let outcome = step("the run", job.try_run(async |_, _| ())).await;
            assert!(outcome.unwrap() == JobOutcome::Ran(()) && fault.has_fired());
            let status = job.status().await.unwrap();
            assert_eq!(status.last_run.unwrap().outcome, Some(RunOutcome::Finished));
            assert_eq!(status.previous_run, None);
            job.reset().await.unwrap();
        }
    }
}

#[tokio::test]
async fn an_outage_after_the_work_is_not_reported_as_a_loss() {
    let mut server = Server::start().await;
    let client = Client::builder().call_timeout(TTL * 2);
    let client = client.connect(&server.url()).await.unwrap();
    let job = client.job("x", CENTURY).ttl(TTL * 2).attempts(2);
    let outcome = step("the run", job.try_run(async |_, _| server.kill())).await;
    assert_eq!(outcome.unwrap(), JobOutcome::Ran(()));
}

#[tokio::test]
async fn a_job_runs_once_without_its_record() {
    let server = Server::start().await;
    let rules = "ACL SETUSER app on >p ~denied ~{denied}:leasehold_job &* +@all";
    server.query::<()>(&Vec::from_iter(rules.split(' '))).await;
    let builder = Client::builder().username("app").password("p");
    let denied = builder.connect(&server.url()).await.unwrap();
    let write = ["SET", "{damaged}:leasehold_runs", "text"];
    server.query::<()>(&write).await;
    let damaged = Client::connect(&server.url()).await.unwrap();
    for (client, name) in [(denied, "denied"), (damaged, "damaged")] {
        let job = client.job(name, CENTURY).attempts(2);
        drop(job.try_start().await.unwrap());
        let again = leasehold::cli_support::try_start_job(&job, LONG, |_| None)
            .await
            .unwrap();
        assert!(matches!(again, Err(JobOutcome::AlreadyClaimed { .. })));
        assert!(!job.status().await.unwrap_err().is_retryable());
    }
}

#[tokio::test]
async fn a_loop_without_info_stores_a_marker_that_expires_and_is_not_listed() {
    let server = Server::start().await;
    let rules = "ACL SETUSER app on >p ~* &* +@all -info";
    server.query::<()>(&Vec::from_iter(rules.split(' '))).await;
    let builder = Client::builder().username("app").password("p");
    let client = builder.connect(&server.url()).await.unwrap();
    let (job, marker) = (client.job("x", CENTURY), "{x}:leasehold_seen");
    let is_marked = eventually("the marker is stored", async || {
        server.query::<bool>(&["EXISTS", marker]).await
    });
    job.run_until(is_marked, async |_, _| ()).await.unwrap();
    let status = job.status().await.unwrap();
    let run = status.last_success.unwrap();
    let millis = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap().as_millis();
    let stored: u64 = server.query(&["GET", marker]).await;
    assert_eq!(u128::from(stored), millis(run.started()));
    let expiry = server.query::<u64>(&["PTTL", marker]).await;
    let expiry = status.now + Duration::from_millis(expiry);
    assert!(millis(expiry).abs_diff(millis(run.period.end())) < LONG.as_millis());
    assert!(client.list("*").await.unwrap().is_empty());
}

#[tokio::test]
async fn an_observer_can_move_between_runtimes() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let mut observer = client.election("x").observe();
    let poll_elsewhere = move || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            assert_eq!(observer.next().await.unwrap(), None);
            let wait = tokio::time::timeout(Duration::from_millis(100), observer.next());
            wait.await.unwrap_err();
        });
        observer
    };
    let mut observer = tokio::task::spawn_blocking(poll_elsewhere).await.unwrap();
    let election = client.election("x");
    let (next, _leader) = tokio::join!(step("the change", observer.next()), election.campaign("a"));
    assert_eq!(next.unwrap().unwrap().value, "a");
}
