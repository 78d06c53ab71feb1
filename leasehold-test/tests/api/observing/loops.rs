//! What an operator sees of a loop that fails or ends.

use std::collections::BTreeSet;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use leasehold::blocking::{self, Interrupt};
use leasehold::{Client, Error, Memory};
use leasehold_test::{LONG, isolated_async, spawn};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Capture;

fn fail() {
    panic!("a bug in the application");
}

/// Returns the lock and the reason of each `loop_failed` event.
fn failed_loops(capture: &Capture) -> Vec<String> {
    let events = capture.traces.named("loop_failed");
    Vec::from_iter(
        events
            .iter()
            .map(|event| format!("{} {}", event["lock"], event["reason"])),
    )
}

#[tokio::test(start_paused = true)]
async fn a_loop_reports_an_error_or_a_panic_but_no_shutdown() {
    isolated_async(async {
        let (capture, ()) = Capture::run(async |_| ()).await;
        let client = Client::builder().prefix("app:").memory(&Memory::new());
        let job = client.job("invalid", LONG).attempts(0);
        let result = job.run_until(pending::<()>(), async |_, _| ()).await;
        assert!(matches!(result, Err(Error::Config(_))));
        let election = client.election("work");
        let task = spawn(async move { election.run("", async |_| fail()).await });
        assert!(task.await.unwrap_err().is_panic());
        let job = client.job("shutdown", LONG);
        let task = spawn(async move { job.run_until(async { fail() }, async |_, _| ()).await });
        assert!(task.await.unwrap_err().is_panic());

        let start = |name: &str| {
            let job = client.job(name, LONG);
            spawn(async move { job.run_until(pending::<()>(), async |_, _| fail()).await })
        };
        let (aborted, closed) = (start("aborted"), start("closed"));
        let (election, shutdown) = (client.election("stopped"), sleep(Duration::from_secs(1)));
        let stopped = election.run_until("", shutdown, async |_| ());
        stopped.await.unwrap();
        aborted.abort();
        client.close().await;
        assert!(matches!(closed.await.unwrap(), Err(Error::Closed(_))));

        let expected = ["app:invalid error", "app:work panic", "app:shutdown panic"];
        assert_eq!(failed_loops(&capture), expected);
        assert_eq!(capture.metrics.value("leasehold_loop_failures_total"), 3.0);
    })
    .await;
}

#[tokio::test]
async fn a_blocking_loop_reports_an_error_or_a_panic_but_no_interrupt() {
    isolated_async(async {
        let (capture, ()) = Capture::run(async |_| ()).await;
        let loops = spawn_blocking(|| {
            let client = blocking::Client::memory();
            let job = client.job("invalid", LONG).attempts(0);
            job.run_until(&Interrupt::new(), |_, _| ()).unwrap_err();
            let lead = AssertUnwindSafe(|| client.election("work").run("", |_| fail()));
            std::panic::catch_unwind(lead).unwrap_err();
            let interrupt = Interrupt::new();
            interrupt.interrupt();
            let job = client.job("interrupted", LONG);
            let result = job.run_next_interruptibly(&interrupt, |_, _| ());
            assert!(matches!(result, Err(Error::Interrupted)));
        });
        loops.await.unwrap();
        assert_eq!(failed_loops(&capture), ["invalid error", "work panic"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn failed_work_is_reported_with_the_prefix() {
    isolated_async(async {
        let (capture, ()) = Capture::run(async |_| ()).await;
        let client = Client::builder().prefix("app:").memory(&Memory::new());
        let (job, election) = (client.job("j", LONG), client.election("e"));
        let second = || sleep(Duration::from_secs(1));
        let ran = job.run_until(second(), async |_, _| Err::<(), _>("no"));
        ran.await.unwrap();
        let led = election.run_until("", second(), async |_| Err::<(), _>("no"));
        led.await.unwrap();
        let events = capture.traces.named("work_failed");
        let names = BTreeSet::from_iter(events.iter().map(|event| event["lock"].as_str()));
        assert_eq!(names, ["app:e", "app:j"].into());
    })
    .await;
}
