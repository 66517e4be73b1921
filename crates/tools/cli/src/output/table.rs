//! Tables for people. On a terminal they have its width, and keep their columns although a name is long.

use std::borrow::Cow;

use unicode_width::UnicodeWidthStr;

use super::escape::one_line;
use super::terminal::{Terminal, Tone};
use super::units::with_unit;
use super::wrap::{word_width_max, wrap, wrap_within};

const GAP: &str = "  ";
/// A column of text is not wrapped to less than this.
const WRAPPED_WIDTH_MIN: usize = 16;
/// Words up to this width, such as timestamps, are never broken.
const WHOLE_WORD_WIDTH_MAX: usize = 24;
/// The titles of columns whose values are words for a state.
const STATE_TITLES: [&str; 3] = ["STATE", "RESULT", "VERDICT"];

#[derive(Debug)]
pub(crate) struct Table {
    /// No header is printed if all titles are empty.
    titles: &'static [&'static str],
    rows: Vec<Vec<String>>,
    /// The titles of columns that a narrow terminal leaves out, the least important first.
    optional: &'static [&'static str],
    /// A column, and the tone of each of its cells.
    tones: Option<(usize, Vec<Tone>)>,
    /// A column with the values of the keys in the column before it.
    values: Option<usize>,
}

/// A column as it is drawn.
#[derive(Clone, Copy, Debug)]
struct Column {
    index: usize,
    width: usize,
    is_number: bool,
}

impl Table {
    pub(crate) fn new(titles: &'static [&'static str], mut rows: Vec<Vec<String>>) -> Self {
        for cell in rows.iter_mut().flatten() {
            if let Cow::Owned(escaped) = one_line(cell) {
                *cell = escaped;
            }
        }
        Self {
            titles,
            rows,
            optional: &[],
            tones: None,
            values: None,
        }
    }

    /// Lets a narrow terminal leave out these columns, the first one first.
    pub(crate) fn optional(self, titles: &'static [&'static str]) -> Self {
        Self {
            optional: titles,
            ..self
        }
    }

    /// Sets the tone of each cell in one column.
    pub(crate) fn toned(self, column: usize, tones: Vec<Tone>) -> Self {
        Self {
            tones: Some((column, tones)),
            ..self
        }
    }

    /// Lets a terminal add units to the values in `column`, whose keys are in the column before it.
    pub(crate) fn with_units(self, column: usize) -> Self {
        Self {
            values: Some(column),
            ..self
        }
    }

    /// The form for people: with units, if the table has a column for them.
    pub(super) fn readable(mut self) -> Self {
        let Some(column) = self.values else {
            return self;
        };
        for row in &mut self.rows {
            if let Some([.., key, value]) = row.get_mut(..=column) {
                *value = with_unit(key, value);
            }
        }
        self
    }

    /// The form for programs: all columns, and one line for each row.
    pub(super) fn plain(&self) -> String {
        let mut columns = self.columns(&[]);
        for column in &mut columns {
            column.is_number = false;
        }
        self.lines(&columns, None)
    }

    pub(super) fn draw(&self, terminal: Terminal) -> String {
        for left_out in 0..=self.optional.len() {
            let columns = self.columns(self.optional.get(..left_out).unwrap_or_default());
            if total_width(&columns) <= terminal.width {
                return self.lines(&columns, Some(terminal));
            }
        }
        let whole_words = self.narrowed_columns(terminal.width, false);
        match whole_words.or_else(|| self.narrowed_columns(terminal.width, true)) {
            Some(columns) => self.lines(&columns, Some(terminal)),
            None => self.paragraphs(terminal),
        }
    }

    fn columns(&self, left_out: &[&str]) -> Vec<Column> {
        let titles = self.titles.iter().enumerate();
        let shown = titles.filter(|(_, title)| !left_out.contains(title));
        let column = |(index, title): (usize, &&str)| {
            let widths = self.cells(index).map(UnicodeWidthStr::width);
            let mut known = self
                .cells(index)
                .filter(|cell| !matches!(*cell, "" | "-"))
                .peekable();
            Column {
                index,
                width: widths.chain([title.width()]).max().unwrap_or(0),
                is_number: known.peek().is_some() && known.all(is_number),
            }
        };
        shown.map(column).collect()
    }

    fn cells(&self, column: usize) -> impl Iterator<Item = &str> {
        let rows = self.rows.iter();
        rows.filter_map(move |row| row.get(column)).map(String::as_str)
    }

    /// The columns without the optional ones, after the widest columns of text were narrowed to fit. With `cuts_words`,
    /// a column can become narrower than its longest word. `None` = they are still too wide.
    fn narrowed_columns(&self, width: usize, cuts_words: bool) -> Option<Vec<Column>> {
        let mut columns = self.columns(self.optional);
        let width_min = |(position, column): (usize, &Column)| {
            let title = self.titles.get(column.index).map_or(0, |title| title.width());
            let word = self.cells(column.index).map(word_width_max).max().unwrap_or(0);
            let word = match (cuts_words, position) {
                (false, _) => word,
                (true, 0) => 0,
                (true, _) => word.min(WHOLE_WORD_WIDTH_MAX),
            };
            match column.is_number {
                true => column.width,
                false => word.max(title).max(WRAPPED_WIDTH_MIN),
            }
        };
        let widths_min: Vec<usize> = columns.iter().enumerate().map(width_min).collect();
        for _ in width..total_width(&columns) {
            let columns = columns.iter_mut().zip(&widths_min);
            let reducible = columns.filter(|(column, width_min)| column.width > **width_min);
            let (widest, _) = reducible.max_by_key(|(column, _)| column.width)?;
            widest.width -= 1;
        }
        Some(columns)
    }

    fn lines(&self, columns: &[Column], terminal: Option<Terminal>) -> String {
        let mut lines = Vec::new();
        if self.titles.iter().any(|title| !title.is_empty()) {
            let title = |column: &Column| {
                (
                    self.titles.get(column.index).copied().unwrap_or_default(),
                    Tone::Heading,
                )
            };
            push_row(columns, columns.iter().map(title), terminal, &mut lines);
        }
        let mut heading = None;
        for (at, row) in self.rows.iter().enumerate() {
            let cell = |column: &Column| {
                let cell = row.get(column.index).map(String::as_str).unwrap_or_default();
                (cell, self.tone(at, column.index, cell))
            };
            let mut cells: Vec<(&str, Tone)> = columns.iter().map(cell).collect();
            let previous = heading.take();
            // A long name in the first column stays whole, on a line above its rows.
            if let (Some(terminal), Some(column), Some((name, _))) =
                (terminal, columns.first(), cells.first_mut())
                && word_width_max(name) > column.width
            {
                heading = Some(*name);
                if heading != previous {
                    lines.extend(wrap(name, terminal.width));
                }
                *name = "";
            }
            push_row(columns, cells.into_iter(), terminal, &mut lines);
        }
        lines.join("\n")
    }

    fn tone(&self, row: usize, column: usize, cell: &str) -> Tone {
        let tones = self.tones.as_ref().filter(|(toned, _)| *toned == column);
        let is_state = || {
            self.titles
                .get(column)
                .is_some_and(|title| STATE_TITLES.contains(title))
        };
        match tones.and_then(|(_, tones)| tones.get(row)) {
            Some(tone) => *tone,
            None if is_state() => Tone::of_state(cell),
            None => Tone::Plain,
        }
    }

    /// A paragraph for each row, for terminals that are too narrow for columns.
    fn paragraphs(&self, terminal: Terminal) -> String {
        let mut lines = Vec::new();
        for (at, row) in self.rows.iter().enumerate() {
            for (column, (title, cell)) in self.titles.iter().zip(row).enumerate() {
                let is_first = column == 0;
                if cell.is_empty() && !is_first {
                    continue;
                }
                let label = match title.to_lowercase().replace('-', " ") {
                    title if is_first || title.is_empty() => String::new(),
                    title => format!("{title}: "),
                };
                let tone = match self.tone(at, column, cell) {
                    Tone::Plain if is_first => Tone::Heading,
                    tone => tone,
                };
                let indent = if is_first { "" } else { GAP };
                let room = terminal.width.saturating_sub(indent.len() + label.len());
                let wrapped = wrap(cell, room.max(1)).into_iter();
                lines.extend(wrapped.enumerate().map(|(number, text)| {
                    let label = if number == 0 { label.as_str() } else { GAP };
                    format!("{indent}{label}{}", terminal.paint(&text, tone))
                }));
            }
        }
        lines.join("\n")
    }
}

