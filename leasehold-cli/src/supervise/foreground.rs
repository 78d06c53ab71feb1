//! Takes the terminal back from a terminated job. A shell that is killed cannot return it.

use std::fs::File;

use rustix::fs::{FileType, fstat};
use rustix::process::Pid;
use rustix::stdio::{stderr, stdin, stdout};
use rustix::termios::{
    OptionalActions, Termios, isatty, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp,
};

use super::processes::{Descendants, Group};
use crate::platform::{open_terminal, sys};

/// The modes of a terminal on which the caller's group is in the foreground.
pub(super) struct TerminalModes {
    terminal: File,
    modes: Termios,
    home: Pid,
}

impl TerminalModes {
    pub(super) fn save(home: Group) -> Option<Self> {
        let terminal = open_terminal().ok()?;
        let home = home.filter(|home| tcgetpgrp(&terminal) == Ok(*home))?;
        let modes = tcgetattr(&terminal).ok()?;
        Some(Self {
            terminal,
            modes,
            home,
        })
    }

    /// Does nothing if another program may have set the current modes.
    pub(super) fn restore(&self, job_took_terminal: bool) {
        let is_pipe = |stream| {
            fstat(stream).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode).is_fifo())
        };
        // The other programs of a pipeline share the group, and so does a script that has started
        // this job in the background, without its stdin.
        let is_alone = isatty(stdin()) && !is_pipe(stdout()) && !is_pipe(stderr());
        if (job_took_terminal || is_alone) && tcgetpgrp(&self.terminal) == Ok(self.home) {
            let _ = tcsetattr(&self.terminal, OptionalActions::Now, &self.modes);
        }
    }
}

/// A terminal that the job has taken from the caller's group.
pub(super) struct Foreground {
    terminal: File,
    home: Pid,
}

impl Foreground {
    pub(super) fn if_taken(home: Group, descendants: &mut Descendants) -> Option<Self> {
        let (terminal, home) = (open_terminal().ok()?, home?);
        let group = tcgetpgrp(&terminal).ok().filter(|&group| group != home)?;
        let is_taken = descendants
            .scan()
            .iter()
            .any(|process| process.group == Some(group));
        is_taken.then_some(Self { terminal, home })
    }

    /// Does nothing if a live group has the terminal. The caller must block `SIGTTOU`.
    pub(super) fn restore(&self) {
        if tcgetpgrp(&self.terminal).is_ok_and(|group| !sys::kill(-group.as_raw_pid(), 0)) {
            let _ = tcsetpgrp(&self.terminal, self.home);
        }
    }
}
