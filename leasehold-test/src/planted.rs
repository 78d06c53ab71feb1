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
}

/// Returns the suite and the module that contain the test for `fault`.
fn module(fault: Fault) -> (Suite, &'static str) {
    match fault {
        Fault::ReleaseWithoutOwner
        | Fault::PlainWithoutOwner
        | Fault::ScriptWithoutOwner
        | Fault::OneFieldForAll => (Suite::Api, "conformance::mutex"),
        Fault::NoTurnstile => (Suite::Interleavings, "subscriptions"),
        _ => (Suite::Failure, "planted"),
    }
}

/// Returns the test that must fail when `fault` is active, relative to its [`module`].
fn test_name(fault: Fault) -> &'static str {
    match fault {
        Fault::DeadlineFromReply => "server::the_deadline_is_measured_from_the_request",
        Fault::NoRecheck => "server::a_grant_that_expired_in_flight_is_not_returned",
        Fault::SilenceIsHeld => "server::an_acquire_without_a_reply_fails",
        Fault::SilenceRenews => "server::a_renewal_without_a_reply_does_not_extend_the_lease",
        Fault::LossIsNotLatched => "memory::a_late_renewal_reply_does_not_revive_a_lost_hold",
        Fault::FailedRenewalIsTheLast => "server::a_hold_survives_a_renewal_timeout",
        Fault::RenewalOutlivesRelease => "memory::a_released_hold_is_removed_from_the_watchdog",
        Fault::RenewalWithoutOwner => "memory::a_renewal_detects_a_different_holder",
        Fault::RenewalMakesTheLock => "memory::a_renewal_does_not_recreate_a_deleted_lock",
        Fault::NoDistrust => "server::a_reconnect_detects_a_lost_hold_immediately",
        Fault::NoTtl | Fault::NoLookAtTheEnd => {
            "memory::a_waiter_acquires_an_abandoned_lock_when_it_expires"
        }
        Fault::LeaseIsCutShort => "memory::extend_does_not_shorten_a_lease",
        Fault::CopyCountsAgain => "memory::a_duplicate_acquire_is_idempotent",
        Fault::PlainWithoutOwner => {
            "plain::memory::a_late_release_returns_lost_and_does_not_affect_the_next_holder"
        }
        Fault::FirstLeaverFrees => "memory::a_reentrant_lock_is_held_until_its_last_release",
        Fault::AdoptedUnseen => "memory::a_released_hold_cannot_be_adopted",
        Fault::OneFreeIsAll => "memory::a_multi_lock_is_acquired_only_if_all_members_are_free",
        Fault::RestStays => "memory::losing_one_member_releases_the_others",
        Fault::ReleaseWithoutOwner | Fault::OneFieldForAll => {
            "memory::a_late_release_returns_lost_and_does_not_affect_the_next_holder"
        }
        Fault::DroppedClaimStays => "server::a_dropped_acquire_leaves_no_lock",
        Fault::PublishBeforeDelete => "memory::a_woken_waiter_finds_the_lock_free",
        Fault::NoSecondLook => "memory::a_release_before_the_subscription_is_not_missed",
        Fault::TurnLeavesToo => "memory::a_canceled_waiter_does_not_block_the_next",
        Fault::NoTurnstile => "a_subscribe_that_races_with_the_last_unsubscribe_gets_notifications",
        Fault::TokenIsNotKept => "memory::a_duplicate_acquire_returns_the_same_token",
        Fault::TokensBeginAnew => "memory::tokens_increase_after_the_store_loses_its_data",
        Fault::ReplicasAreNotAwaited => "server::an_unreplicated_acquire_fails",
        Fault::NoscriptIsBusy => "server::noscript_is_not_treated_as_busy",
        Fault::ScriptWithoutOwner => {
            "redis::a_late_release_returns_lost_and_does_not_affect_the_next_holder"
        }
        Fault::ScriptWithoutTtl => "server::a_lock_has_a_ttl",
        Fault::ScriptForgetsRequests => "server::a_retried_semaphore_release_is_applied_once",
        Fault::ScriptCountsDownAgain => "server::a_retried_count_down_is_applied_once",
        Fault::ScriptKeepsDeadPermits => "server::an_expired_permit_is_reclaimed",
        Fault::PermitCountsTwice => "memory::a_duplicate_permit_acquire_is_idempotent",
        Fault::StruckPermitComesBack => "memory::releasing_an_expired_permit_does_not_add_a_permit",
        Fault::ReaderFreesAll => "memory::releasing_a_read_lock_keeps_the_owners_write_lock",
        Fault::ReaderCutsOthers => "memory::a_read_renewal_does_not_shorten_other_leases",
        Fault::SilentDowngrade => "memory::a_downgrade_wakes_waiting_readers",
        Fault::ClockSleeps => "local::a_lease_expires_while_the_machine_is_suspended",
        Fault::LastIsWoken => "memory::a_fair_release_wakes_the_first_waiter",
        Fault::HalfIsEnough => "redlock::half_of_the_stores_is_not_a_quorum",
        Fault::ErrorIsVote => "redlock::an_error_does_not_count_as_a_grant",
        Fault::ForgetfulVote => "redlock::a_recently_started_server_is_excluded_from_the_quorum",
        Fault::TokenIsNotSpread => "redlock::tokens_increase_across_different_majorities",
        Fault::DeadWaiterStays => "memory::a_dead_waiter_expires_from_the_fair_queue",
    }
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
        let (owner, module) = module(fault);
        (owner == suite).then(|| (format!("{module}::{}", test_name(fault)), Some(fault)))
    };
    let mut runs: Vec<_> = Fault::ALL.iter().filter_map(assigned).collect();
    let faults = runs.len();
    assert!(faults > 0, "no fault is assigned to {suite:?}");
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
