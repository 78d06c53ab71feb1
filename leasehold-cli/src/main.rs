//! `leasehold`: flock(1) across hosts.

#[cfg(not(unix))]
compile_error!("the leasehold CLI requires Linux or macOS; build the library with `-p leasehold`");

mod cli;
mod command;
mod config;
mod error;
mod exit;
mod output;
mod pages;
mod platform;
mod signals;
mod supervise;
mod view;

use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};

use crate::cli::{Cli, Command};
use crate::exit::Exit;

fn main() -> ExitCode {
    if let Some(exit) = supervise::run_if_supervisor() {
        return exit.finish();
    }
    signals::emulate_defaults_if_init();
    Cli::try_parse()
        .map_or_else(report_parse_error, run)
        .finish()
}

/// Prints a usage error, or the help or version text, which clap also returns as an error.
fn report_parse_error(error: clap::Error) -> Exit {
    let error = with_hint(error);
    // A closed pipe does not change the exit code.
    let _ = error.print();
    if error.use_stderr() {
        Exit::Usage
    } else {
        Exit::Success
    }
}

/// Suggests `--` if `run` was called without it. Unlike flock(1), `run` accepts several lock names,
/// so it needs the separator.
fn with_hint(mut error: clap::Error) -> clap::Error {
    let usage = error.get(ContextKind::Usage).map(ToString::to_string);
    let in_run = usage.is_some_and(|usage| usage.contains(cli::RUN_USAGE));
    if in_run && !std::env::args_os().any(|arg| arg == "--") {
        let hint = "put '--' before the command: leasehold run NAME -- CMD".into();
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint]));
    }
    error
}

fn run(cli: Cli) -> Exit {
    match cli.command {
        Command::Completions(args) => return pages::completions(args.shell),
        Command::Man(args) => return pages::manual(args.subcommand.as_deref()),
        _ => {}
    }
    match config::Config::try_from(cli) {
        Ok(config) => command::run(config),
        Err(error) => {
            output::print_stderr(&error);
            Exit::Usage
        }
    }
}