/// The width of all columns with the gaps between them.
fn total_width(columns: &[Column]) -> usize {
    let widths: usize = columns.iter().map(|column| column.width).sum();
    widths + GAP.len() * columns.len().saturating_sub(1)
}

/// Whether the cell is a number, which may have a unit such as `1.5 MiB`.
fn is_number(cell: &str) -> bool {
    let (number, unit) = cell.split_once(' ').unwrap_or((cell, ""));
    let digits = number.trim_start_matches(['+', '-']);
    digits.starts_with(|c: char| c.is_ascii_digit())
        && number.parse::<f64>().is_ok()
        && !unit.contains(|c: char| c.is_ascii_digit() || c == ' ')
}

/// Appends the lines of one row. A wrapped cell continues below its first line.
fn push_row<'a>(
    columns: &[Column],
    cells: impl Iterator<Item = (&'a str, Tone)>,
    terminal: Option<Terminal>,
    lines: &mut Vec<String>,
) {
    let cells: Vec<(Vec<String>, Tone)> = columns
        .iter()
        .zip(cells)
        .map(|(column, (cell, tone))| match cell.width() <= column.width {
            true => (vec![cell.to_owned()], tone),
            false => (wrap_within(cell, column.width), tone),
        })
        .collect();
    let height = cells.iter().map(|(cell, _)| cell.len()).max().unwrap_or(0);
    for number in 0..height {
        let mut line = String::new();
        for (column, (cell, tone)) in columns.iter().zip(&cells) {
            let text = cell.get(number).map(String::as_str).unwrap_or_default();
            let padding = " ".repeat(column.width.saturating_sub(text.width()));
            let text = terminal.map_or_else(|| text.to_owned(), |terminal| terminal.paint(text, *tone));
            match column.is_number {
                true => line.push_str(&(padding + &text)),
                false => line.push_str(&(text + &padding)),
            }
            line.push_str(GAP);
        }
        line.truncate(line.trim_end().len());
        lines.push(line);
    }
}

#[cfg(test)]
mod tests;
