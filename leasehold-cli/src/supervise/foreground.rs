//! Takes the terminal back from a terminated job. A shell that is killed cannot return it.

use std::fs::File;

use rustix::process::Pid;
use rustix::stdio::{stdin, stdout};
use rustix::termios::{
    OptionalActions, Termios, isatty, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp,
};

use super::processes::{Descendants, Group};
use crate::platform::{open_terminal, sys};

/// The modes of a terminal that the job has to itself.
pub(super) struct TerminalModes {
    modes: Termios,
    home: Pid,
}

impl TerminalModes {
    pub(super) fn save(home: Group) -> Option<Self> {
        let home = home?;
        // In a pipeline, another program may change the modes, as a pager does.
        if tcgetpgrp(stdin()) != Ok(home) || !isatty(stdout()) {
            return None;
        }
        let modes = tcgetattr(stdin()).ok()?;
        Some(Self { modes, home })
    }

    /// Does nothing if another group has the terminal.
    pub(super) fn restore(&self) {
        if tcgetpgrp(stdin()) == Ok(self.home) {
            let _ = tcsetattr(stdin(), OptionalActions::Now, &self.modes);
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
