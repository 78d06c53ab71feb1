//! Starts the monitor as a new program, on a system where `run` must not fork.
//!
//! The new process reads from a pipe what a fork would have inherited. It never connects to a
//! store, so it may fork itself.

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use rustix::io::{FdFlags, fcntl_getfd, fcntl_setfd};
use rustix::process::Pid;
use serde::{Deserialize, Serialize};

use super::background::Background;
use super::clock::Timestamp;
use super::helper::{Context, MONITOR};
use super::launcher::Program;
use super::protocol::State;
use crate::exit::Exit;
use crate::output::{millis, print_stderr};
use crate::platform::platform;
use crate::platform::sys::{self, Action};
use crate::signals::is_forwarded;

/// An `elect` can outlast an upgrade, and then starts the new program. Raise this when the setup,
/// the state or the messages change.
const PROTOCOL_VERSION: &str = "2";

/// A [`Context`], in a form that survives an exec.
#[derive(Deserialize, Serialize)]
struct Setup {
    program: Program,
    names: String,
    timeout_at: Timestamp,
    signals_command_only: bool,
    background: Background,
    ignored_signals: Vec<i32>,
    #[serde(rename = "grace")]
    grace_millis: u64,
    own_group: bool,
    state_file: Descriptor,
    hold_files: Vec<Descriptor>,
    recovery_files: Vec<Descriptor>,
    reports: Descriptor,
    instruction_reader: Descriptor,
    instruction_writer: Descriptor,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) struct Descriptor {
    number: RawFd,
    /// The flags from before it was passed, which decide whether the command inherits it.
    flags: u32,
}

impl Descriptor {
    pub(crate) fn pass(file: impl AsFd) -> io::Result<Self> {
        let flags = fcntl_getfd(&file)?.bits();
        fcntl_setfd(&file, FdFlags::empty())?;
        let number = file.as_fd().as_raw_fd();
        Ok(Self { number, flags })
    }

    pub(crate) fn take<T: From<OwnedFd>>(self) -> io::Result<T> {
        let owned = sys::take_descriptor(self.number)?;
        fcntl_setfd(&owned, FdFlags::from_bits_retain(self.flags))?;
        Ok(owned.into())
    }
}

/// Starts the monitor. The caller must drop `context` before it starts another program, which
/// would inherit its descriptors.
pub(super) fn monitor(context: &Context<'_>, state_file: &File) -> io::Result<Pid> {
    let pass_all = |files: &[File]| {
        files
            .iter()
            .map(Descriptor::pass)
            .collect::<io::Result<_>>()
    };
    let instruction_writer = context.instruction_writer.try_clone()?;
    let state_file = state_file.try_clone()?;
    let ignored = sys::signal_numbers().filter(|number| sys::ignored_at_start(*number));
    let setup = serde_json::to_vec(&Setup {
        program: context.program.clone(),
        names: context.names.to_owned(),
        timeout_at: context.timeout_at,
        signals_command_only: context.signals_command_only,
        background: context.background,
        ignored_signals: ignored.collect(),
        grace_millis: millis(context.state.grace),
        own_group: context.state.own_group,
        state_file: Descriptor::pass(&state_file)?,
        hold_files: pass_all(&context.hold_files.borrow())?,
        recovery_files: pass_all(context.recovery_files)?,
        reports: Descriptor::pass(&context.reports)?,
        instruction_reader: Descriptor::pass(&context.instruction_reader)?,
        instruction_writer: Descriptor::pass(&instruction_writer)?,
    })?;
    let (reader, mut writer) = io::pipe()?;
    let monitor = Command::new(platform().own_program()?)
        .arg0(&*MONITOR.to_string_lossy())
        .args([
            PROTOCOL_VERSION,
            &Descriptor::pass(&reader)?.number.to_string(),
        ])
        .spawn()
        .map_err(|error| io::Error::other(format!("cannot execute leasehold again: {error}")))?;
    drop(reader);
    writer.write_all(&setup)?;
    Ok(Pid::from_child(&monitor))
}

/// Runs the monitor to its end, if [`monitor`] has started this process.
pub(crate) fn run_if_monitor() -> Option<ExitCode> {
    let mut args = std::env::args_os();
    if args.next()? != *MONITOR.to_string_lossy() {
        return None;
    }
    let result = if args.next()? == PROTOCOL_VERSION {
        run(args.next()?.to_str()?.parse().ok()?)
    } else {
        Err(io::Error::other("leasehold was upgraded; restart it"))
    };
    let exit = result.map_or_else(
        |error| {
            print_stderr(&format!("cannot start a process for the command: {error}"));
            Exit::Internal
        },
        |()| Exit::Success,
    );
    Some(exit.finish())
}

fn run(pipe: RawFd) -> io::Result<()> {
    let pipe = File::from(sys::take_descriptor(pipe)?);
    let setup: Setup = serde_json::from_reader(BufReader::new(pipe))?;
    sys::set_ignored_at_start(&setup.ignored_signals);
    for number in sys::signal_numbers().filter(|number| is_forwarded(*number)) {
        sys::set_action(number, Action::Report);
    }
    let take_all = |files: Vec<Descriptor>| -> io::Result<Vec<File>> {
        files.into_iter().map(Descriptor::take).collect()
    };
    let context = Context {
        program: setup.program,
        names: &setup.names,
        state: &State::new(
            Duration::from_millis(setup.grace_millis),
            setup.own_group,
            Some(&setup.state_file.take()?),
        )?,
        timeout_at: setup.timeout_at,
        signals_command_only: setup.signals_command_only,
        background: setup.background,
        hold_files: take_all(setup.hold_files)?.into(),
        recovery_files: &take_all(setup.recovery_files)?,
        // On such a system, the helpers cannot prove that the job has ended.
        recovery: None,
        reports: setup.reports.take()?,
        instruction_reader: setup.instruction_reader.take()?,
        instruction_writer: &setup.instruction_writer.take()?,
    };
    super::monitor::main(&context).unwrap_or_else(|error| context.report_failure(&error));
    Ok(())
}
