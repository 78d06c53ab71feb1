//! Generates shell completions and man pages from the command-line syntax.

use std::io;

use clap::CommandFactory;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use crate::cli::{Cli, redacted};
use crate::error::exit_after_print;
use crate::exit::{self, Exit};
use crate::output;

pub(crate) fn completions(shell: Shell) -> Exit {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "leasehold", &mut script);
    exit_after_print(output::print(&script))
}

pub(crate) fn manual(subcommand: Option<&str>) -> Exit {
    let mut command = Cli::command();
    command.build();
    let page = match subcommand {
        None => main_page(command),
        Some(name) => match command.find_subcommand(name) {
            Some(command) => subcommand_page(command.clone()),
            None => {
                let name = redacted(name);
                output::print_stderr(&format!(
                    "unknown subcommand {name:?}; `leasehold -h` lists the subcommands"
                ));
                return Exit::Usage;
            }
        },
    };
    exit_after_print(page.and_then(|page| output::print(&page)))
}

fn main_page(command: clap::Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    let mut codes = Roff::new();
    codes.control("SH", ["EXIT STATUS"]);
    for (code, meaning) in exit::rows() {
        codes.control("TP", []);
        codes.text([bold(code)]);
        codes.text([roman(meaning)]);
    }
    let variables = environment(&command);
    let man = Man::new(command);
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    man.render_subcommands_section(&mut page)?;
    variables.to_writer(&mut page)?;
    codes.to_writer(&mut page)?;
    Ok(page)
}

fn environment(command: &clap::Command) -> Roff {
    let mut section = Roff::new();
    section.control("SH", ["ENVIRONMENT"]);
    let mut entry = |name: &str, meaning: &str| {
        section
            .control("TP", [])
            .text([bold(name)])
            .text([roman(meaning)]);
    };
    entry("LEASEHOLD_DIR", "Directory of the local store");
    entry("LEASEHOLD_URL", "Default for --url");
    entry("LEASEHOLD_URL_FILE", "Default for --url-file");
    for arg in command.get_arguments() {
        if let Some((name, long)) = arg.get_env().zip(arg.get_long()) {
            entry(&name.to_string_lossy(), &format!("Default for --{long}"));
        }
    }
    section
}

fn subcommand_page(command: clap::Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    let source = concat!("leasehold ", env!("CARGO_PKG_VERSION"));
    let examples = command.get_after_long_help().map(ToString::to_string);
    // clap_mangen would reflow the examples into one paragraph.
    let command = command
        .after_long_help(None::<&str>)
        .after_help(None::<&str>);
    Man::new(command).source(source).render(&mut page)?;
    if let Some(examples) = examples {
        let mut section = Roff::new();
        section.control("SH", ["EXAMPLES"]).control("nf", []);
        for line in examples.lines().skip(1) {
            section.text([roman(line.trim_start())]);
        }
        section.control("fi", []).to_writer(&mut page)?;
    }
    Ok(page)
}
