//! Draws the visible rows of the table.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use super::text::{ACCENT, BOLD, BUSY, DIM, PLAIN, clip, draw_lines, width};
use crate::command::top::column::Column;
use crate::command::top::lock::Lock;
use crate::command::top::snapshot::Snapshot;
use crate::command::top::table::Table;

const GAP: &str = "  ";
/// Fits every countdown, so that the column does not move.
const TTL_WIDTH: usize = 8;
/// Fits every age.
const HELD_WIDTH: usize = 7;

pub(super) fn draw(
    frame: &mut Frame<'_>,
    header: Rect,
    body: Rect,
    table: &mut Table,
    snapshot: &Snapshot,
    lists_plain: bool,
) {
    let layout = layout(snapshot, usize::from(body.width));
    let titles = line(&layout, |column, _| title(column, table));
    draw_lines(frame, header, [titles]);
    if table.rows.is_empty() {
        let text = match snapshot.as_of {
            None => "No locks found yet",
            Some(_) if snapshot.len() > 0 => "No locks match the filter",
            Some(_) if lists_plain => "No locks found",
            Some(_) => "No locks found; --plain includes those in the plain format",
        };
        return draw_lines(frame, body, [Line::styled(text, DIM)]);
    }
    let height = usize::from(body.height).max(1);
    let first = (table.selected + 1).saturating_sub(height);
    let last = table.rows.len().saturating_sub(height).min(table.selected);
    table.offset = table.offset.min(last).max(first);
    let is_stale = snapshot.error.is_some();
    let visible = table.rows.iter().enumerate().skip(table.offset);
    let lines = visible.take(height).map(|(index, lock)| {
        let row_style = match index == table.selected {
            true => Some(PLAIN),
            false => is_stale.then_some(DIM),
        };
        let style = |column| row_style.unwrap_or_else(|| style(column, lock));
        line(&layout, |column, columns| match column {
            Column::Holder => (lock.holder(columns), style(column)),
            _ => (column.text(lock), style(column)),
        })
    });
    draw_lines(frame, body, lines);
    if let Some(row) = body.rows().nth(table.selected - table.offset) {
        let with_margins = Rect::new(0, row.y, frame.area().width, 1);
        frame.buffer_mut().set_style(with_margins, PLAIN.reversed());
    }
}

fn title(column: Column, table: &Table) -> (String, Style) {
    if column != table.sort {
        return (column.title().to_owned(), BOLD);
    }
    let is_descending = column.is_descending() != table.reversed;
    let arrow = if is_descending { '▼' } else { '▲' };
    (format!("{}{arrow}", column.title()), ACCENT)
}

fn style(column: Column, lock: &Lock) -> Style {
    match column {
        Column::Waiters if lock.waiting() > 0 => BUSY,
        Column::Waiters | Column::Kind => DIM,
        // Such a lock stays held if its holder crashes.
        Column::Ttl if lock.ttl().is_none() => BUSY,
        Column::Ttl | Column::Holder if lock.has_stopped_holder() => BUSY,
        _ => PLAIN,
    }
}

/// Chooses the columns that fit into `available`, and their widths.
fn layout(snapshot: &Snapshot, available: usize) -> Vec<(Column, usize)> {
    let wanted = |column: Column| match column {
        Column::Ttl => TTL_WIDTH,
        Column::Held => HELD_WIDTH,
        _ => snapshot.widths[column as usize].max(column.title().len() + 1),
    };
    let is_shown = |column: &Column| match column {
        Column::Name => true,
        Column::Ttl => available >= 20,
        Column::Holder => available >= 36,
        Column::Waiters => available >= 50,
        Column::Kind => available >= 62,
        Column::Label | Column::Held => available >= 74,
    };
    let shown = Column::ALL.into_iter().filter(is_shown);
    let mut layout: Vec<_> = shown.map(|c| (c, wanted(c).min(available))).collect();
    let gaps = GAP.len() * (layout.len() - 1);
    let total = gaps + layout.iter().map(|(_, width)| width).sum::<usize>();
    // Shorten the widest text, but leave the name more room than the holder and the label.
    let excess = |&&mut (column, width): &&mut (Column, usize)| match column {
        Column::Name => width * 2,
        Column::Holder | Column::Label => width * 3,
        Column::Kind | Column::Ttl | Column::Waiters | Column::Held => 0,
    };
    for _ in available..total {
        if let Some((_, width)) = layout.iter_mut().max_by_key(excess) {
            *width = width.saturating_sub(1);
        }
    }
    // Spread some of the remaining room.
    let padding = (available.saturating_sub(total) / layout.len()).min(4);
    layout.iter_mut().for_each(|(_, width)| *width += padding);
    layout
}

fn line(
    layout: &[(Column, usize)],
    cell: impl Fn(Column, usize) -> (String, Style),
) -> Line<'static> {
    let spans = layout.iter().flat_map(|&(column, columns)| {
        let (text, style) = cell(column, columns);
        let text = clip(&text, columns);
        let padding = Span::raw(" ".repeat(columns.saturating_sub(width(&text))));
        match column {
            Column::Ttl | Column::Waiters | Column::Held => {
                [GAP.into(), padding, Span::styled(text, style)]
            }
            _ => [GAP.into(), Span::styled(text, style), padding],
        }
    });
    spans.skip(1).collect()
}
