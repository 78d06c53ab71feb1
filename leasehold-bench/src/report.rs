//! Markdown output: result tables and targets.

use std::fmt::Write;
use std::path::Path;

use crate::figures::{Spread, figure};
use crate::run::{Failure, Run};

/// A bound that the median over all rounds should meet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    AtMost(f64),
    AtLeast(f64),
}

impl Target {
    fn words(self) -> String {
        match self {
            Self::AtMost(most) => format!("≤ {}", figure(most)),
            Self::AtLeast(least) => format!("≥ {}", figure(least)),
        }
    }

    fn met(self, measured: f64) -> &'static str {
        let met = match self {
            Self::AtMost(most) => measured <= most,
            Self::AtLeast(least) => measured >= least,
        };
        if met { "yes" } else { "no" }
    }
}

/// The results of a run. Targets are printed to the terminal but not written to the page.
#[derive(Debug)]
pub(crate) struct Report {
    tables: String,
    last_tables: String,
    environment: String,
    targets: String,
}

impl Report {
    /// Creates a report that records the hardware, server version and load average.
    pub(crate) async fn begin(run: &Run) -> Result<Self, Failure> {
        let info = run.server.info("server").await?;
        let version = |name: &str| {
            let mut lines = info.lines();
            lines.find_map(|line| line.strip_prefix(name).map(str::to_owned))
        };
        let server = match version("valkey_version:") {
            Some(version) => format!("Valkey {version}"),
            None => format!("Redis {}", version("redis_version:").unwrap_or_default()),
        };
        let cores = std::thread::available_parallelism()?;
        let (rounds, turn) = (run.rounds, run.turn.as_secs_f64());
        let environment = format!(
            "Measured on {cores} vCPUs ({}) with {server}, `--rounds {rounds} --seconds {turn}`.\n\
             Load average at the start: {}.\n",
            processor(),
            load(),
        );
        Ok(Self {
            tables: String::new(),
            last_tables: String::new(),
            environment,
            targets: String::new(),
        })
    }

    /// Starts a table. `label` heads the first column and `columns` head the numeric ones.
    pub(crate) fn table(&mut self, title: &str, caption: &str, label: &str, columns: &[&str]) {
        eprintln!("finished: {title}");
        let (header, rule) = (columns.join(" | "), "---:|".repeat(columns.len()));
        let _ = writeln!(self.tables, "\n### {title}\n\n{caption}\n");
        let _ = writeln!(self.tables, "| {label} | {header} |\n|---|{rule}");
    }

    /// Adds a row to the current table.
    pub(crate) fn row(&mut self, label: &str, cells: &[String]) {
        let _ = writeln!(self.tables, "| {label} | {} |", cells.join(" | "));
    }

    /// Adds a paragraph after the current table.
    pub(crate) fn note(&mut self, text: &str) {
        let _ = writeln!(self.tables, "\n{text}");
    }

    /// Shows the tables added so far after any that are added later.
    pub(crate) fn move_tables_to_end(&mut self) {
        self.last_tables += &std::mem::take(&mut self.tables);
    }

    /// Compares the median of `rounds` with a target.
    pub(crate) fn target(&mut self, metric: &str, target: Target, rounds: &[f64]) {
        if let Some(spread) = Spread::of(rounds) {
            let (bound, met) = (target.words(), target.met(spread.median));
            let _ = writeln!(self.targets, "| {metric} | {bound} | {spread} | {met} |");
        }
    }

    /// Prints the results and the targets.
    #[expect(clippy::print_stdout, reason = "the report is the program's output")]
    pub(crate) fn print(&self) {
        println!("{}\n### Targets\n", self.results());
        println!("| Metric | Target | Median (min–max) | Met |\n|---|---:|---:|---|");
        print!("{}", self.targets);
    }

    /// Replaces a section of a Markdown file with the results.
    pub(crate) fn put_into(&self, page: &Path, section: &str) -> Result<(), Failure> {
        let text = std::fs::read_to_string(page)
            .map_err(|error| format!("cannot read {page:?}: {error}"))?;
        let replaced = replace(&text, section, &self.results())
            .ok_or_else(|| format!("{page:?} has no \"## {section}\" heading"))?;
        Ok(std::fs::write(page, replaced)?)
    }

    fn results(&self) -> String {
        let tables = format!("{}{}", self.tables, self.last_tables);
        format!("{}\n{}", tables.trim_start(), self.environment)
    }
}

/// Replaces the body of a level-2 section. Returns `None` if the heading is missing.
fn replace(page: &str, section: &str, text: &str) -> Option<String> {
    let heading = format!("\n## {section}\n");
    let (before, rest) = page.split_once(&heading)?;
    let after = rest.find("\n## ").map_or("", |at| &rest[at..]);
    Some(format!("{before}{heading}\n{text}{after}"))
}

fn processor() -> String {
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let mut lines = info.lines();
    let model = lines.find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    model.map_or("unknown CPU", |(_, model)| model).to_owned()
}

fn load() -> String {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    load.split_whitespace()
        .next()
        .unwrap_or("unknown")
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::replace;

    #[test]
    fn a_section_is_replaced_and_no_other() {
        let page = "# Page\n\n## One\n\nold\n\n## Two\n\nolder\n";
        let one = replace(page, "One", "new\n").unwrap();
        assert_eq!(one, "# Page\n\n## One\n\nnew\n\n## Two\n\nolder\n");
        let two = replace(page, "Two", "new\n").unwrap();
        assert_eq!(two, "# Page\n\n## One\n\nold\n\n## Two\n\nnew\n");
        assert_eq!(replace(page, "Three", "new\n"), None);
    }
}
