//! Verifies `docs/protocol.md`: runs its scripts against this library, and compares its examples
//! with a server.
//!
//! The foreign client uses only the document. Each section with code blocks has a test, which fails
//! if it leaves a block unused.

mod document;
mod example;
mod fair;
mod fixture;
mod mutex;
mod permits;
mod plain;
mod read_write;
mod semaphore_latch;

use document::Section;

/// Generates a test for each section with code blocks, and the list of those sections.
macro_rules! sections {
    ($($test:ident: $heading:literal, $run:path;)+) => {
        const TESTED: &[&str] = &[$($heading),+];

        $(#[tokio::test]
        async fn $test() {
            let section = Section::find($heading);
            $run(&section).await;
            assert_eq!(section.unused_blocks(), [""; 0], "no test runs these blocks");
        })+
    };
}

sections! {
    the_documented_mutex_interoperates: "Mutex", mutex::run;
    the_documented_plain_lock_interoperates: "Plain format", plain::run;
    the_documented_fair_lock_interoperates: "Fair lock", fair::run;
    the_documented_read_write_lock_interoperates: "Read-write lock", read_write::run;
    the_documented_semaphore_interoperates: "Semaphore", semaphore_latch::run_semaphore;
    the_documented_permit_semaphore_interoperates: "Permit semaphore", permits::run;
    the_documented_latch_interoperates: "Countdown latch", semaphore_latch::run_latch;
}

#[test]
fn every_section_with_code_blocks_has_a_test() {
    assert_eq!(document::sections_with_blocks(), TESTED);
}
