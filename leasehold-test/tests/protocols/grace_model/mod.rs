//! Model checking of the failover grace for one lock.
//!
//! Two clients use two servers, which are the master in turn: A, B, and A again. The model allows
//! more than Redis does. With witnesses, both servers always accept writes. Either can lose its data
//! at any step, and then has the key of any client or none.
//!
//! A lock script runs in one step. In a later one, the client reads the era's age on the same
//! connection and judges the reply. A further delay only shortens the lease or ages the witnesses'
//! reports, so it needs no step. Neither does the wait for a later report: a witness that has not
//! left an epoch counts for it at once.
//!
//! The clocks are exact, the slack is one tick, and each client has one request at a time.

mod protocol;
mod state;
mod step;

use stateright::{Checker, HasDiscoveries, Model};

use crate::report;
use protocol::{Deployment, EXCLUSION, Flaw, Protocol};

/// A shorter lease would hide [`Flaw::WitnessesCheckedBeforeTheAge`].
const ALL_RULES: Protocol = Protocol {
    longest_lease: 3,
    deployment: Deployment::Sentinel,
    loses_data: true,
    flaw: None,
};

fn assert_exclusive(deployment: &str, protocol: Protocol) {
    let checker = protocol.checker().spawn_bfs().join();
    checker.assert_properties();
    let states = checker.unique_state_count();
    report(&format!(
        "the failover grace {deployment} in {states} states: {EXCLUSION}"
    ));
}

/// Returns a model that is just large enough for `flaw` to matter, which shortens the search.
fn smallest_with(flaw: Flaw) -> Protocol {
    let loses_data = matches!(
        flaw,
        Flaw::EraWithoutServerId | Flaw::EraByRunId | Flaw::EraCheckedOncePerConnection
    );
    Protocol {
        longest_lease: 2 + u8::from(flaw == Flaw::WitnessesCheckedBeforeTheAge),
        deployment: match flaw {
            Flaw::OldMasterKeepsRunning => Deployment::Direct,
            Flaw::NameWithoutRunId | Flaw::ReplacedBeforeRunIdsAreKnown => {
                Deployment::ReplacedProcess
            }
            Flaw::KnownIdCountsAtOnce | Flaw::KnownIdGrants => Deployment::Cluster,
            _ => Deployment::Sentinel,
        },
        loses_data,
        flaw: Some(flaw),
    }
}

#[test]
fn the_grace_is_exclusive_with_witnesses() {
    assert_exclusive("with witnesses", ALL_RULES);
}

#[test]
fn the_grace_is_exclusive_without_witnesses_if_the_old_master_stops() {
    let protocol = Protocol {
        deployment: Deployment::Direct,
        ..ALL_RULES
    };
    assert_exclusive("without witnesses", protocol);
}

#[test]
fn the_grace_is_exclusive_if_a_name_passes_to_a_new_process() {
    let protocol = Protocol {
        longest_lease: 2,
        deployment: Deployment::ReplacedProcess,
        ..ALL_RULES
    };
    assert_exclusive("with two processes under one name", protocol);
}

#[test]
fn the_grace_is_exclusive_in_a_cluster_whose_markers_move() {
    let protocol = Protocol {
        longest_lease: 2,
        deployment: Deployment::Cluster,
        ..ALL_RULES
    };
    assert_exclusive("in a cluster", protocol);
}

#[test]
fn omitting_any_rule_of_the_grace_allows_two_holders() {
    let find_overlap = |protocol: Protocol| {
        let checker = protocol.checker().finish_when(HasDiscoveries::AnyFailures);
        checker.spawn_bfs().join().discovery(EXCLUSION)
    };
    let mut controls = vec![];
    for flaw in [
        Flaw::NoGrace,
        Flaw::GraceWithoutSlack,
        Flaw::RenewalsCountAtOnce,
        Flaw::LeaseAboveTheLimit,
        Flaw::EraWithoutServerId,
        Flaw::EraByRunId,
        Flaw::EraWithoutEpoch,
        Flaw::OneWitnessStarts,
        Flaw::OneWitnessConfirms,
        Flaw::EraCheckedOncePerConnection,
        Flaw::WitnessesCheckedBeforeSending,
        Flaw::WitnessesCheckedBeforeTheAge,
        Flaw::AdoptIsARenewal,
        Flaw::ReadUnderExpiredWriteIsARenewal,
        Flaw::OldMasterKeepsRunning,
        Flaw::NameWithoutRunId,
        Flaw::ReplacedBeforeRunIdsAreKnown,
        Flaw::KnownIdCountsAtOnce,
        Flaw::KnownIdGrants,
    ] {
        let flawed = smallest_with(flaw);
        let trace = find_overlap(flawed).unwrap_or_else(|| panic!("{flaw:?} is exclusive"));
        eprintln!("{flaw:?}: {:?}", trace.into_actions());
        let control = Protocol {
            flaw: None,
            ..flawed
        };
        if !controls.contains(&control) {
            assert!(find_overlap(control).is_none(), "{control:?}");
            controls.push(control);
        }
    }
}
