//! The warnings about names that share a key.

use leasehold::{Client, OptionalExtension};
use leasehold_test::{LONG, isolated_async};

use super::Capture;

#[tokio::test]
async fn the_first_name_of_each_form_that_shares_a_key_warns() {
    let script = async |capture: &Capture| {
        let client = Client::memory();
        // These share no key, or only one whose collision is always an error.
        drop(client.mutex("{m}").lock().await.unwrap());
        drop(client.value_mutex("{v}").lock().await.unwrap());
        drop(client.fair_mutex("lock:{a}").lock().await.unwrap());
        client.counter("{app}:a:timeout").store(1).await.unwrap();
        for id in 0..3 {
            let name = |kind: &str| format!("{{{kind}{id}}}");
            drop(client.fair_mutex(&name("fair")).lock().await.unwrap());
            drop(client.rw_lock(&name("rw")).read().await.unwrap());
            drop(client.mutex(&name("fenced")).fenced().lock().await.unwrap());
            let semaphore = client.permit_semaphore(&name("permits")).size(1);
            drop(semaphore.acquire().await.unwrap());
            drop(client.election(&name("election")));
            drop(
                client
                    .job(&name("job"), LONG)
                    .try_start()
                    .await
                    .optional()
                    .unwrap(),
            );
            let side_key = name("side") + ":leasehold_clients";
            drop(client.mutex(&side_key).lock().await.unwrap());
        }
        let expected = ["fair", "rw", "fenced", "permits", "election", "job", "side"];
        let warnings = || capture.traces.named("config");
        let are_logged = async || warnings().len() >= expected.len();
        leasehold_test::eventually("the warnings are logged", are_logged).await;
        assert_eq!(warnings().len(), expected.len(), "{:?}", warnings());
        for (warning, kind) in warnings().iter().zip(expected) {
            let message = &warning["message"];
            for name in [format!("\"{kind}0\""), format!("\"{{{kind}0}}\"")] {
                assert!(message.contains(&name), "{message}");
            }
        }
    };
    isolated_async(async { drop(Capture::run(script).await) }).await;
}
