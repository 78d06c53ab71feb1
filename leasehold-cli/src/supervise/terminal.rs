//! Job control: which process group has the terminal's foreground.

use std::fs::File;
use std::io::{self, IsTerminal};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use rustix::fs::{FileType, fstat};
use rustix::process::{Pid, getpgrp};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

/// Returns this process's group and whether it is in the foreground, or `None` without a
/// controlling terminal.
pub(crate) fn foreground_state() -> Option<(Pid, bool)> {
    let foreground = tcgetpgrp(open().ok()?).ok()?;
    Some((getpgrp(), foreground == getpgrp()))
}

/// Returns `true` if the command should start in the foreground. Otherwise it moves there when it
/// first stops on terminal I/O.
///
/// Another process of a pipeline, such as a pager, is in this process's group and may need the
/// terminal too.
pub(crate) fn starts_in_foreground() -> bool {
    let piped = fstat(io::stdout())
        .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo);
    io::stdin().is_terminal() && !piped
}

/// Opens the controlling terminal, even if stdin is redirected.
fn open() -> io::Result<File> {
    File::options().read(true).write(true).open("/dev/tty")
}

/// The controlling terminal. The supervisor moves its foreground between the group of `run`, which
/// owns it, and the command.
#[derive(Debug)]
pub(super) struct Terminal {
    tty: File,
    owner: Pid,
    delegated: bool,
}

impl Terminal {
    pub(super) fn new(owner: Pid) -> io::Result<Self> {
        Ok(Self {
            tty: open()?,
            owner,
            delegated: false,
        })
    }

    /// Moves `group` to the foreground.
    pub(super) fn delegate_to(&mut self, group: Pid) {
        self.delegated = true;
        self.set_foreground(group);
    }

    /// Returns the foreground to the owner, if the command has it.
    pub(super) fn restore(&mut self) {
        if std::mem::take(&mut self.delegated) {
            self.set_foreground(self.owner);
        }
    }

    /// Calls tcsetpgrp(3) with `SIGTTOU` blocked, which would otherwise stop a background caller.
    fn set_foreground(&self, group: Pid) {
        let mut blocked = SigSet::empty();
        blocked.add(Signal::SIGTTOU);
        let Ok(previous) = blocked.thread_swap_mask(SigmaskHow::SIG_BLOCK) else {
            return;
        };
        // This fails only if the terminal has hung up or the group has exited.
        let _ = tcsetpgrp(&self.tty, group);
        let _ = previous.thread_set_mask();
    }
}
