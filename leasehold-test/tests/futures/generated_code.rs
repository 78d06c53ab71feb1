//! A user's crate does not compile the library's code again.
//!
//! The size of a program is the number of lines of its LLVM IR, as a release build generates it before
//! optimizing. Each may grow to twice its recorded size. `./check release` runs these tests.

use std::collections::BTreeSet;

use crate::methods::{self, Method};
use crate::rustc;

/// The recorded size, in thousands of lines, of a program that calls every async method of a type.
const ASYNC: &[(&str, usize)] = &[
    ("ActiveRun", 4),
    ("Client", 24),
    ("ClientBuilder", 8),
    ("Counter", 18),
    ("Election", 22),
    ("FloatCounter", 17),
    ("Job", 34),
    ("Latch", 11),
    ("LeaderGuard", 12),
    ("LeaderObserver", 2),
    ("Leadership", 2),
    ("Lease", 7),
    ("MultiGuard", 12),
    ("MultiLock", 21),
    ("Mutex", 31),
    ("MutexGuard", 12),
    ("PermitSemaphore", 37),
    ("ReadGuard", 3),
    ("RedLock", 23),
    ("RedLockGuard", 11),
    ("RwLock", 42),
    ("Scan", 7),
    ("Semaphore", 17),
    ("ValueGuard<String>", 16),
    ("ValueMutex", 26),
    ("WriteGuard", 3),
];

/// The same for a blocking program. The compiler generates only its generic calls.
const BLOCKING: &[(&str, usize)] = &[
    ("client.mutex(any()).with(|_| ())?", 12),
    ("client.mutex(any()).lock()?.run(|_| ())", 12),
    ("client.fair_mutex(any()).try_with(|_| ())?", 12),
    ("client.rw_lock(any()).with_write(|_| ())?", 7),
    ("client.multi_lock([any::<&str>()]).with(|_| ())?", 10),
    ("RedLock::new([&client], any()).with(|_| ())?", 10),
    ("client.permit_semaphore(any()).with(|_| ())?", 7),
    ("client.counting_semaphore(any()).acquire()?", 2),
    ("client.latch(any()).wait()?", 2),
    ("client.counter(any()).store_if(.., 1)?", 7),
    ("client.value_mutex(any()).lock()?.commit(any())?", 9),
    (
        "client.value_mutex(any()).get_or_compute(|_| Ok::<_, ()>(any()))?",
        22,
    ),
    ("client.election(any()).run_until(any(), any(), |_| ())?", 6),
    ("client.job(any(), any()).run_until(any(), |_, _| ())?", 9),
];

const PRELUDE: &str = "
    #[inline(never)]
    fn any<T>() -> T { unimplemented!() }
    macro_rules! work { ($output:ty) => { any::<$output>() } }
";

fn assert_none_has_doubled(programs: &[(&str, usize)], source: impl Fn(&str) -> String) {
    let mut failures = vec![];
    for &(program, recorded) in programs {
        let size = rustc::lines_of_ir(&source(program)).div_ceil(1000);
        if size > 2 * recorded {
            failures.push(format!("{program}: {size} thousand lines, not {recorded}"));
        }
    }
    assert!(
        failures.is_empty(),
        "see \"Erased futures\" in docs/design/interface.md: {failures:#?}"
    );
}

#[test]
fn no_async_program_has_doubled() {
    let methods = methods::all();
    let types: BTreeSet<_> = methods.iter().map(|it| it.receiver.as_str()).collect();
    assert_eq!(types, ASYNC.iter().map(|(name, _)| *name).collect());
    assert_none_has_doubled(ASYNC, |name| {
        let mut source = format!("use leasehold::{{guard::*, *}}; {PRELUDE}");
        let of_type = methods.iter().filter(|method| method.receiver == name);
        for (index, Method { receiver, call }) in of_type.enumerate() {
            source += &format!(
                "#[inline(never)]
                pub fn call{index}(mut it: {receiver}) -> Box<dyn Future<Output = ()>> {{
                    Box::new(async move {{ {call}.await; }})
                }}"
            );
        }
        source
    });
}

#[test]
fn no_blocking_program_has_doubled() {
    assert_none_has_doubled(BLOCKING, |calls| {
        format!(
            "use leasehold::blocking::*; {PRELUDE}
            #[inline(never)]
            pub fn program() -> leasehold::Result<()> {{
                let client = Client::connect(any())?;
                {calls};
                client.close();
                Ok(())
            }}"
        )
    });
}
