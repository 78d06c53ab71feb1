//! Draws the question before a force-unlock.

use std::time::Duration;

use leasehold::Status;
use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::text::Line;
use ratatui::widgets::{Block, Clear, Padding};
use tokio::time::Instant;

use super::bars::hints;
use super::text::{BAD, BOLD, DIM, PLAIN, clip, draw_lines, wrap};
use crate::command::top::numbers::count;
use crate::command::top::state::Confirmation;
use crate::output::escaped;
use crate::view;

/// How long the question is shown before `y` confirms it. An earlier `y` was typed ahead, or pasted
/// into a terminal that does not mark pasted text.
const DELAY: Duration = Duration::from_millis(500);
const MIN_WIDTH: u16 = 30;
const MAX_WIDTH: u16 = 76;
const MAX_HOLDERS: usize = 3;
const CONSEQUENCE: &str = "A holder keeps working until it detects the loss, so its work can \
    overlap with that of the next holder.";

/// Draws the question, and offers `y` once all of it has been visible for [`DELAY`].
pub(super) fn draw(frame: &mut Frame<'_>, confirmation: &mut Confirmation) {
    let screen = frame.area();
    let width = screen.width.clamp(MIN_WIDTH, MAX_WIDTH);
    let mut lines = question(&confirmation.lock.status, usize::from(width - 4));
    // The keys and the border take three lines.
    let height = u16::try_from(lines.len() + 3).unwrap_or(u16::MAX);
    if width > screen.width || height > screen.height {
        (confirmation.shown_at, confirmation.is_ready) = (None, false);
        let text = "Enlarge the terminal to confirm, or press any key to cancel";
        frame.render_widget(Clear, screen);
        return draw_lines(frame, screen, wrap(text, screen.width.into(), BAD));
    }
    let shown_at = confirmation.shown_at;
    confirmation.is_ready = shown_at.is_some_and(|shown_at| shown_at.elapsed() >= DELAY);
    confirmation.shown_at.get_or_insert_with(Instant::now);
    let keys = [("n", "cancel"), ("y", "force-unlock")];
    lines.push(hints(&keys[..=usize::from(confirmation.is_ready)]));

    let (x, y) = ((screen.width - width) / 2, (screen.height - height) / 2);
    let area = Rect::new(x, y, width, height);
    let block = Block::bordered()
        .title(" Force-unlock this lock? ")
        .border_style(BAD)
        .padding(Padding::horizontal(1));
    // Clear whole lines, because the border could split a wide character.
    frame.render_widget(Clear, Rect::new(0, y, screen.width, height));
    draw_lines(frame, block.inner(area), lines);
    frame.render_widget(block, area);
}

/// Names the lock and its holders.
fn question(status: &Status, columns: usize) -> Vec<Line<'static>> {
    let paragraph = |text: &str, style| wrap(&clip(text, columns * 3), columns, style);
    let mut lines = paragraph(&escaped(&status.name), BOLD);
    for holder in status.holders.iter().take(MAX_HOLDERS) {
        let client = view::client_info(holder).unwrap_or_else(|| escaped(holder.hold.as_str()));
        let mode = view::mode(status, holder);
        lines.extend(paragraph(&format!("{mode} by {client}"), PLAIN));
    }
    if status.holders.len() > MAX_HOLDERS {
        let total = count(status.holding, "hold");
        lines.extend(paragraph(&format!("and others, {total} in total"), PLAIN));
    }
    lines.push(Line::default());
    lines.extend(wrap(CONSEQUENCE, columns, DIM));
    lines.push(Line::default());
    lines
}
