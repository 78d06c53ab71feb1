//! The warning about a permit semaphore that does not exist.

use std::time::Duration;

use leasehold::{Backoff, Wait};
use leasehold_test::{Backend, Kind, isolated_async};

use super::Capture;

async fn wait_on(kind: Kind, capture: &Capture) {
    let warnings = || {
        let texts = capture.traces.texts().into_iter();
        texts.filter(|text| text.contains("does not exist")).count()
    };
    let (before, wait) = (warnings(), Duration::from_millis(50));
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let retries = Wait::Poll(Backoff::constant(Duration::from_millis(5)));
    let semaphore = client.permit_semaphore("s").wait(retries);
    assert!(semaphore.try_acquire().await.unwrap().is_none());
    assert_eq!(warnings(), before, "{kind:?}: the call did not wait");
    assert!(semaphore.try_acquire_for(wait).await.unwrap().is_none());
    assert_eq!(warnings(), before + 1, "{kind:?}");
    semaphore.set_permits(0).await.unwrap();
    assert!(semaphore.try_acquire_for(wait).await.unwrap().is_none());
    assert_eq!(warnings(), before + 1, "{kind:?}: the semaphore exists");
}

#[tokio::test]
async fn waiting_for_a_missing_semaphore_warns_once() {
    isolated_async(async {
        Capture::run(async |capture| {
            for kind in [Kind::Memory, Kind::Local, Kind::Redis] {
                wait_on(kind, capture).await;
            }
        })
        .await;
    })
    .await;
}
