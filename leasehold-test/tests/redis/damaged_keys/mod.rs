//! Property tests of every script on damaged keys.
//!
//! A script that reads an invalid value must fail with a `Protocol` error that names the key, and
//! change nothing. Its work must not grow with what is stored, and the memory store must agree with
//! it. A tracer tells whether the script read the value, so no case lists an expected result.

mod cases;
mod damage;
mod declared_keys;
mod fair_queue;
mod harness;

use std::collections::{BTreeMap, BTreeSet};

use leasehold::testing;
use leasehold_test::Random;

use cases::{CLIENT, Cases, LOCK, OWN, Request};
use damage::{Command, Damage, Format, Validity, command};
use harness::{Harness, Invocation, MAX_WORK, eval, memory_snapshot, memory_with, send_raw};

macro_rules! kinds {
    ($($kind:ident),+) => {
        const KINDS: &[fn() -> Cases] = &[$(cases::$kind),+];

        $(#[tokio::test]
        async fn $kind() {
            check_all(cases::$kind(), Random::seeded(stringify!($kind))).await;
        })+
    };
}

kinds! {
    mutex, multi, plain, fair, read_write, waiting_writers, upgrade, permits, integers, floats,
    hash_status, string_status, records, expiring_tokens, election, min_hold, plain_min_hold, jobs,
    job_runs, values, custody
}

#[tokio::test]
async fn every_key_of_every_script_is_tested_with_damage() {
    let mut harness = Harness::start().await;
    let mut covered = BTreeSet::new();
    for cases in KINDS.iter().map(|cases| cases()) {
        for request in &cases.requests {
            let Invocation { script, keys, .. } = harness.capture(request).await;
            for key in keys {
                let listed = cases.keys.iter().any(|(listed, _)| *listed == key);
                assert!(listed, "no case damages the key {key} of {script}");
            }
            covered.insert(script);
        }
    }
    let all: BTreeSet<_> = testing::scripts().map(|(name, _)| name).collect();
    assert_eq!(covered, all);
}

/// Parses the commands of a state and gives each key a TTL.
fn setup(state: &str) -> Vec<Command> {
    let with_ttl = |write: Command| {
        let expire = vec!["PEXPIRE".into(), write[1].clone(), "600000".into()];
        [write, expire]
    };
    state.split("; ").map(command).flat_map(with_ttl).collect()
}

