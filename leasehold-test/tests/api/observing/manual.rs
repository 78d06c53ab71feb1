//! Parses the tables of the manual's `observing` page.

use std::collections::{BTreeMap, BTreeSet};

const PAGE: &str = include_str!("../../../../leasehold/src/manual/observing.md");

/// Returns the rows of a section's table, split into cells.
fn rows(section: &str) -> Vec<Vec<&'static str>> {
    let (_, rest) = PAGE.split_once(section).expect("the page has the section");
    let section = rest.split("\n## ").next().unwrap_or_default();
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    let cells = |row: &'static str| row.split('|').skip(1).map(str::trim).collect();
    rows.map(cells).collect()
}

fn code_spans(cell: &str) -> BTreeSet<String> {
    cell.split('`')
        .skip(1)
        .step_by(2)
        .map(str::to_owned)
        .collect()
}

/// Returns the level and fields of each span or event in `section`.
pub(crate) fn traces(section: &str) -> BTreeMap<String, (String, BTreeSet<String>)> {
    let row = |cells: Vec<&str>| {
        let name = code_spans(cells[0]).pop_first().expect("a name");
        (name, (cells[1].to_owned(), code_spans(cells[2])))
    };
    rows(section).into_iter().map(row).collect()
}

/// Returns the type, unit and labels of each metric.
pub(crate) fn metrics() -> BTreeMap<String, (String, String, BTreeSet<String>)> {
    let row = |cells: Vec<&str>| {
        let name = code_spans(cells[0]).pop_first().expect("a name");
        (
            name,
            (
                cells[1].to_owned(),
                cells[2].to_owned(),
                code_spans(cells[3]),
            ),
        )
    };
    let is_metric = |cells: &Vec<&str>| cells[0].starts_with("`leasehold_");
    rows("## Metrics")
        .into_iter()
        .filter(is_metric)
        .map(row)
        .collect()
}
