//! Compares the keys that each script uses with those that its caller declares.

use std::collections::BTreeSet;

use leasehold::testing;

use super::cases::{Cases, LOCK, OTHER, OWN, Request};
use super::harness::Harness;
use super::{KINDS, setup};
use crate::scripts::UNDECLARED_KEYS_FLAG;

/// Readers look at each other's keys on these paths only if the name has no hash tag.
fn readers_without_a_hash_tag() -> Cases {
    let lease = format!("{{a}}:{OWN}:rwlock_timeout:1");
    let read = format!("3 a {lease} {lease} {OWN} 1 60000  {{a}}:");
    Cases {
        keys: vec![],
        states: vec![format!("HSET a mode read {OWN} 1 {OTHER} 1; SET {lease} 1")],
        requests: vec![
            Request::Eval("rw_read", read),
            Request::Eval("rw_renew", format!("2 a {lease} {OWN} 60000")),
        ],
    }
}

/// Dragonfly runs a script with the flag as a global transaction, so no other script may have it.
///
/// Report: <https://github.com/redisson/redisson/issues/6718>
#[tokio::test]
async fn exactly_the_scripts_that_use_undeclared_keys_have_dragonflys_flag() {
    let mut harness = Harness::start().await;
    let mut undeclared = BTreeSet::new();
    let all = KINDS.iter().map(|cases| cases());
    for cases in all.chain([readers_without_a_hash_tag()]) {
        let states = cases.states.iter().map(|state| setup(state));
        let states: Vec<_> = states.chain([vec![]]).collect();
        for request in &cases.requests {
            let invocation = harness.capture(request).await;
            for state in &states {
                let used = harness.used_keys(&invocation, state).await;
                assert!(!used.is_empty(), "{} used no key", invocation.script);
                if !used.iter().all(|key| invocation.declares(key)) {
                    undeclared.insert(invocation.script);
                }
            }
        }
    }
    let flagged = testing::scripts().filter(|(_, text)| text.starts_with(UNDECLARED_KEYS_FLAG));
    assert_eq!(undeclared, flagged.map(|(name, _)| name).collect());
}

/// twemproxy and Envoy route a script by its first key.
#[tokio::test]
async fn the_first_key_of_a_call_has_the_hash_tag_of_its_lock() {
    let mut harness = Harness::start().await;
    let tag = &LOCK[..=LOCK.find('}').unwrap()];
    for request in KINDS.iter().flat_map(|cases| cases().requests) {
        let invocation = harness.capture(&request).await;
        let (script, first) = (invocation.script, &invocation.keys[0]);
        // A client record belongs to no lock.
        assert!(
            first.contains(tag) || script.starts_with("record_"),
            "{script}: {first}"
        );
    }
}
