//! The table of passed cases that `./check interop` prints.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold_test::Library;

/// The passed cases and their optional timings, by library pair, topology and lock kind.
type Rows = BTreeMap<String, BTreeMap<String, Option<Duration>>>;

static TABLE: Mutex<Rows> = Mutex::new(BTreeMap::new());

/// Records a passed case, in which `holder` acquired first.
pub(crate) fn passed(
    topology: &str,
    [holder, other]: [Library; 2],
    kind: &str,
    check: &str,
    time: Option<Duration>,
) {
    let pair = format!("{}, then {}", holder.name(), other.name());
    let row = format!("{pair:<28}{topology:<10}{kind:<11}");
    let mut table = TABLE.lock().unwrap_or_else(PoisonError::into_inner);
    let checks = table.entry(row).or_default();
    checks.insert(check.replace('_', " "), time);
    let text: String = table.iter().map(row_text).collect();
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("interop/table.txt");
    std::fs::create_dir_all(file.with_file_name("")).expect("failed to create the directory");
    std::fs::write(file, text).expect("failed to write the table");
}

fn row_text((row, checks): (&String, &BTreeMap<String, Option<Duration>>)) -> String {
    let check = |(name, time): (&String, &Option<Duration>)| match time {
        Some(time) => format!("{name} ({:.1} ms)", time.as_secs_f64() * 1e3),
        None => name.clone(),
    };
    let checks: Vec<_> = checks.iter().map(check).collect();
    format!("{row}{:>3}  {}\n", checks.len(), checks.join(", "))
}
