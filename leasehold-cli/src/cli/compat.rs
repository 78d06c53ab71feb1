//! Checks the command-line syntax against the releases. See `docs/compatibility.md`.

use std::collections::BTreeSet;

use clap::{Arg, Command, CommandFactory};

use super::Cli;

const RELEASED: &str = include_str!("released_syntax.txt");

/// Describes the current syntax, one property per line.
fn syntax() -> BTreeSet<String> {
    let mut root = Cli::command();
    root.build();
    let mut lines = BTreeSet::new();
    for (command, arg) in arguments(&root) {
        lines.extend(describe(arg).map(|line| format!("{command} {line}")));
    }
    lines
}

/// Returns each argument with each name of the command that declares it.
fn arguments(root: &Command) -> Vec<(&str, &Arg)> {
    let mut all: Vec<_> = root
        .get_arguments()
        .map(|arg| (root.get_name(), arg))
        .collect();
    for command in root.get_subcommands() {
        for name in command.get_all_aliases().chain([command.get_name()]) {
            let own = command.get_arguments().filter(|arg| !arg.is_global_set());
            all.extend(own.map(|arg| (name, arg)));
        }
    }
    all
}

fn names(arg: &Arg) -> impl Iterator<Item = String> {
    let name = match (arg.get_long(), arg.get_short()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some(short)) => format!("-{short}"),
        (None, None) => format!("<{}>", arg.get_index().unwrap()),
    };
    let aliases = arg.get_all_aliases().into_iter().flatten();
    aliases.map(|alias| format!("--{alias}")).chain([name])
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
    properties.extend(
        arg.get_value_delimiter()
            .map(|c| format!("delimiter {}", c.escape_default())),
    );
    for (applies, property) in [
        (arg.is_global_set(), "global"),
        (!arg.is_required_set(), "optional"),
        (arg.is_last_set(), "follows --"),
        (arg.is_allow_negative_numbers_set(), "may be negative"),
    ] {
        properties.extend(applies.then(|| property.to_owned()));
    }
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
    names(arg).flat_map(move |name| {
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

#[test]
fn no_released_command_requires_a_new_argument() {
    let mut root = Cli::command();
    root.build();
    let is_released = |prefix: String| RELEASED.lines().any(|line| line.starts_with(&prefix));
    for (command, arg) in arguments(&root) {
        if arg.is_required_set() && is_released(format!("{command} ")) {
            let known = names(arg).any(|name| is_released(format!("{command} {name} ")));
            assert!(known, "{command} now requires {arg}");
        }
    }
}
