//! Markdown output: result tables and targets.

use std::fmt::Write;
use std::path::Path;

use crate::figures::{MISSING, Spread, figure};
use crate::run::{BoxError, Run};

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

    fn is_met(self, measured: f64) -> bool {
        match self {
            Self::AtMost(most) => measured <= most,
            Self::AtLeast(least) => measured >= least,
        }
    }
}

/// The results of a run.
#[derive(Debug)]
pub(crate) struct Report {
    tables: String,
    last_tables: String,
    /// The tables that are printed, but not written to the page.
    terminal_tables: String,
    environment: String,
    targets: String,
    last_targets: String,
    /// The description and the SVG source of the chart.
    chart: Option<(&'static str, String)>,
}

impl Report {
    /// Creates a report that records the hardware and the server version. If the scenario
    /// `is_timed`, it also records the options and the load average.
    pub(crate) async fn begin(run: &Run, is_timed: bool) -> Result<Self, BoxError> {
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
        let (rounds, duration) = (run.rounds, run.duration.as_secs_f64());
        let processor = processor(&std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default());
        let mut environment = format!("Measured on {cores} vCPUs ({processor}) with {server}");
        if is_timed {
            write!(environment, ", `--rounds {rounds} --seconds {duration}`.")?;
            write!(environment, "\nLoad average at the start: {}", load())?;
        }
        environment.push_str(".\n");
        Ok(Self {
            tables: String::new(),
            last_tables: String::new(),
            terminal_tables: String::new(),
            environment,
            targets: String::new(),
            last_targets: String::new(),
            chart: None,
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

    /// Sets the chart that precedes the tables on the page.
    pub(crate) fn chart(&mut self, description: &'static str, svg: String) {
        self.chart = Some((description, svg));
    }

    /// Shows the tables and targets added so far after any that are added later.
    pub(crate) fn move_to_end(&mut self) {
        self.last_tables += &std::mem::take(&mut self.tables);
        self.last_targets += &std::mem::take(&mut self.targets);
    }

    /// Compares the median of `rounds` with a target. Without any rounds, the target is missed.
    pub(crate) fn target(&mut self, metric: &str, target: Target, rounds: &[f64]) {
        let spread = Spread::of(rounds);
        let measured = spread.map_or_else(|| MISSING.to_owned(), |spread| spread.to_string());
        let is_met = spread.is_some_and(|spread| target.is_met(spread.median));
        let (bound, result) = (target.words(), if is_met { "met" } else { "**missed**" });
        let met = rounds.iter().filter(|value| target.is_met(**value)).count();
        let _ = writeln!(
            self.targets,
            "| {metric} | {measured} | {bound} | {result} | {met} of {} |",
            rounds.len()
        );
    }

    /// Keeps the tables added so far off the page. The terminal shows them after the others.
    pub(crate) fn keep_off_page(&mut self) {
        self.terminal_tables += &std::mem::take(&mut self.tables);
    }

    /// Prints the targets and the measurements.
    #[expect(clippy::print_stdout, reason = "the report is the program's output")]
    pub(crate) fn print(&self) {
        print!("{}", self.for_terminal());
    }

    /// Replaces a section of a Markdown file with the measurements. Writes the chart next to it.
    pub(crate) fn write_section(&self, page: &Path, section: &str) -> Result<(), BoxError> {
        let mut body = self.for_page();
        if let Some((description, svg)) = &self.chart {
            let path = page.with_extension("svg");
            std::fs::write(&path, svg)?;
            let name = path.file_name().unwrap_or_default().display();
            body.insert_str(0, &format!("![{description}]({name})\n\n"));
        }
        let replaced = page_with_section(page, section, &body)?;
        Ok(std::fs::write(page, replaced)?)
    }

    fn for_page(&self) -> String {
        format!("{}\n{}", self.tables.trim_start(), self.environment)
    }

    fn for_terminal(&self) -> String {
        let mut text = format!("{}{}", self.targets, self.last_targets);
        if !text.is_empty() {
            let header = "| Metric | Median (min–max) | Target | Result | Rounds that met it |\n\
                          |---|---:|---:|---|---:|\n";
            text.insert_str(0, header);
        }
        text.extend([
            self.tables.as_str(),
            &self.last_tables,
            &self.terminal_tables,
        ]);
        format!("{}\n{}", text.trim_start(), self.environment)
    }
}

/// Returns the text of `page` with `body` as the content of `section`.
pub(crate) fn page_with_section(
    page: &Path,
    section: &str,
    body: &str,
) -> Result<String, BoxError> {
    let text =
        std::fs::read_to_string(page).map_err(|error| format!("cannot read {page:?}: {error}"))?;
    replace(&text, section, body)
        .ok_or_else(|| format!("{page:?} has no \"## {section}\" heading").into())
}

/// Replaces the body of a level-2 section. Returns `None` if the heading is missing.
fn replace(page: &str, section: &str, text: &str) -> Option<String> {
    let heading = format!("\n## {section}\n");
    let (before, rest) = page.split_once(&heading)?;
    let after = rest.find("\n## ").map_or("", |at| &rest[at..]);
    Some(format!("{before}{heading}\n{text}{after}"))
}

/// Describes the first processor in `/proc/cpuinfo`. A virtual machine often has a generic name.
fn processor(info: &str) -> String {
    let field = |name: &str| {
        let mut fields = info.lines().filter_map(|line| line.split_once(':'));
        fields.find_map(|(key, value)| (key.trim() == name).then_some(value.trim()))
    };
    let name = field("model name").unwrap_or("unknown CPU");
    match (field("cpu family"), field("model")) {
        (Some(family), Some(model)) => format!("{name}, family {family}, model {model}"),
        _ => name.to_owned(),
    }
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
    use super::{processor, replace};

    #[test]
    fn a_processor_has_its_family_and_model() {
        let info = "cpu family\t: 25\nmodel name\t: AMD EPYC\nmodel\t\t: 1\n";
        assert_eq!(processor(info), "AMD EPYC, family 25, model 1");
        assert_eq!(processor(""), "unknown CPU");
    }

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
