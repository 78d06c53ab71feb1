//! Draws the state. All text from the store or the user is escaped first.

mod bars;
mod confirmation;
mod details;
mod rows;
mod text;

use ratatui::Frame;
use ratatui::layout::{Margin, Rect};

use super::state::{State, View};
use text::draw_lines;

/// Draws one frame, and records in `state` what is visible.
pub(super) fn frame(frame: &mut Frame<'_>, state: &mut State) {
    let margin = u16::from(frame.area().width >= 40);
    let mut body = frame.area().inner(Margin::new(margin, 0));
    let columns = usize::from(body.width);
    // A low terminal omits the parts that come last here.
    let footer = take_bottom(&mut body, 1);
    let title = take_top(&mut body, 1);
    let messages = bars::messages(state, columns);
    draw_lines(frame, take_bottom(&mut body, messages.len()), messages);
    let summary = take_top(&mut body, 1);
    if body.height > 8 {
        take_top(&mut body, 1);
    }
    state.page = body.height.saturating_sub(1).max(1);
    match &mut state.view {
        View::Details { name, offset } => {
            let lock = state.snapshot.get(name).map(|lock| &**lock);
            details::draw(frame, body, name, lock, offset);
        }
        View::Table | View::Filter => {
            let header = take_top(&mut body, 1);
            rows::draw(
                frame,
                header,
                body,
                &mut state.table,
                &state.snapshot,
                state.lists_plain,
            );
        }
    }
    draw_lines(frame, title, [bars::title(state, columns)]);
    draw_lines(frame, summary, [bars::summary(state, columns)]);
    if let Some(question) = &mut state.confirmation {
        return confirmation::draw(frame, question);
    }
    draw_lines(frame, footer, [bars::footer(state, columns)]);
}

/// Removes up to `lines` from the top of `body`, but leaves at least one.
fn take_top(body: &mut Rect, lines: usize) -> Rect {
    let (y, height) = (body.y, take_height(body, lines));
    body.y += height;
    Rect { y, height, ..*body }
}

/// Removes up to `lines` from the bottom of `body`, but leaves at least one.
fn take_bottom(body: &mut Rect, lines: usize) -> Rect {
    let height = take_height(body, lines);
    let y = body.bottom();
    Rect { y, height, ..*body }
}

fn take_height(body: &mut Rect, lines: usize) -> u16 {
    let lines = u16::try_from(lines).unwrap_or(u16::MAX);
    let height = lines.min(body.height.saturating_sub(1));
    body.height -= height;
    height
}
