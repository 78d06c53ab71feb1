//! `leasehold`: flock(1) across hosts.

#[cfg(any(target_os = "macos", windows))]
compile_error!("the leasehold CLI requires Linux; build the library with `-p leasehold`");

mod cli;
mod command;
mod config;
mod error;
mod exit;
mod output;
mod pages;
mod signals;
mod supervise;
mod view;

use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};

use crate::cli::{Cli, Command};
use crate::exit::Exit;
use crate::supervise::Role;

fn main() -> ExitCode {
    // Not among the commands, so that no help and no completion knows of it.
    if let Some(role) = Role::from_args() {
        return supervise::run_as(role).leave();
    }
    parsed(Cli::try_parse())
        .map_or_else(|wrong| wrong, run)
        .leave()
}

fn parsed<T>(parsed: Result<T, clap::Error>) -> Result<T, Exit> {
    parsed.map_err(|error| {
        let error = with_hint(error);
        // Whether help reaches a closed pipe or not, the verdict is the same.
        let _ = error.print();
        if error.use_stderr() {
            Exit::Usage
        } else {
            Exit::Success
        }
    })
}

/// Other tools take their command without a mark before it; here more names may stand there.
fn with_hint(mut error: clap::Error) -> clap::Error {
    let usage = error.get(ContextKind::Usage).map(ToString::to_string);
    let in_run = usage.is_some_and(|usage| usage.contains(cli::RUN_USAGE));
    if in_run && !std::env::args_os().any(|word| word == "--") {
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
        Err(wrong) => {
            output::complain(&wrong);
            Exit::Usage
        }
    }
}
