//! Differential tests: apply the same random operations to the memory store and to another store,
//! and compare the results.
//!
//! The seed is printed, and `SEED=…` replays it. A failing sequence is shrunk. Instead of sleeping,
//! a step reduces TTLs, but never to within 10 s of their expiry, which is far longer than a
//! sequence takes.

mod calls;
mod custody;
mod foreign;
mod names;
mod notifications;
mod pair;
mod rw_writers;
mod scenarios;
mod settings;
mod shortcuts;
mod step;
mod tolerance;
mod values;

use leasehold::testing::Call;
use leasehold_test::{Backend, Kind, Random};

use self::names::Names;
use self::pair::Pair;
use self::step::Step;
use crate::inputs::{self, TEXTS_PER_ROUND, Texts};
use crate::shrink::{Failure, assert_passes};

/// A distribution of steps.
struct Scenario {
    /// Returns the keys to inspect after each step.
    inspected: fn(&Names) -> Vec<String>,
    step: fn(&mut Random, &Names) -> Step,
}

fn only_the_lock(names: &Names) -> Vec<String> {
    vec![names.lock.clone()]
}

/// Runs the steps on empty stores.
async fn run(mut pair: Pair, steps: &[Step]) -> Result<(), Failure> {
    for (number, step) in steps.iter().enumerate() {
        pair.step(step).await.map_err(|reason| (number, reason))?;
    }
    Ok(())
}

/// Compares Redis and the local store with the memory store, and returns the server.
async fn assert_matches_memory(what: &str, scenario: Scenario) -> Backend {
    let mut random = inputs::seeded(what);
    let (redis, mut texts) = (Backend::start(Kind::Redis).await, Texts::default());
    // The lock of some sequence has each piece of text.
    for sequence in 0..TEXTS_PER_ROUND {
        let names = Names::new(&mut random, &mut texts);
        let length = leasehold_test::iterations(25, 100);
        let step = |_| (scenario.step)(&mut random, &names);
        let mut steps: Vec<_> = (0..length).map(step).collect();
        let inspected = (scenario.inspected)(&names);
        let on_redis =
            async |steps: &[Step]| run(Pair::new(&redis, &names, &inspected).await, steps).await;
        assert_passes(&format!("Redis and {names:?}"), steps.clone(), on_redis).await;

        // The local store runs the code of the memory store, so fewer sequences will do.
        if sequence % 3 > 0 {
            continue;
        }
        steps.retain(|step| !matches!(step, Step::Foreign(_)));
        let on_local_store = async |steps: &[Step]| {
            let local = Backend::start(Kind::Local).await;
            run(Pair::new(&local, &names, &inspected).await, steps).await
        };
        let context = format!("the local store and {names:?}");
        assert_passes(&context, steps, on_local_store).await;
    }
    redis
}

#[tokio::test]
async fn the_comparison_detects_a_lock_that_only_one_store_has() {
    let mut random = inputs::seeded("the_comparison_detects_a_lock_that_only_one_store_has");
    let names = Names::new(&mut random, &mut Texts::default());
    let store = Backend::start(Kind::Memory).await;
    let name = names.related.clone();
    let steps = [Call::Inspect { name }.into()];
    let pair = async || Pair::new(&store, &names, &names.all()).await;
    assert_eq!(run(pair().await, &steps).await, Ok(()));
    let client = store.client().await;
    let guard = client.mutex(&names.lock).lock().await.unwrap();
    assert!(run(pair().await, &steps).await.is_err());
    guard.release().await.unwrap();
}
