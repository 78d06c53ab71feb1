//! Faults planted in the library, each of which must make a named fact fail.
//!
//! A fault is planted for a whole process, so each fact is run again in a process of its own: this
//! very test binary, with the fault's name in the environment.

#[path = "../../model/interleavings/hub.rs"]
mod hub;
mod local;
mod memory;
mod redlock;
mod server;

use std::collections::BTreeSet;
use std::io::Write;
use std::process::Command;
use std::sync::Mutex;

use leasehold::planted::Fault;

/// What the processes that are run here find in their environment.
const FAULT: &str = "LEASEHOLD_FAULT";
/// How many processes run at a time. Most of them wait.
const AT_ONCE: usize = 8;

/// The fact that must not hold any more when the fault is planted.
fn fact(fault: Fault) -> &'static str {
    match fault {
        Fault::DeadlineFromReply => "server::the_deadline_counts_from_before_the_request",
        Fault::NoRecheck => "server::a_hold_whose_lease_ran_out_on_the_way_is_not_returned",
        Fault::SilenceIsHeld => "server::a_silent_server_gives_no_lock",
        Fault::SilenceRenews => "server::a_silent_server_renews_nothing",
        Fault::LossIsNotLatched => "memory::a_late_answer_revives_no_hold",
        Fault::FailedRenewalIsTheLast => "server::a_hold_outlives_a_renewal_without_an_answer",
        Fault::RenewalOutlivesRelease => "memory::a_released_hold_is_watched_no_more",
        Fault::RenewalWithoutOwner => "memory::a_renewal_is_not_content_with_another_holder",
        Fault::RenewalMakesTheLock => "memory::a_renewal_does_not_bring_a_removed_lock_back",
        Fault::NoDistrust => "server::a_loss_behind_a_cut_connection_is_told_at_once",
        Fault::NoTtl | Fault::NoLookAtTheEnd => "memory::a_lock_that_was_left_goes_to_who_waits",
        Fault::LeaseIsCutShort => "memory::a_lease_is_not_shortened",
        Fault::CopyCountsAgain => "memory::an_acquire_that_is_sent_twice_counts_once",
        Fault::PlainWithoutOwner => "memory::a_late_plain_release_frees_nobody_elses_lock",
        Fault::FirstLeaverFrees => "memory::an_owner_holds_until_its_last_entry_leaves",
        Fault::AdoptedUnseen => "memory::what_nobody_holds_is_not_adopted",
        Fault::OneFreeIsAll => "memory::several_locks_are_taken_when_all_are_free",
        Fault::RestStays => "memory::a_loss_of_one_frees_the_others",
        Fault::ReleaseWithoutOwner | Fault::OneFieldForAll => {
            "memory::a_late_release_frees_nobody_elses_lock"
        }
        Fault::DroppedClaimStays => "server::a_dropped_acquire_leaves_no_lock",
        Fault::PublishBeforeDelete => "memory::a_woken_waiter_finds_the_lock_free",
        Fault::NoSecondLook => "memory::a_release_before_the_subscription_is_found",
        Fault::TurnLeavesToo => "memory::a_waiter_that_gives_up_is_in_nobodys_way",
        Fault::NoTurnstile => "hub::a_listener_that_comes_while_the_last_one_goes_hears_all",
        Fault::TokenIsNotKept => "memory::a_hold_keeps_its_token",
        Fault::TokensBeginAnew => "memory::tokens_rise_although_the_store_forgets",
        Fault::ReplicasAreNotAwaited => "server::a_lock_that_no_replica_has_is_none",
        Fault::NoscriptIsBusy => "server::a_server_that_forgot_its_scripts_is_not_busy",
        Fault::ScriptWithoutOwner => "server::a_late_release_is_harmless_to_the_next_holder",
        Fault::ScriptWithoutTtl => "server::a_lock_has_a_ttl",
        Fault::ScriptForgetsRequests => "server::a_permit_is_given_back_once",
        Fault::ScriptCountsDownAgain => "server::a_latch_is_counted_down_once",
        Fault::ScriptKeepsDeadPermits => "server::the_permit_of_a_dead_holder_comes_back",
        Fault::PermitCountsTwice => "memory::permits_that_are_taken_twice_count_once",
        Fault::StruckPermitComesBack => "memory::a_permit_comes_back_once",
        Fault::ReaderFreesAll => "memory::a_reader_that_goes_leaves_the_writer",
        Fault::ReaderCutsOthers => "memory::a_reader_that_renews_cuts_no_other_lease",
        Fault::SilentDowngrade => "memory::a_downgrade_lets_waiting_readers_in",
        Fault::ClockSleeps => "local::a_lease_runs_out_while_the_machine_sleeps",
        Fault::LastIsWoken => "memory::a_fair_lock_goes_to_who_has_waited_longest",
        Fault::HalfIsEnough => "redlock::half_of_the_stores_are_not_enough",
        Fault::ErrorIsVote => "redlock::a_store_that_fails_has_not_agreed",
        Fault::ForgetfulVote => "redlock::a_server_that_has_just_begun_does_not_count",
        Fault::TokenIsNotSpread => "redlock::a_token_is_above_those_of_other_majorities",
        Fault::DeadWaiterStays => "memory::a_dead_waiter_keeps_nobody_back_for_long",
    }
}

/// Whether a fact holds in a process of its own, with a fault or without.
fn holds(fact: &str, fault: Option<Fault>) -> bool {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", &format!("planted::{fact}")])
        .env_remove(FAULT);
    if let Some(fault) = fault {
        command.env(FAULT, format!("{fault:?}"));
    }
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let (held, broken) = (
        text.contains("1 passed; 0 failed"),
        text.contains("0 passed; 1 failed"),
    );
    assert!(held != broken, "{fact} did not run: {text}");
    held
}

#[test]
fn every_planted_fault_is_found() {
    let mut faults = Fault::ALL.to_vec();
    let mut told = String::new();
    if local::slept().is_none() {
        faults.retain(|fault| *fault != Fault::ClockSleeps);
        told.push_str("; none that needs a time namespace, which the kernel refuses");
    }
    let controls: BTreeSet<_> = faults.iter().map(|&fault| fact(fault)).collect();
    let controls = controls.into_iter().map(|fact| (fact, None));
    let planted = faults.iter().map(|&fault| (fact(fault), Some(fault)));
    let runs = Mutex::new(planted.chain(controls));
    let (unsound, missed) = (Mutex::new(vec![]), Mutex::new(vec![]));
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                loop {
                    let Some((fact, fault)) = runs.lock().unwrap().next() else {
                        return;
                    };
                    match (holds(fact, fault), fault) {
                        (true, Some(fault)) => missed.lock().unwrap().push(fault),
                        (false, None) => unsound.lock().unwrap().push(fact),
                        (true, None) | (false, Some(_)) => {}
                    }
                }
            });
        }
    });
    let (unsound, missed) = (unsound.into_inner().unwrap(), missed.into_inner().unwrap());
    let (all, found) = (faults.len(), faults.len() - missed.len());
    // Not by a macro: the test runner would keep it to itself.
    let mut out = std::io::stderr();
    writeln!(out, "planted faults found: {found} of {all}{told}").unwrap();
    assert_eq!(unsound, Vec::<&str>::new(), "false without any fault");
    assert_eq!(missed, vec![], "not found");
}
