//! The terminal that a stream writes to: its width, and its colours for texts with a meaning.

use std::env;

/// The width of a terminal that reports none, as in some containers and CI systems.
const DEFAULT_WIDTH: usize = 80;

/// The meaning of a text, which a terminal shows with a colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tone {
    #[default]
    Plain,
    Heading,
    Good,
    Warning,
    Bad,
    /// Less important than the text around it.
    Faint,
}

impl Tone {
    /// The tone of a word for a state, as it appears in tables.
    pub(crate) fn of_state(word: &str) -> Self {
        match word {
            "healthy" | "active" | "online" | "up" | "ok" | "Stable" | "RUNNING" => Self::Good,
            "WARNING"
            | "fenced"
            | "cordoned"
            | "NotReady"
            | "PreparingRebalance"
            | "CompletingRebalance"
            | "Assigning"
            | "PAUSED"
            | "STOPPED"
            | "Reconciling" => Self::Warning,
            "unhealthy" | "FAILED" | "failed" | "missing" | "wrong" | "Dead" => Self::Bad,
            "skipped" | "unchanged" => Self::Faint,
            _ => Self::Plain,
        }
    }

    /// The parameters of the control sequence SGR (ECMA-48).
    const fn parameters(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Heading => Some("1"),
            Self::Good => Some("32"),
            Self::Warning => Some("33"),
            Self::Bad => Some("1;31"),
            Self::Faint => Some("2"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Terminal {
    /// Columns.
    pub(super) width: usize,
    pub(super) has_colours: bool,
    /// Whether programs can move the cursor.
    pub(super) has_cursor: bool,
}

impl Terminal {
    /// The terminal of this process.
    pub(super) fn of_process() -> Self {
        let width = crossterm::terminal::size().map_or(0, |(columns, _)| usize::from(columns));
        let no_color = env::var("NO_COLOR").is_ok_and(|value| !value.is_empty());
        Self::new(width, env::var("TERM").ok().as_deref(), no_color)
    }

    /// `term` is the variable TERM. `no_color` disables colours (<https://no-color.org>).
    fn new(width: usize, term: Option<&str>, no_color: bool) -> Self {
        let has_cursor = term.is_some_and(|term| !term.is_empty() && term != "dumb");
        Self {
            width: if width == 0 { DEFAULT_WIDTH } else { width },
            has_colours: has_cursor && !no_color,
            has_cursor,
        }
    }

    /// A terminal of this width without colours.
    #[cfg(test)]
    pub(crate) fn plain(width: usize) -> Self {
        Self::new(width, None, false)
    }

    /// The text in the colour of its tone.
    pub(crate) fn paint(self, text: &str, tone: Tone) -> String {
        match tone.parameters().filter(|_| self.has_colours && !text.is_empty()) {
            Some(parameters) => format!("\x1b[{parameters}m{text}\x1b[0m"),
            None => text.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_need_a_terminal_that_has_them() {
        let painted = |term, no_color| Terminal::new(0, term, no_color).paint("up", Tone::of_state("up"));
        assert_eq!(painted(Some("xterm"), false), "\x1b[32mup\x1b[0m");
        for (term, no_color) in [(Some("xterm"), true), (Some("dumb"), false), (None, false)] {
            assert_eq!(painted(term, no_color), "up", "{term:?} {no_color}");
        }
        assert_eq!(Terminal::new(0, None, false).width, 80);
    }
}
