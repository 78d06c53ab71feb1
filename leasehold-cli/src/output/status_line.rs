//! A status line on the terminal.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::process::getpgrp;
use rustix::termios::{tcgetpgrp, tcgetwinsize};
use tokio::time::Instant;

use super::{format_duration, stderr};

/// Moves the cursor to the start of the line and erases the line.
const CLEAR_LINE: &str = "\r\x1b[K";

/// The end of the last failover grace that the library has reported.
static GRACE_END: Mutex<Option<Instant>> = Mutex::new(None);

/// A status line on the terminal, erased on drop.
pub(crate) struct StatusLine;

impl StatusLine {
    pub(crate) fn show(&self, text: &str) {
        // A background job must not overwrite the output of the foreground job.
        if tcgetpgrp(io::stderr()).is_ok_and(|group| group == getpgrp()) {
            // A terminal of unknown width reports 0.
            let width = tcgetwinsize(io::stderr()).map_or(0, |size| usize::from(size.ws_col));
            let width = if width == 0 { 80 } else { width };
            let text = grace_status().unwrap_or_default() + text;
            // A line that wraps could not be erased.
            let text: String = text.chars().take(width - 1).collect();
            stderr::write(format!("{CLEAR_LINE}{text}"));
        }
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if tcgetpgrp(io::stderr()).is_ok_and(|group| group == getpgrp()) {
            stderr::write(CLEAR_LINE.to_owned());
        }
    }
}

/// Records that a failover grace lasts for the `remaining` time.
pub(crate) fn record_grace(remaining: Duration) {
    let mut end = GRACE_END.lock().unwrap_or_else(PoisonError::into_inner);
    *end = (*end).max(Instant::now().checked_add(remaining));
}

/// Returns the start of a status line while a grace lasts.
fn grace_status() -> Option<String> {
    let end = (*GRACE_END.lock().unwrap_or_else(PoisonError::into_inner))?;
    let remaining = end.checked_duration_since(Instant::now())?;
    Some(format!(
        "failover grace for another {}; ",
        format_duration(remaining)
    ))
}
