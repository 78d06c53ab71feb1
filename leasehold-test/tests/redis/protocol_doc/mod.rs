//! Keeps `docs/protocol.md` true: its scripts are run beside this library, and its examples are
//! compared with a server.
//!
//! A stranger's client has nothing but the page. Each section with blocks has a test, which fails
//! if it has left one of them out.

mod counts;
mod example;
mod fair;
mod mutex;
mod page;
mod permits;
mod plain;
mod read_write;
mod scene;

use page::Section;

/// A test for each section of the page that has blocks, and the list of these sections.
macro_rules! sections {
    ($($test:ident: $heading:literal, $run:path;)+) => {
        const TESTED: &[&str] = &[$($heading),+];

        $(#[tokio::test]
        async fn $test() {
            let section = Section::find($heading);
            $run(&section).await;
            assert_eq!(section.left_out(), [""; 0], "no test runs these blocks");
        })+
    };
}

sections! {
    a_mutex_by_the_page_is_one_of_ours: "Mutex", mutex::run;
    a_plain_lock_by_the_page_is_one_of_ours: "Plain format", plain::run;
    a_fair_lock_by_the_page_is_one_of_ours: "Fair lock", fair::run;
    a_read_write_lock_by_the_page_is_one_of_ours: "Read-write lock", read_write::run;
    a_semaphore_by_the_page_is_one_of_ours: "Semaphore", counts::run_semaphore;
    permits_by_the_page_are_ours: "Permit semaphore", permits::run;
    a_latch_by_the_page_is_one_of_ours: "Countdown latch", counts::run_latch;
}

#[test]
fn no_section_with_blocks_is_forgotten() {
    assert_eq!(page::sections_with_blocks(), TESTED);
}
