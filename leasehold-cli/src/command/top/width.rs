//! The width of text on the screen.

use ratatui::buffer::CellWidth;
use ratatui::style::Style;
use ratatui::text::Span;

/// Returns the number of cells that `text` fills. `Span::width` can be less, as for a ligature.
pub(super) fn width(text: &str) -> usize {
    if text.is_ascii() {
        return text.len();
    }
    let span = Span::raw(text);
    let graphemes = span.styled_graphemes(Style::new());
    graphemes
        .map(|each| usize::from(each.symbol.cell_width()))
        .sum()
}
