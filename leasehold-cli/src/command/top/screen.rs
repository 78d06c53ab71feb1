//! Switches the terminal to full-screen mode and back, and reads its input.

use std::io::{self, BufWriter, Stdout};
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, Ordering};

use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::event::{self, DisableBracketedPaste, EnableBracketedPaste, Event};
use ratatui::crossterm::terminal::{self, Clear, ClearType};
use ratatui::crossterm::{cursor, execute};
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
    /// The size of the last frame. It is empty if the next frame must be drawn completely.
    area: Rect,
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
            area: Rect::ZERO,
            no_color: std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty()),
        };
        screen.reset()?;
        Ok(screen)
    }

    /// Enters full-screen mode, whatever another program has done to the terminal.
    pub(super) fn reset(&mut self) -> io::Result<()> {
        restore();
        self.area = Rect::ZERO;
        terminal::enable_raw_mode()?;
        FULL_SCREEN.store(true, Ordering::SeqCst);
        let enter = terminal::EnterAlternateScreen;
        execute!(io::stdout(), enter, EnableBracketedPaste)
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
        if area != self.area {
            self.area = area;
            self.terminal.resize(area)?;
            execute!(io::stdout(), Clear(ClearType::All))?;
        }
        self.terminal.draw(|frame| {
            render(frame);
            // Crossterm honors `NO_COLOR` with a sequence that also resets bold and reverse video.
            if self.no_color {
                let plain = Style::new().fg(Color::Reset);
                frame.buffer_mut().set_style(area, plain);
            }
        })?;
        Ok(())
    }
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
        let _ = execute!(io::stdout(), DisableBracketedPaste, leave, cursor::Show);
        let _ = terminal::disable_raw_mode();
    }
}

/// Reads events on a thread that runs until the process exits.
///
/// Crossterm does not report a closed terminal, but retries the read. [`Screen::draw`] detects it.
pub(super) fn read_input() -> io::Result<mpsc::Receiver<io::Result<Event>>> {
    let (sender, receiver) = mpsc::channel(64);
    std::thread::Builder::new()
        .spawn(move || while sender.blocking_send(event::read()).is_ok() {})?;
    Ok(receiver)
}
