//! Checks the command-line syntax against the released version. See `docs/compatibility.md`.

use std::collections::BTreeSet;

use clap::{Arg, CommandFactory};

use super::Cli;

const RELEASED: &str = include_str!("released_syntax.txt");

/// Describes the current syntax, one property per line.
fn syntax() -> BTreeSet<String> {
    let mut root = Cli::command();
    root.build();
    let mut lines = BTreeSet::new();
    for arg in root.get_arguments() {
        lines.extend(describe(arg).map(|line| format!("leasehold {line}")));
    }
    for command in root.get_subcommands() {
        for name in command.get_all_aliases().chain([command.get_name()]) {
            // One line for all of them, so that a newly required argument changes a released line.
            let required = command.get_arguments().filter(|arg| arg.is_required_set());
            let required: Vec<_> = required.map(name_of).collect();
            lines.insert(format!("{name} requires [{}]", required.join(", ")));
            for arg in command.get_arguments().filter(|arg| !arg.is_global_set()) {
                lines.extend(describe(arg).map(|line| format!("{name} {line}")));
            }
        }
    }
    lines
}

fn name_of(arg: &Arg) -> String {
    match (arg.get_long(), arg.get_short()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some(short)) => format!("-{short}"),
        (None, None) => format!("<{}>", arg.get_index().unwrap()),
    }
}

fn describe(arg: &Arg) -> impl Iterator<Item = String> {
    let mut properties = vec![format!("action {:?}", arg.get_action())];
    let shorts = arg.get_all_short_aliases().into_iter().flatten();
    properties.extend(
        shorts
            .chain(arg.get_short())
            .map(|short| format!("short -{short}")),
    );
    properties.extend(arg.get_env().map(|name| format!("env {}", name.display())));
    properties.extend(arg.get_value_delimiter().map(|c| format!("delimiter {c}")));
    properties.extend(arg.is_global_set().then(|| "global".to_owned()));
    if arg.get_action().takes_values() {
        for value in arg.get_default_values() {
            properties.push(format!("default {}", value.display()));
        }
        for value in arg.get_possible_values() {
            properties.extend(
                value
                    .get_name_and_aliases()
                    .map(|name| format!("value {name}")),
            );
        }
    }
    let aliases = arg.get_all_aliases().into_iter().flatten();
    let names = aliases
        .map(|alias| format!("--{alias}"))
        .chain([name_of(arg)]);
    names.flat_map(move |name| {
        properties
            .clone()
            .into_iter()
            .map(move |property| format!("{name} {property}"))
    })
}

#[test]
fn the_released_syntax_is_still_accepted() {
    let current = syntax();
    let missing: Vec<_> = RELEASED
        .lines()
        .filter(|line| !current.contains(*line))
        .collect();
    assert!(missing.is_empty(), "removed or changed: {missing:#?}");
}
