//! Tests that exist to detect a planted fault. `leasehold_test::planted` maps the faults to them.

mod local;
mod memory;
mod redlock;
mod server;

use leasehold_test::planted::{Suite, assert_detected_by};

#[test]
fn planted_faults_are_detected() {
    assert_detected_by(Suite::Failure);
}
