//! Takes the terminal back from a terminated job. A shell that is killed cannot return it.

use std::fs::File;

use rustix::process::Pid;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp};

use super::processes::{Descendants, Group};
use crate::platform::{open_terminal, sys};

/// Returns the modes of the terminal, unless they belong to another group.
pub(super) fn terminal_modes(home: Group) -> Option<Termios> {
    let terminal = open_terminal().ok()?;
    if tcgetpgrp(&terminal).ok() != home {
        return None;
    }
    tcgetattr(&terminal).ok()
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
    pub(super) fn restore(&self, modes: Option<&Termios>) {
        if tcgetpgrp(&self.terminal).is_ok_and(|group| !sys::kill(-group.as_raw_pid(), 0)) {
            let _ = tcsetpgrp(&self.terminal, self.home);
            if let Some(modes) = modes {
                let _ = tcsetattr(&self.terminal, OptionalActions::Now, modes);
            }
        }
    }
}
