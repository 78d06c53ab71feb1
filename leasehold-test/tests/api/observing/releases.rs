//! Every way to release a hold reports the same outcome.

use leasehold::Client;
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{LONG, Proxy, Server, WAIT, eventually, isolated_async, long_timeouts};

use super::Capture;

#[derive(Clone, Copy, Debug)]
enum Way {
    Awaited,
    Dropped,
    Committed,
}

const WAYS: [Way; 3] = [Way::Awaited, Way::Dropped, Way::Committed];

async fn capture(script: impl AsyncFnOnce(&Capture)) {
    isolated_async(async { drop(Capture::run(script).await) }).await;
}

/// Acquires the lock `name`, runs `meanwhile`, and releases it.
async fn release(client: &Client, name: &str, way: Way, meanwhile: impl Future<Output = ()>) {
    let guard = client.value_mutex(name).ttl(LONG).lock().await.unwrap();
    meanwhile.await;
    match way {
        Way::Awaited => drop(guard.release().await),
        Way::Dropped => drop(guard),
        Way::Committed => drop(guard.commit(vec![1]).await),
    }
}

/// Returns the outcome of the first release of the lock `name`.
async fn outcome(capture: &Capture, name: &str) -> String {
    capture.event("released", name).await;
    let mut events = capture.traces.named("released").into_iter();
    events.find(|event| event["lock"] == name).unwrap()["outcome"].clone()
}

#[tokio::test]
async fn a_hold_whose_key_is_gone_or_replaced_is_lost_once() {
    capture(async |capture| {
        let server = Server::start().await;
        let builder = long_timeouts().key_tracking(false);
        let client = builder.connect(&server.url()).await.unwrap();
        for way in WAYS {
            for (command, arguments) in [("DEL", &[][..]), ("SET", &["other"])] {
                let name = &format!("{way:?}-{command}");
                let remove = async { server.query(&[&[command, name], arguments].concat()).await };
                release(&client, name, way, remove).await;
                assert_eq!(outcome(capture, name).await, "lost", "{name}");
            }
        }
        client.close().await;
        let losses = || capture.traces.named("lost").len();
        eventually("each loss is logged", async || losses() >= 6).await;
        assert_eq!(losses(), 6);
    })
    .await;
}

#[tokio::test]
async fn a_denied_publish_is_reported() {
    capture(async |capture| {
        let server = Server::start().await;
        let () = server
            .query(&["ACL", "SETUSER", "default", "resetchannels"])
            .await;
        for way in WAYS {
            let client = Client::connect(&server.url()).await.unwrap();
            let name = &format!("{way:?}");
            release(&client, name, way, async {}).await;
            assert_eq!(outcome(capture, name).await, "freed");
            let is_reported =
                |text: &String| text.contains("publish_denied") && text.contains(name);
            assert!(capture.traces.warnings().iter().any(is_reported), "{name}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_retry_or_a_rollback_that_finds_nothing_is_no_loss() {
    capture(async |capture| {
        let server = Server::start().await;
        let proxy = Proxy::start(server.port()).await;
        let client = long_timeouts().connect(&proxy.url()).await.unwrap();
        let inject = |name: &str, point, action| {
            let name = name.to_owned();
            let has_name = Trigger::matching(move |words| words.contains(&name));
            proxy.inject(has_name, point, action)
        };
        for way in WAYS {
            let name = &format!("{way:?}");
            let mut fault = None;
            let lose_reply = async {
                fault = Some(inject(name, Point::AfterExecution, Action::Disconnect));
            };
            release(&client, name, way, lose_reply).await;
            fault.unwrap().fired().await;
            assert_eq!(outcome(capture, name).await, "freed", "{name}");
        }

        let guard = client.mutex("canceled").lock().await.unwrap();
        let fault = inject("canceled", Point::AfterExecution, Action::Stall);
        tokio::select! {
            _ = guard.release() => panic!("the reply is stalled"),
            _ = fault.fired() => fault.resume(),
        }
        assert_eq!(outcome(capture, "canceled").await, "freed");

        let fault = inject("unsent", Point::BeforeExecution, Action::Disconnect);
        let mutex = client.mutex("unsent");
        tokio::select! {
            biased;
            _ = fault.fired() => {}
            _ = mutex.lock() => panic!("the request is dropped"),
        }
        assert_eq!(outcome(capture, "unsent").await, "freed");
        assert!(!capture.traces.has("lost", ""));
    })
    .await;
}

#[tokio::test]
async fn a_lease_that_expires_after_its_guard_was_dropped_is_no_loss() {
    capture(async |capture| {
        let server = Server::start().await;
        let proxy = Proxy::start(server.port()).await;
        let client = long_timeouts().connect(&proxy.url()).await.unwrap();
        let guard = client.mutex("late").fixed_lease(WAIT).lock().await.unwrap();
        let has_name = Trigger::matching(|words| words.iter().any(|word| word == "late"));
        let fault = proxy.inject(has_name, Point::BeforeExecution, Action::Stall);
        drop(guard);
        eventually("the key has expired", async || {
            !server.query::<bool>(&["EXISTS", "late"]).await
        })
        .await;
        fault.resume();
        assert_eq!(outcome(capture, "late").await, "lost");
        client.close().await;
        assert!(!capture.traces.has("lost", ""));
    })
    .await;
}