/// The property that was violated, and the evidence.
type Violation = (&'static str, String);

async fn check_all(cases: Cases, mut random: Random) {
    let mut harness = Harness::start().await;
    // Keeps one example per script, key and property.
    let mut violations = BTreeMap::new();
    for request in &cases.requests {
        let invocation = harness.capture(request).await;
        // Only the read-write lock's scripts also use keys that they do not declare.
        let used = |key| invocation.declares(key) || invocation.script.starts_with("rw_");
        for &key in cases.keys.iter().filter(|(key, _)| used(*key)) {
            for state in &cases.states {
                let healthy = setup(state);
                let mut record = |result: Result<(), Violation>, value: &[u8]| {
                    if let Err((property, evidence)) = result {
                        let value = String::from_utf8_lossy(&value[..value.len().min(40)]);
                        violations.insert(
                            format!("{} on {}: {property}", invocation.script, key.0),
                            format!("{evidence:.400} with {value:?} in {state}"),
                        );
                    }
                };
                for damage in damage::variants(&healthy, key, &mut random) {
                    record(
                        check(&mut harness, request, &invocation, &damage).await,
                        &damage.value,
                    );
                }
                record(
                    check_growth(&mut harness, &invocation, &healthy, key).await,
                    b"",
                );
            }
        }
    }
    assert!(violations.is_empty(), "{violations:#?}");
}

/// Returns whether a script only iterates over this field of a read-write lock. Damage to it must
/// not cost a healthy holder its lock, so the script leaves the field in place and continues.
fn is_unrelated(script: &str, field: &[u8]) -> bool {
    let is_own = field.starts_with(OWN.as_bytes());
    match script {
        "rw_read" | "rw_release" | "rw_upgrade" | "rw_withdraw" => !is_own && field != b"mode",
        "rw_renew" => !is_own,
        _ => false,
    }
}

/// Returns whether a script can do without a side key that is in use as a name.
fn is_optional(script: &str, key: &str) -> bool {
    match script {
        "any_inspect" => key != LOCK,
        "subscribers" => true,
        "value_release" => key.ends_with("leasehold_value"),
        "value_write" => key.ends_with("leasehold_holder"),
        _ => false,
    }
}

async fn check(
    harness: &mut Harness,
    request: &Request,
    invocation: &Invocation,
    damage: &Damage,
) -> Result<(), Violation> {
    let Damage {
        setup,
        key,
        value,
        validity,
    } = damage;
    let (work, observed) = harness.trace(invocation, setup, (key, value)).await;
    if work >= MAX_WORK {
        return Err(("unbounded work", work.to_string()));
    }
    let before = harness.load(setup).await;
    let outcome = harness.send(request, &invocation.keys).await;
    let after = harness.snapshot().await;
    let invalid = observed && *validity == Validity::Invalid && invocation.declares(key);
    let unrelated = damage
        .field()
        .filter(|field| is_unrelated(invocation.script, field));
    if let (true, Some(field)) = (invalid, unrelated)
        && !harness.has_field(key, field).await
    {
        return Err(("removed another holder's field", format!("{outcome:?}")));
    }
    let must_reject = invalid && unrelated.is_none() && !is_optional(invocation.script, key);
    let is_batch = invocation.script.ends_with("renew");
    let rejected = must_reject || outcome.is_err();
    let violated = match &outcome {
        Err(_) if is_batch => Some("one key failed a batch"),
        Err(_) if *validity == Validity::Valid => Some("rejected a valid value"),
        Err(error) if !error.contains(&format!("{key:?}")) => Some("did not name the key"),
        Ok(reply) if must_reject && reply != "[false, false]" => Some("accepted an invalid value"),
        _ if rejected && before != after => Some("changed data"),
        _ => None,
    };
    if let Some(property) = violated {
        return Err((property, format!("{outcome:?}")));
    }
    let (Request::Call(_) | Request::Writer(_), Some(memory)) = (request, memory_with(setup))
    else {
        return Ok(());
    };
    let memory_before = memory_snapshot(&memory);
    let expected = send_raw(&memory, request).await;
    let memory_after = memory_snapshot(&memory);
    if expected != outcome || !memory_after.keys().eq(after.keys()) {
        return Err(("memory disagrees", format!("{expected:?}, not {outcome:?}")));
    }
    if rejected && memory_before != memory_after {
        return Err(("memory changed data", format!("{memory_after:?}")));
    }
    Ok(())
}

/// Checks that adding entries to a large collection adds no work.
async fn check_growth(
    harness: &mut Harness,
    invocation: &Invocation,
    healthy: &[Command],
    (key, format): (&str, Format),
) -> Result<(), Violation> {
    let distinct = format!("{CLIENT}:1%d");
    // Each size exceeds what the scripts read of such a key.
    let (size, entries) = match format {
        Format::Holds if matches!(invocation.script, "rw_inspect" | "rw_force_unlock") => {
            (100_000, vec![distinct.as_str()])
        }
        Format::Holds if matches!(invocation.script, "rw_release" | "rw_withdraw") => {
            (10_000, vec!["junk%d", &distinct])
        }
        Format::Holds | Format::Record => (1_100, vec!["junk%d", &distinct]),
        Format::Queue => (10_200, vec!["junk%d", OWN]),
        Format::Deadlines => (5_100, vec!["junk%d"]),
        _ => return Ok(()),
    };
    for entry in entries {
        let mut work = vec![];
        for size in [size, size + 900] {
            let args = format!("1 {key} {} {size} {entry}", format.verb());
            let setup = [healthy, &[eval(include_str!("grow.lua"), &args)]].concat();
            work.push(harness.trace(invocation, &setup, ("", b"")).await.0);
        }
        let limit = match invocation.script {
            // It stops at the first live reader, whose position in the hash is random.
            "rw_release" | "rw_withdraw" => 9_000,
            // The size of an `HSCAN` page varies.
            _ => work[0] + 300,
        };
        if work[1] > limit || work[1] >= MAX_WORK {
            return Err(("work grows with the key", format!("{work:?} for {entry}")));
        }
    }
    Ok(())
}
