//! Starts programs under Valgrind's tools, and reads their output.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::run::BoxError;

/// Fails unless Valgrind is installed.
pub(crate) fn require() -> Result<(), BoxError> {
    match Command::new("valgrind").arg("--version").output() {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("cannot start valgrind: {error}; install it on PATH").into()),
    }
}

/// Returns a command for one of Valgrind's tools, which writes its results to `output`.
pub(super) fn tool(name: &str, output: &Path) -> Command {
    let mut command = Command::new("valgrind");
    command
        .arg(format!("--tool={name}"))
        .arg(format!("--{name}-out-file={}", output.display()))
        // A killed process would leave the debugger's pipes behind.
        .args(["--quiet", "--vgdb=no"]);
    command
}

/// What all threads of a process have executed in user space.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Events {
    pub(super) instructions: f64,
    pub(super) atomics: f64,
}

/// A Callgrind profile of the span between two calls of a marker function.
pub(super) struct Profile {
    pub(super) output: PathBuf,
    pub(super) marker: &'static str,
}

impl Profile {
    /// Returns a command that records this profile of `program`.
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = tool("callgrind", &self.output);
        command
            .arg("--collect-bus=yes")
            .arg(format!("--dump-before={}", self.marker))
            .arg(program);
        command
    }

    /// Reads the part that covers the span.
    fn read(&self) -> Result<String, BoxError> {
        // Each call of the marker ends a part.
        let part = |number| self.output.with_extension(number);
        if !part("2").exists() || part("3").exists() {
            let marker = self.marker;
            return Err(format!(
                "Callgrind did not see exactly two calls of {marker}; check that the symbol exists"
            )
            .into());
        }
        Ok(std::fs::read_to_string(part("2"))?)
    }

    /// Writes a copy for `callgrind_annotate`.
    pub(super) fn save(&self, path: &Path) -> Result<(), BoxError> {
        // A call that began before the span has a count of zero, for which `callgrind_annotate`
        // would attribute the callee's cost to the caller.
        let text = self.read()?.replace("\ncalls=0 ", "\ncalls=1 ");
        Ok(std::fs::write(path, text)?)
    }

    pub(super) fn events(&self) -> Result<Events, BoxError> {
        Ok(parse_totals(&self.read()?).ok_or("the Callgrind profile has no totals")?)
    }
}

fn parse_totals(profile: &str) -> Option<Events> {
    let mut lines = profile.lines();
    let totals = lines.find_map(|line| line.strip_prefix("totals:"))?;
    let mut totals = totals.split_whitespace();
    Some(Events {
        instructions: totals.next()?.parse().ok()?,
        // Callgrind omits trailing zeros.
        atomics: totals.next().unwrap_or("0").parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::parse_totals;

    #[test]
    fn totals_may_omit_the_atomic_operations() {
        let parse = |text| parse_totals(text).map(|events| (events.instructions, events.atomics));
        assert_eq!(parse("events: Ir Ge\ntotals: 90 4\n"), Some((90.0, 4.0)));
        assert_eq!(parse("events: Ir Ge\ntotals: 90\n"), Some((90.0, 0.0)));
        assert_eq!(parse("events: Ir Ge\n"), None);
    }
}
