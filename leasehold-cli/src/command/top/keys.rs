//! Applies keys and pasted text to the state.

use std::rc::Rc;

use leasehold::Status;
use ratatui::crossterm::event::{Event, KeyCode, KeyModifiers};
use rustix::process::Signal;

use super::lock::Lock;
use super::state::{Confirmation, Notice, State, View};
use crate::exit::Exit;

/// The maximum number of characters in the filter.
const MAX_FILTER: usize = 256;

/// What the event loop must do in response to a key.
pub(super) enum Action {
    Exit(Exit),
    Redraw,
    Refresh,
    /// Force-unlock this lock, unless it has a new holder.
    Unlock(Status),
}

pub(super) fn handle(state: &mut State, event: Event) -> Option<Action> {
    let key = match event {
        Event::Key(key) => key,
        // Pasted text is never interpreted as keys.
        Event::Paste(text) if matches!(state.view, View::Filter) => {
            extend_filter(state, text.trim().chars());
            return None;
        }
        _ => return None,
    };
    state.notice = None;
    let modifiers = key.modifiers - KeyModifiers::SHIFT;
    let code = match (modifiers, key.code) {
        (KeyModifiers::CONTROL, KeyCode::Char('c')) => {
            return Some(Action::Exit(Exit::Signal(Signal::INT.as_raw())));
        }
        (KeyModifiers::CONTROL, KeyCode::Char('l')) => return Some(Action::Redraw),
        // Some terminals send these for Backspace and Enter.
        (KeyModifiers::CONTROL, KeyCode::Char('h')) => KeyCode::Backspace,
        (KeyModifiers::CONTROL, KeyCode::Char('j')) => KeyCode::Enter,
        (KeyModifiers::NONE, code) => code,
        _ => KeyCode::Null,
    };
    if let Some(confirmation) = state.confirmation.take() {
        return answer(state, &confirmation, code);
    }
    match (&state.view, code) {
        (View::Filter, _) => in_filter(state, code),
        (_, KeyCode::Char('q')) => return Some(Action::Exit(Exit::Success)),
        (_, KeyCode::Char('r')) => return Some(Action::Refresh),
        (View::Table, _) => in_table(state, code),
        (View::Details { .. }, _) => in_details(state, code),
    }
    None
}

/// Confirms on `y`, and cancels on any other key.
fn answer(state: &mut State, confirmation: &Confirmation, code: KeyCode) -> Option<Action> {
    if code == KeyCode::Char('y') && confirmation.is_ready {
        state.unlocking = true;
        return Some(Action::Unlock(confirmation.lock.status.clone()));
    }
    state.notice = Some(Notice::Info("Canceled; nothing was unlocked".to_owned()));
    None
}

fn in_table(state: &mut State, code: KeyCode) {
    let table = &mut state.table;
    match code {
        KeyCode::Char('/') => state.view = View::Filter,
        KeyCode::Esc => table.edit_filter(String::clear),
        KeyCode::Char('s') => table.sort_by(table.sort.next(), false),
        KeyCode::Char('S') => table.sort_by(table.sort, !table.reversed),
        KeyCode::Enter => {
            if let Some(lock) = table.selected_lock() {
                let name = lock.status.name.clone();
                state.view = View::Details { name, offset: 0 };
                table.move_selection(0);
            }
        }
        KeyCode::Char('u') => {
            let lock = table.selected_lock().cloned();
            ask(state, lock);
        }
        _ => move_selection(state, code),
    }
}

fn in_filter(state: &mut State, code: KeyCode) {
    match code {
        KeyCode::Enter => state.view = View::Table,
        KeyCode::Esc => {
            state.table.edit_filter(String::clear);
            state.view = View::Table;
        }
        KeyCode::Backspace => state.table.edit_filter(|filter| _ = filter.pop()),
        KeyCode::Char(c) => extend_filter(state, [c].into_iter()),
        _ => move_selection(state, code),
    }
}

fn in_details(state: &mut State, code: KeyCode) {
    let View::Details { name, offset } = &mut state.view else {
        return;
    };
    match code {
        KeyCode::Esc | KeyCode::Enter | KeyCode::Backspace => state.view = View::Table,
        KeyCode::Char('u') => {
            let lock = state.snapshot.get(name).cloned();
            ask(state, lock);
        }
        _ => *offset = offset.saturating_add_signed(distance(code, state.page).unwrap_or(0)),
    }
}

fn ask(state: &mut State, lock: Option<Rc<Lock>>) {
    match lock.filter(|lock| !lock.status.is_free()) {
        // The screen shows that a force-unlock is in progress.
        Some(_) if state.unlocking => {}
        Some(lock) => {
            state.confirmation = Some(Confirmation {
                lock,
                shown_at: None,
                is_ready: false,
            });
        }
        None => state.notice = Some(Notice::Info("No held lock is selected".to_owned())),
    }
}

fn extend_filter(state: &mut State, text: impl Iterator<Item = char>) {
    state.table.edit_filter(|filter| {
        let room = MAX_FILTER - filter.chars().count();
        filter.extend(text.filter(|c| !c.is_control()).take(room));
    });
}

fn move_selection(state: &mut State, code: KeyCode) {
    if let Some(rows) = distance(code, state.page) {
        state.table.move_selection(rows);
    }
}

/// Returns the number of lines that a navigation key moves down.
fn distance(code: KeyCode, page: u16) -> Option<isize> {
    let page = isize::try_from(page).unwrap_or(1);
    Some(match code {
        KeyCode::Up | KeyCode::Char('k') => -1,
        KeyCode::Down | KeyCode::Char('j') => 1,
        KeyCode::PageUp => -page,
        KeyCode::PageDown => page,
        KeyCode::Home | KeyCode::Char('g') => isize::MIN,
        KeyCode::End | KeyCode::Char('G') => isize::MAX,
        _ => return None,
    })
}
