//! Mutation tests: each fault planted in the library must make a specific test fail.
//!
//! A fault applies to a whole process, so a test binary runs itself once per fault, with the
//! fault's name in the environment.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::Command;
use std::sync::Mutex;

use leasehold::planted::Fault;

/// The environment variable that selects a fault.
const FAULT_VARIABLE: &str = "LEASEHOLD_FAULT";
/// The number of concurrent child processes. They are mostly idle.
const MAX_PROCESSES: usize = 8;

/// A test binary that calls [`assert_detected_by`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Suite {
    /// `api`
    Api,
    /// `failure`
    Failure,
    /// `interleavings`, in `leasehold-shuttle`
    Interleavings,
    /// `redis`
    Redis,
}

/// Returns the test that must fail when `fault` is active.
fn detector(fault: Fault) -> (Suite, String) {
    match fault {
        Fault::DeadlineFromReply => dedicated("server::the_deadline_is_measured_from_the_request"),
        Fault::NoRecheck => dedicated("server::a_grant_that_expired_in_flight_is_not_returned"),
        Fault::SilenceIsHeld => dedicated("server::an_acquire_without_a_reply_fails"),
        Fault::SilenceRenews => {
            dedicated("server::a_renewal_without_a_reply_does_not_extend_the_lease")
        }
        Fault::LossIsNotLatched => {
            dedicated("memory::a_late_renewal_reply_does_not_revive_a_lost_hold")
        }
        Fault::FailedRenewalIsTheLast => dedicated("server::a_hold_survives_a_renewal_timeout"),
        Fault::RenewalOutlivesRelease => {
            dedicated("memory::a_released_hold_is_removed_from_the_watchdog")
        }
        Fault::RenewalWithoutOwner => dedicated("memory::a_renewal_detects_a_different_holder"),
        Fault::RenewalMakesTheLock => {
            dedicated("memory::a_renewal_does_not_recreate_a_deleted_lock")
        }
        Fault::NoDistrust => dedicated("server::a_reconnect_detects_a_lost_hold_immediately"),
        Fault::NoTtl | Fault::NoLookAtTheEnd => {
            dedicated("memory::a_waiter_acquires_an_abandoned_lock_when_it_expires")
        }
        Fault::LeaseIsCutShort => dedicated("memory::extend_does_not_shorten_a_lease"),
        Fault::CopyCountsAgain => dedicated("memory::a_duplicate_acquire_is_idempotent"),
        Fault::PlainWithoutOwner => late_release("plain::memory"),
        Fault::FirstLeaverFrees => {
            dedicated("memory::a_reentrant_lock_is_held_until_its_last_release")
        }
        Fault::AdoptedUnseen => dedicated("memory::a_released_hold_cannot_be_adopted"),
        Fault::OneFreeIsAll => {
            dedicated("memory::a_multi_lock_is_acquired_only_if_all_members_are_free")
        }
        Fault::RestStays => dedicated("memory::losing_one_member_releases_the_others"),
        Fault::ReleaseWithoutOwner | Fault::OneFieldForAll => late_release("memory"),
        Fault::DroppedClaimStays => dedicated("server::a_dropped_acquire_leaves_no_lock"),
        Fault::PublishBeforeDelete => dedicated("memory::a_woken_waiter_finds_the_lock_free"),
        Fault::NoSecondLook => dedicated("memory::a_release_before_the_subscription_is_not_missed"),
        Fault::TurnLeavesToo => dedicated("memory::a_canceled_waiter_does_not_block_the_next"),
        Fault::NoTurnstile => (
            Suite::Interleavings,
            "subscriptions::a_subscribe_that_races_with_the_last_unsubscribe_gets_notifications"
                .to_owned(),
        ),
        Fault::TokenIsNotKept => dedicated("memory::a_duplicate_acquire_returns_the_same_token"),
        Fault::TokensBeginAnew => {
            dedicated("memory::tokens_increase_after_the_store_loses_its_data")
        }
        Fault::ReplicasAreNotAwaited => dedicated("server::an_unreplicated_acquire_fails"),
        Fault::NoscriptIsBusy => dedicated("server::noscript_is_not_treated_as_busy"),
        Fault::ScriptWithoutOwner => late_release("redis"),
        Fault::ScriptWithoutTtl => dedicated("server::a_lock_has_a_ttl"),
        Fault::ScriptForgetsRequests => {
            dedicated("server::a_retried_semaphore_release_is_applied_once")
        }
        Fault::ScriptCountsDownAgain => dedicated("server::a_retried_count_down_is_applied_once"),
        Fault::ScriptKeepsDeadPermits => dedicated("server::an_expired_permit_is_reclaimed"),
        Fault::PermitCountsTwice => dedicated("memory::a_duplicate_permit_acquire_is_idempotent"),
        Fault::StruckPermitComesBack => {
            dedicated("memory::releasing_an_expired_permit_does_not_add_a_permit")
        }
        Fault::ReaderFreesAll => {
            dedicated("memory::releasing_a_read_lock_keeps_the_owners_write_lock")
        }
        Fault::ReaderCutsOthers => {
            dedicated("memory::a_read_renewal_does_not_shorten_other_leases")
        }
        Fault::SilentDowngrade => dedicated("memory::a_downgrade_wakes_waiting_readers"),
        Fault::ClockSleeps => dedicated("local::a_lease_expires_while_the_machine_is_suspended"),
        Fault::LastIsWoken => dedicated("memory::a_fair_release_wakes_the_first_waiter"),
        Fault::HalfIsEnough => dedicated("redlock::half_of_the_stores_is_not_a_quorum"),
        Fault::ErrorIsVote => dedicated("redlock::an_error_does_not_count_as_a_grant"),
        Fault::ForgetfulVote => {
            dedicated("redlock::a_recently_started_server_is_excluded_from_the_quorum")
        }
        Fault::TokenIsNotSpread => (
            Suite::Redis,
            "red_lock::tokens_increase_across_different_majorities".to_owned(),
        ),
        Fault::DeadWaiterStays => dedicated("memory::a_dead_waiter_expires_from_the_fair_queue"),
    }
}

