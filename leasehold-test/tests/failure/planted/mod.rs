//! Mutation tests: each fault planted in the library must make a specific test fail.
//!
//! A fault applies to a whole process, so this binary runs itself once per fault, with the fault's
//! name in the environment.

mod local;
mod memory;
mod redlock;
mod server;
#[path = "../../model/interleavings/subscriptions.rs"]
mod subscriptions;

use std::collections::BTreeSet;
use std::io::Write;
use std::process::Command;
use std::sync::Mutex;

use leasehold::planted::Fault;

/// The environment variable that selects a fault.
const FAULT_VARIABLE: &str = "LEASEHOLD_FAULT";
/// The number of concurrent child processes. They are mostly idle.
const MAX_PROCESSES: usize = 8;

/// Returns the test that must fail when `fault` is active.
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
            "memory::a_late_plain_release_does_not_free_the_next_holders_lock"
        }
        Fault::FirstLeaverFrees => "memory::a_reentrant_lock_is_held_until_its_last_release",
        Fault::AdoptedUnseen => "memory::a_released_hold_cannot_be_adopted",
        Fault::OneFreeIsAll => "memory::a_multi_lock_is_acquired_only_if_all_members_are_free",
        Fault::RestStays => "memory::losing_one_member_releases_the_others",
        Fault::ReleaseWithoutOwner | Fault::OneFieldForAll => {
            "memory::a_late_release_does_not_free_the_next_holders_lock"
        }
        Fault::DroppedClaimStays => "server::a_dropped_acquire_leaves_no_lock",
        Fault::PublishBeforeDelete => "memory::a_woken_waiter_finds_the_lock_free",
        Fault::NoSecondLook => "memory::a_release_before_the_subscription_is_not_missed",
        Fault::TurnLeavesToo => "memory::a_canceled_waiter_does_not_block_the_next",
        Fault::NoTurnstile => {
            "subscriptions::a_subscribe_that_races_with_the_last_unsubscribe_gets_notifications"
        }
        Fault::TokenIsNotKept => "memory::a_duplicate_acquire_returns_the_same_token",
        Fault::TokensBeginAnew => "memory::tokens_increase_after_the_store_loses_its_data",
        Fault::ReplicasAreNotAwaited => "server::an_unreplicated_acquire_fails",
        Fault::NoscriptIsBusy => "server::noscript_is_not_treated_as_busy",
        Fault::ScriptWithoutOwner => "server::a_late_release_is_harmless_to_the_next_holder",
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

/// Runs a test in a child process, and returns whether it passed.
fn passes(test_name: &str, fault: Option<Fault>) -> bool {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", &format!("planted::{test_name}")])
        .env_remove(FAULT_VARIABLE);
    if let Some(fault) = fault {
        command.env(FAULT_VARIABLE, format!("{fault:?}"));
    }
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let (passed, failed) = (
        text.contains("1 passed; 0 failed"),
        text.contains("0 passed; 1 failed"),
    );
    assert!(passed != failed, "{test_name} did not run: {text}");
    passed
}

#[test]
fn every_planted_fault_is_detected() {
    let mut faults = Fault::ALL.to_vec();
    let mut note = String::new();
    if local::suspend_wrapper().is_none() {
        faults.retain(|fault| *fault != Fault::ClockSleeps);
        note.push_str("; skipped ClockSleeps: the kernel denies time namespaces");
    }
    let controls: BTreeSet<_> = faults.iter().map(|&fault| test_name(fault)).collect();
    let controls = controls.into_iter().map(|test_name| (test_name, None));
    let planted = faults.iter().map(|&fault| (test_name(fault), Some(fault)));
    let runs = Mutex::new(planted.chain(controls));
    let (failing, missed) = (Mutex::new(vec![]), Mutex::new(vec![]));
    std::thread::scope(|scope| {
        for _ in 0..MAX_PROCESSES {
            scope.spawn(|| {
                loop {
                    let Some((test_name, fault)) = runs.lock().unwrap().next() else {
                        return;
                    };
                    match (passes(test_name, fault), fault) {
                        (true, Some(fault)) => missed.lock().unwrap().push(fault),
                        (false, None) => failing.lock().unwrap().push(test_name),
                        (true, None) | (false, Some(_)) => {}
                    }
                }
            });
        }
    });
    let (failing, missed) = (failing.into_inner().unwrap(), missed.into_inner().unwrap());
    let (all, found) = (faults.len(), faults.len() - missed.len());
    // Write directly: the test harness captures `eprintln!`.
    let mut out = std::io::stderr();
    writeln!(out, "planted faults detected: {found} of {all}{note}").unwrap();
    assert_eq!(
        failing,
        Vec::<&str>::new(),
        "tests that fail without a fault"
    );
    assert_eq!(missed, vec![], "undetected faults");
}
