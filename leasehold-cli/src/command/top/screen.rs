//! Switches the terminal to full-screen mode and back, and reads its input.

use std::io::{self, BufWriter, Stdout};
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, Ordering};

use ratatui::backend::{Backend, CrosstermBackend};
use ratatui::buffer::{Buffer, Cell, CellWidth};
use ratatui::crossterm::event::{self, DisableBracketedPaste, EnableBracketedPaste, Event};
use ratatui::crossterm::terminal::{self, Clear, ClearType, DisableLineWrap, EnableLineWrap};
use ratatui::crossterm::{cursor, execute, queue};
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};
use ratatui::{Frame, Terminal, TerminalOptions, Viewport};
use rustix::termios::tcgetwinsize;
use tokio::sync::mpsc;

/// Whether the terminal is in full-screen mode. The panic hook of any thread may reset it.
static FULL_SCREEN: AtomicBool = AtomicBool::new(false);

/// The terminal in full-screen mode. It is restored on drop, and before a panic message.
pub(super) struct Screen {
    /// Its destructor would panic if the terminal has been closed.
    terminal: ManuallyDrop<Terminal<CrosstermBackend<BufWriter<Stdout>>>>,
    /// The last frame. It is empty if the next frame must be drawn completely.
    shown: Buffer,
    no_color: bool,
}

impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        let print_panic = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            restore();
            print_panic(panic);
        }));
        let backend = CrosstermBackend::new(BufWriter::new(io::stdout()));
        // A full-screen viewport would stay blank on a terminal that reports no size.
        let viewport = Viewport::Fixed(Rect::ZERO);
        let terminal = Terminal::with_options(backend, TerminalOptions { viewport })?;
        let mut screen = Self {
            terminal: ManuallyDrop::new(terminal),
            shown: Buffer::default(),
            no_color: std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty()),
        };
        screen.reset()?;
        Ok(screen)
    }

    /// Enters full-screen mode, whatever another program has done to the terminal.
    pub(super) fn reset(&mut self) -> io::Result<()> {
        restore();
        self.shown = Buffer::default();
        terminal::enable_raw_mode()?;
        FULL_SCREEN.store(true, Ordering::SeqCst);
        let enter = terminal::EnterAlternateScreen;
        execute!(
            io::stdout(),
            enter,
            EnableBracketedPaste,
            DisableLineWrap,
            cursor::Hide
        )
    }

    pub(super) fn draw(&mut self, render: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        if !FULL_SCREEN.load(Ordering::SeqCst) {
            return Err(io::Error::other("a background task panicked"));
        }
        let size = tcgetwinsize(io::stdout())?;
        let area = match (size.ws_col, size.ws_row) {
            (0, _) | (_, 0) => Rect::new(0, 0, 80, 24),
            (columns, rows) => Rect::new(0, 0, columns.min(1000), rows.min(500)),
        };
        if area != self.shown.area {
            self.shown = Buffer::empty(area);
            self.terminal.resize(area)?;
            execute!(io::stdout(), Clear(ClearType::All))?;
        }
        render(&mut self.terminal.get_frame());
        let mut next = std::mem::replace(self.terminal.current_buffer_mut(), Buffer::empty(area));
        // Crossterm honors `NO_COLOR` with a sequence that also resets bold and reverse video.
        if self.no_color {
            next.set_style(area, Style::new().fg(Color::Reset));
        }
        let (backend, columns) = (self.terminal.backend_mut(), area.width.into());
        let rows = next
            .content
            .chunks(columns)
            .zip(self.shown.content.chunks(columns));
        for ((new, old), y) in rows.zip(0..) {
            if new != old {
                draw_row(backend, y, new)?;
            }
        }
        self.shown = next;
        backend.flush()
    }
}

/// Erases a row, and writes it without moving the cursor in between.
///
/// Terminals disagree about the width of some characters. Updating single cells would overwrite
/// part of such a row, and leave stray characters in it.
fn draw_row(
    backend: &mut CrosstermBackend<BufWriter<Stdout>>,
    y: u16,
    row: &[Cell],
) -> io::Result<()> {
    queue!(backend, cursor::MoveTo(0, y), Clear(ClearType::CurrentLine))?;
    let blank = row.iter().rev().take_while(|cell| **cell == Cell::EMPTY);
    let (end, mut x, mut cells) = (row.len() - blank.count(), 0, vec![]);
    while x < end {
        cells.push(&row[x]);
        x += usize::from(row[x].symbol().cell_width().max(1));
    }
    // The backend moves the cursor unless the positions are consecutive.
    backend.draw(cells.into_iter().zip(0..).map(|(cell, x)| (x, y, cell)))
}

impl Drop for Screen {
    fn drop(&mut self) {
        restore();
    }
}

/// Leaves full-screen mode. Ignores errors, because the terminal may have been closed.
fn restore() {
    if FULL_SCREEN.swap(false, Ordering::SeqCst) {
        let leave = terminal::LeaveAlternateScreen;
        let _ = execute!(
            io::stdout(),
            DisableBracketedPaste,
            EnableLineWrap,
            leave,
            cursor::Show
        );
        let _ = terminal::disable_raw_mode();
    }
}

/// Reads events on a thread that runs until the process exits.
///
/// The reads of a closed terminal return nothing or fail with `EIO`. [`Screen::draw`] detects both.
pub(super) fn read_input() -> io::Result<mpsc::Receiver<io::Result<Event>>> {
    let (sender, receiver) = mpsc::channel(64);
    std::thread::Builder::new().spawn(move || {
        std::iter::repeat_with(event::read)
            .filter(|read| !matches!(read, Err(error) if error.raw_os_error() == Some(libc::EIO)))
            .try_for_each(|read| sender.blocking_send(read))
    })?;
    Ok(receiver)
}
