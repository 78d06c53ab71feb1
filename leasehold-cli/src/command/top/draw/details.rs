//! Draws everything that is known about one lock.

use std::fmt::Write;

use leasehold::{Holder, LockKind};
use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use tokio::time::Instant;

use super::text::{ACCENT, BOLD, DIM, PLAIN, draw_lines, wrap};
use crate::command::top::lock::{Lock, own_ttl, short_duration};
use crate::command::top::numbers::number;
use crate::command::top::purpose::Purpose;
use crate::output::{escaped, format_time};
use crate::view;

/// The width of the field names.
const INDENT: usize = 13;

/// Draws the lines from `offset` on, after limiting it to the last page.
pub(super) fn draw(
    frame: &mut Frame<'_>,
    area: Rect,
    name: &str,
    lock: Option<&Lock>,
    offset: &mut usize,
) {
    let columns = usize::from(area.width);
    let lines = wrap(&escaped(name), columns, ACCENT);
    let mut page = Page { lines, columns };
    match lock {
        Some(lock) => page.lock(lock),
        None => page.heading("This lock is no longer listed"),
    }
    *offset = (*offset).min(page.lines.len().saturating_sub(area.height.into()));
    draw_lines(frame, area, page.lines.into_iter().skip(*offset));
}

struct Page {
    lines: Vec<Line<'static>>,
    columns: usize,
}

impl Page {
    fn lock(&mut self, lock: &Lock) {
        let status = &lock.status;
        self.field("Kind", Some(lock.kind()));
        match &lock.purpose {
            Purpose::Lock => {}
            Purpose::Election(leader) => {
                self.field("Value", Some(&leader.value));
                self.field("Term", Some(leader.term));
            }
            Purpose::Job(until) => self.field("Period end", Some(format_time(*until))),
        }
        self.field("TTL", Some(lock.countdown(lock.ttl())));
        self.field("Available", status.number.as_ref());
        let is_permits = status.kind == LockKind::Permits;
        let holding = if is_permits { "Acquired" } else { "Holders" };
        self.field(holding, Some(number(status.holding)));
        let waiters = lock.waiters().unwrap_or_else(|| "unknown".to_owned());
        self.field("Waiters", Some(waiters));
        for (holder, position) in status.holders.iter().zip(1..) {
            self.heading(&format!("Holder {position}"));
            self.client(holder);
            self.field(
                "Held for",
                lock.age(holder, Instant::now()).map(short_duration),
            );
            let renewal = match holder.stopped_renewing {
                Some(true) => "stopped; the client is dead, paused or disconnected",
                Some(false) => "none missed",
                None => "unknown",
            };
            self.field("Renewals", Some(renewal));
            self.field("Hold file", view::inheritance(holder));
            let is_rw = status.kind == LockKind::ReadWrite;
            self.field("Mode", is_rw.then(|| view::mode(status, holder)));
            let count = if is_permits { "Permits" } else { "Hold count" };
            self.field(count, Some(holder.count));
            self.field("TTL", own_ttl(holder).map(|ttl| lock.countdown(Some(ttl))));
        }
        for (waiter, position) in status.waiters.iter().zip(1..) {
            self.heading(&format!("Waiter {position}"));
            self.client(waiter);
        }
    }

    fn client(&mut self, client: &Holder) {
        self.field("Label", client.label.as_ref());
        self.field("Host", client.host.as_ref());
        self.field("Program", client.program.as_ref());
        self.field("PID", client.pid);
        let since = client.since.and_then(|since| {
            // Formatting fails after the year 9999.
            let (mut text, since) = (String::new(), humantime::format_rfc3339_seconds(since));
            write!(text, "{since}").ok().map(|()| text)
        });
        self.field("Connected", since);
        self.field("Hold ID", Some(client.hold.as_str()));
    }

    fn heading(&mut self, text: &str) {
        self.lines.push(Line::default());
        self.lines.extend(wrap(text, self.columns, BOLD));
    }

    /// Adds a field, unless its value is unknown.
    fn field(&mut self, mut name: &str, value: Option<impl ToString>) {
        let Some(value) = value else { return };
        let columns = self.columns.saturating_sub(INDENT);
        for mut line in wrap(&escaped(&value.to_string()), columns, PLAIN) {
            let padded = format!("{:INDENT$}", format!("  {name}"));
            line.spans.insert(0, Span::styled(padded, DIM));
            self.lines.push(line);
            name = "";
        }
    }
}
