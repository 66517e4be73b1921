//! Switches the terminal to the screen of `strom top`, and always restores it.

use std::io::{self, Write};
use std::panic;

use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::style::{Attribute, Print, SetAttribute};
use crossterm::terminal::{
    BeginSynchronizedUpdate, Clear, ClearType, DisableLineWrap, EnableLineWrap, EndSynchronizedUpdate,
    EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode, size,
};
use crossterm::{execute, queue};

use super::screen::Line;

pub(super) struct Terminal;

impl Terminal {
    pub(super) fn enter() -> io::Result<Self> {
        // Restore the terminal before a panic prints its message, so that the message stays visible.
        let print_message = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            restore();
            print_message(info);
        }));
        enable_raw_mode()?;
        let terminal = Terminal;
        execute!(io::stdout(), EnterAlternateScreen, Hide, DisableLineWrap)?;
        Ok(terminal)
    }

    /// Columns and lines.
    pub(super) fn size(&self) -> (usize, usize) {
        // Some terminals report no size.
        let known = size().ok().filter(|(width, height)| *width > 0 && *height > 0);
        let (width, height) = known.unwrap_or((80, 24));
        (usize::from(width), usize::from(height))
    }

    pub(super) fn show(&self, lines: &[Line]) -> io::Result<()> {
        let mut out = io::stdout().lock();
        out.write_all(&frame(lines)?)?;
        out.flush()
    }
}

/// Each line is cleared before it is printed. After a line with the full width, the cursor stays on its last character,
/// and clearing would erase that.
fn frame(lines: &[Line]) -> io::Result<Vec<u8>> {
    let mut frame = Vec::new();
    queue!(frame, BeginSynchronizedUpdate)?;
    for (row, line) in (0..).zip(lines) {
        queue!(frame, MoveTo(0, row), Clear(ClearType::UntilNewLine))?;
        if line.is_marked {
            queue!(frame, SetAttribute(Attribute::Reverse))?;
        }
        queue!(frame, Print(&line.text), SetAttribute(Attribute::Reset))?;
    }
    queue!(frame, EndSynchronizedUpdate)?;
    Ok(frame)
}

impl Drop for Terminal {
    fn drop(&mut self) {
        restore();
    }
}

/// Errors are ignored, since there is no way to report them.
fn restore() {
    let _ = execute!(io::stdout(), EnableLineWrap, Show, LeaveAlternateScreen);
    let _ = disable_raw_mode();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_digit_of_a_line_is_not_erased() {
        let line = Line {
            text: "orders  4901".to_owned(),
            is_marked: false,
        };
        let frame = String::from_utf8(frame(&[line]).unwrap()).unwrap();
        let (before, after) = frame.split_once("orders  4901").unwrap();
        assert!(before.ends_with("\x1b[K"), "{frame:?}");
        assert!(!after.contains(['K', 'J']), "{frame:?}");
    }
}
