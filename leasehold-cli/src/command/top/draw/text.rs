//! Styles, and fitting text into a number of terminal columns.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;

pub(super) use crate::command::top::width::width;

// Only the terminal's own palette is used, without the colors that are hard to read on white or on
// black. Color is never the only indication of a state.
pub(super) const PLAIN: Style = Style::new();
pub(super) const BOLD: Style = Style::new().bold();
pub(super) const DIM: Style = Style::new().dim();
pub(super) const ACCENT: Style = Style::new().cyan().bold();
pub(super) const GOOD: Style = Style::new().green();
pub(super) const BUSY: Style = Style::new().magenta().bold();
pub(super) const BAD: Style = Style::new().red().bold();

/// Returns the length in bytes of the leading `chars` that fit into `columns`.
fn fitting(chars: impl Iterator<Item = char>, mut columns: usize) -> usize {
    let fitting = chars.map_while(|c| {
        columns = columns.checked_sub(width(c.encode_utf8(&mut [0; 4])))?;
        Some(c.len_utf8())
    });
    fitting.sum()
}

/// Shortens `text` to `columns`. Keeps both ends, because names often differ only in their suffix.
pub(super) fn clip(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    let Some(columns) = columns.checked_sub(1) else {
        return String::new();
    };
    let head = fitting(text.chars(), columns.div_ceil(2));
    let tail = fitting(text.chars().rev(), columns / 2);
    format!("{}…{}", &text[..head], &text[text.len() - tail..])
}

/// Splits `text` into lines of at most `columns`, at spaces where possible.
pub(super) fn wrap(mut text: &str, columns: usize, style: Style) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    while !text.is_empty() {
        // Take at least one character, even if it is wider than the line.
        let first = text.chars().next().map_or(0, char::len_utf8);
        let mut end = fitting(text.chars(), columns).max(first);
        if end < text.len() && !text[end..].starts_with(' ') {
            end = text[..end].rfind(' ').map_or(end, |space| space + 1);
        }
        lines.push(Line::styled(text[..end].to_owned(), style));
        text = text[end..]
            .strip_prefix(' ')
            .unwrap_or_else(|| &text[end..]);
    }
    lines
}

/// Draws as many of `lines` as fit into `area`.
pub(super) fn draw_lines<'a>(
    frame: &mut Frame<'_>,
    area: Rect,
    lines: impl IntoIterator<Item = Line<'a>>,
) {
    for (row, line) in area.rows().zip(lines) {
        frame.buffer_mut().set_line(row.x, row.y, &line, row.width);
    }
}