fn dedicated(test: &str) -> (Suite, String) {
    (Suite::Failure, format!("planted::{test}"))
}

fn late_release(variant: &str) -> (Suite, String) {
    let test = "a_late_release_returns_lost_and_does_not_affect_the_next_holder";
    (Suite::Api, format!("conformance::mutex::{variant}::{test}"))
}

/// Runs a test of this binary in a child process, and returns whether it passed.
fn passes(test: &str, fault: Option<Fault>) -> bool {
    let mut command = Command::new(std::env::current_exe().expect("cannot locate the test binary"));
    command.args(["--exact", test]).env_remove(FAULT_VARIABLE);
    if let Some(fault) = fault {
        command.env(FAULT_VARIABLE, format!("{fault:?}"));
    }
    let output = command.output().expect("cannot run the test binary");
    let text = String::from_utf8_lossy(&output.stdout);
    let passed = text.contains("1 passed; 0 failed");
    let failed = text.contains("0 passed; 1 failed");
    assert!(passed != failed, "{test} did not run: {text}");
    passed
}

/// Asserts that each fault that is assigned to `suite`, the calling binary, makes its test fail.
///
/// # Panics
///
/// If such a test passes with its fault, or fails without it.
pub fn assert_detected_by(suite: Suite) {
    let assigned = |&fault: &Fault| {
        let (owner, test) = detector(fault);
        (owner == suite).then_some((test, Some(fault)))
    };
    let mut runs: Vec<_> = Fault::ALL.iter().filter_map(assigned).collect();
    let faults = runs.len();
    let controls: BTreeSet<_> = runs.iter().map(|(test, _)| test.clone()).collect();
    runs.extend(controls.into_iter().map(|test| (test, None)));

    let runs = Mutex::new(runs.into_iter());
    let next_run = || runs.lock().expect("poisoned").next();
    let wrong_results = || -> Vec<_> {
        std::iter::from_fn(next_run)
            .filter_map(|(test, fault)| match (passes(&test, fault), fault) {
                (true, Some(fault)) => Some(format!("{test} does not detect {fault:?}")),
                (false, None) => Some(format!("{test} fails without a fault")),
                (true, None) | (false, Some(_)) => None,
            })
            .collect()
    };
    let wrong: Vec<_> = std::thread::scope(|scope| {
        let workers = [(); MAX_PROCESSES].map(|()| scope.spawn(wrong_results));
        let results = workers.map(|worker| worker.join().expect("a test did not run"));
        results.concat()
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    // Write directly: the test harness captures `eprintln!`.
    writeln!(std::io::stderr(), "planted faults detected: {faults}").expect("cannot write");
}
