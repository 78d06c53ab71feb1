//! Runs random programs through the public API, under odd and related names.
//!
//! A fault that all stores share escapes a comparison between them, so there are more oracles:
//!
//! - Every store gives the same results.
//! - The same steps under unrelated plain names give the same results, unless a call fails and
//!   names the two names that collide.
//! - A value reads back as written, and a guard whose hold was removed reports the loss.

mod guards;
mod outcome;
mod run;
mod state;
mod step;

use leasehold_test::topology::TestServer;
use leasehold_test::{Backend, DURABLE, Kind, Random};

use self::run::{Naming, Observed, run};
use self::step::{Primitive, Step, random_steps};
use crate::inputs::{self, Relation, SideKey, TEXTS_PER_ROUND, Texts};
use crate::shrink::{Failure, assert_passes};

/// How two related names may affect each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Coupling {
    Independent,
    /// A call may fail, and must then name both.
    Detected,
    /// They share a key, and the client warns of that.
    Shared,
}

/// Applies the rules of the protocol's section on related names.
fn coupling(relation: Relation, first: Primitive, second: Primitive) -> Coupling {
    match relation {
        Relation::Similar => Coupling::Independent,
        Relation::Braces if first != second => Coupling::Independent,
        Relation::Braces => match first.side_keys() {
            [] | [SideKey::Value, SideKey::Holder] => Coupling::Independent,
            [SideKey::Permits] => Coupling::Detected,
            _ => Coupling::Shared,
        },
        Relation::SideKey(SideKey::Token | SideKey::Claim | SideKey::Runs) => Coupling::Shared,
        Relation::SideKey(_) => Coupling::Detected,
    }
}

fn random_naming(random: &mut Random, text: &str, relation: Relation) -> Naming {
    let (prefix, first) = match relation {
        Relation::Braces => (String::new(), text.to_owned()),
        _ => (inputs::prefix(random), inputs::name_with(random, text)),
    };
    let first = format!("{prefix}{first}");
    let second = relation.apply(random, &first);
    let third = format!("{prefix}3{}", inputs::name(random));
    Naming {
        names: vec![first, second, third],
        relation: Some(relation),
        prefix,
        labels: ["1", "2"].map(|start| inputs::label(random, start)),
    }
}

fn compare(expected: &[Observed], (what, found): (&str, &[Observed])) -> Result<(), Failure> {
    match (0..expected.len()).find(|&step| expected[step] != found[step]) {
        None => Ok(()),
        Some(step) => {
            let (expected, found) = (&expected[step], &found[step]);
            Err((step, format!("got {expected:?}, but {what} {found:?}")))
        }
    }
}

/// Compares `observed` with a run under plain names, which omits the calls that a collision failed.
async fn compare_with_plain_names(
    naming: &Naming,
    coupling: Coupling,
    steps: &[Step],
    observed: &[Observed],
) -> Result<(), Failure> {
    let (mut kept, mut expected) = (vec![], vec![]);
    for (number, result) in observed.iter().enumerate() {
        let is_used = |name| steps[..=number].iter().any(|step| step.name == name);
        let may_collide = coupling == Coupling::Detected && is_used(0) && is_used(1);
        match result {
            Observed::Collision { has_ended_hold } if may_collide && *has_ended_hold => break,
            Observed::Collision { .. } if may_collide => continue,
            Observed::Collision { .. } => expected.push(Observed::Refused),
            other => expected.push(other.clone()),
        }
        kept.push(number);
    }
    let steps: Vec<_> = kept.iter().map(|&number| steps[number].clone()).collect();
    let memory = Backend::start(Kind::Memory).await;
    let plain = run(&memory, &naming.plain(), &steps).await;
    plain
        .and_then(|plain| compare(&expected, ("under plain names", &plain)))
        .map_err(|(step, reason)| (kept[step], reason))
}

async fn check(
    redis: &Backend,
    naming: &Naming,
    coupling: Coupling,
    steps: &[Step],
) -> Result<(), Failure> {
    let observed = run(&Backend::start(Kind::Memory).await, naming, steps).await?;
    if coupling != Coupling::Shared {
        compare_with_plain_names(naming, coupling, steps, &observed).await?;
    }
    redis.write(&["FLUSHALL"]).await;
    compare(&observed, ("on Redis", &run(redis, naming, steps).await?))?;
    let local = run(&Backend::start(Kind::Local).await, naming, steps).await?;
    compare(&observed, ("on the local store", &local))
}

async fn check_programs(primitive: Primitive) {
    let mut random = inputs::seeded(&format!("programs of {primitive:?}"));
    // Only such a server counts toward the quorum of a RedLock as soon as it has started.
    let arguments: &[_] = match primitive {
        Primitive::RedLock => &DURABLE,
        _ => &[],
    };
    let redis = Backend::Redis(TestServer::start_with(arguments).await);
    let mut neighbors = primitive.neighbors();
    // Such a counter is the token or the claim itself.
    neighbors.retain(|&(relation, second)| {
        let is_number = matches!(relation, Relation::SideKey(SideKey::Token | SideKey::Claim));
        !(is_number && second.is_number())
    });
    let programs = neighbors.len().max(TEXTS_PER_ROUND);
    let mut texts = Texts::default();
    for &(relation, second) in neighbors.iter().cycle().take(programs) {
        let text = texts.next(&mut random);
        let naming = random_naming(&mut random, &text, relation);
        let steps = random_steps(&mut random, &[primitive, second, primitive]);
        let coupling = coupling(relation, primitive, second);
        let check = async |steps: &[Step]| check(&redis, &naming, coupling, steps).await;
        assert_passes(&format!("{naming:?}"), steps, check).await;
    }
}

#[tokio::test]
async fn mutexes_work_with_any_input() {
    check_programs(Primitive::Mutex).await;
    check_programs(Primitive::Fenced).await;
    check_programs(Primitive::Reentrant).await;
}

#[tokio::test]
async fn plain_locks_work_with_any_input() {
    check_programs(Primitive::Plain).await;
}

#[tokio::test]
async fn fair_locks_work_with_any_input() {
    check_programs(Primitive::Fair).await;
}

#[tokio::test]
async fn multi_locks_work_with_any_input() {
    check_programs(Primitive::Multi).await;
}

#[tokio::test]
async fn red_locks_work_with_any_input() {
    check_programs(Primitive::RedLock).await;
}

#[tokio::test]
async fn read_write_locks_work_with_any_input() {
    check_programs(Primitive::ReadWrite).await;
}

#[tokio::test]
async fn permit_semaphores_work_with_any_input() {
    check_programs(Primitive::Permits).await;
}

#[tokio::test]
async fn semaphores_and_latches_work_with_any_input() {
    check_programs(Primitive::Semaphore).await;
    check_programs(Primitive::Latch).await;
}

#[tokio::test]
async fn counters_work_with_any_input() {
    check_programs(Primitive::Counter).await;
    check_programs(Primitive::FloatCounter).await;
}

#[tokio::test]
async fn byte_values_work_with_any_input() {
    check_programs(Primitive::Bytes).await;
}

#[tokio::test]
async fn json_values_work_with_any_input() {
    check_programs(Primitive::Json).await;
}

#[tokio::test]
async fn elections_work_with_any_input() {
    check_programs(Primitive::Election).await;
}

#[tokio::test]
async fn jobs_work_with_any_input() {
    check_programs(Primitive::Job).await;
}
