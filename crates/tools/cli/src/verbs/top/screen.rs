//! The contents of the screen, and how keys change it.

use super::keys::Key;
use super::snapshot::{Cell, Snapshot, Table};
use crate::output::one_line;

/// The lines that are not rows: status, tabs, column names and help.
const FRAME_LINES: usize = 4;
const NAME_CHARS_MIN: usize = 12;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Tab {
    #[default]
    Topics,
    Groups,
    Brokers,
}

const TABS: [(Tab, char, &str); 3] = [
    (Tab::Topics, 't', "topics"),
    (Tab::Groups, 'g', "groups"),
    (Tab::Brokers, 'b', "brokers"),
];

#[derive(Debug, Default)]
pub(super) struct Screen {
    tab: Tab,
    /// The column to sort by, or `None` for the order of the snapshot.
    sort: Option<usize>,
    is_reversed: bool,
    /// Number of rows above the first visible one.
    above: usize,
    /// Number of rows that were visible in the last frame.
    page: usize,
    search: String,
    /// Whether keys are added to the search text.
    is_searching: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) text: String,
    pub(super) is_marked: bool,
}

fn line(text: impl Into<String>) -> Line {
    Line {
        text: text.into(),
        is_marked: false,
    }
}

fn marked(text: String) -> Line {
    Line {
        text,
        is_marked: true,
    }
}

impl Screen {
    /// Handles a key. Returns `false` to exit.
    pub(super) fn press(&mut self, key: Key) -> bool {
        match key {
            Key::Leave => return false,
            Key::Escape => {
                self.search.clear();
                self.is_searching = false;
            }
            Key::Enter => self.is_searching = false,
            Key::Up => self.above = self.above.saturating_sub(1),
            Key::Down => self.above = self.above.saturating_add(1),
            Key::PageUp => self.above = self.above.saturating_sub(self.page),
            Key::PageDown => self.above = self.above.saturating_add(self.page),
            Key::Home => self.above = 0,
            Key::End => self.above = usize::MAX,
            Key::Backspace if self.is_searching => drop(self.search.pop()),
            Key::Letter(letter) if self.is_searching => {
                self.search.push(letter);
                self.above = 0;
            }
            Key::Tab => {
                let at = TABS.iter().position(|(tab, ..)| *tab == self.tab);
                let next = TABS.iter().cycle().nth(at.unwrap_or(0) + 1);
                self.show(next.map_or(Tab::Topics, |(tab, ..)| *tab));
            }
            Key::Backspace => {}
            Key::Letter(letter) => return self.command(letter),
        }
        true
    }

    fn command(&mut self, letter: char) -> bool {
        match letter {
            'q' => return false,
            '/' => self.is_searching = true,
            'r' => self.is_reversed = !self.is_reversed,
            's' => {
                self.sort = Some(self.sort.map_or(0, |column| column + 1));
                self.is_reversed = false;
            }
            letter => {
                if let Some((tab, ..)) = TABS.iter().find(|(_, key, _)| *key == letter) {
                    self.show(*tab);
                }
            }
        }
        true
    }

    fn show(&mut self, tab: Tab) {
        *self = Screen {
            tab,
            search: std::mem::take(&mut self.search),
            ..Screen::default()
        };
    }

    /// Draws the snapshot below `status`, for a terminal of this width and height.
    pub(super) fn draw(
        &mut self,
        snapshot: Option<&Snapshot>,
        status: &str,
        size: (usize, usize),
    ) -> Vec<Line> {
        let (width, height) = size;
        let mut lines = vec![line(one_line(status)), line(self.tabs())];
        self.page = height.saturating_sub(FRAME_LINES).max(1);
        if let Some(snapshot) = snapshot {
            let mut table = match self.tab {
                Tab::Topics => snapshot.topics(),
                Tab::Groups => snapshot.groups(),
                Tab::Brokers => snapshot.brokers(),
            };
            self.arrange(&mut table);
            lines.extend(layout(&table, self.sort, width));
        }
        lines.resize(height.saturating_sub(1).max(1), line(""));
        lines.push(line(self.help()));
        for line in &mut lines {
            line.text = cut(&line.text, width);
        }
        lines
    }

    fn tabs(&self) -> String {
        let name = |(tab, key, name): &(Tab, char, &str)| {
            let (open, close) = if *tab == self.tab { ('[', ']') } else { (' ', ' ') };
            format!("{open}{key} {name}{close}")
        };
        TABS.iter().map(name).collect::<Vec<_>>().join(" ")
    }

    fn help(&self) -> String {
        if self.is_searching {
            return format!("search: {}_", one_line(&self.search));
        }
        let found = match self.search.as_str() {
            "" => String::new(),
            search => format!("showing {:?}, Esc shows all   ", search),
        };
        format!("{found}s sort  r reverse  / search  q quit")
    }

    /// Sorts and filters the rows, and keeps the visible ones.
    fn arrange(&mut self, table: &mut Table) {
        let search = self.search.to_lowercase();
        let is_found = |row: &[Cell]| {
            let mut texts = row.iter().filter(|cell| matches!(cell, Cell::Text(_)));
            search.is_empty() || texts.any(|cell| cell.text().to_lowercase().contains(&search))
        };
        table.rows.retain(|row| is_found(row));
        self.sort = self.sort.filter(|column| *column < table.columns.len());
        if let Some(column) = self.sort {
            table.rows.sort_by(|a, b| match (a.get(column), b.get(column)) {
                (Some(a), Some(b)) => a.order(b),
                _ => std::cmp::Ordering::Equal,
            });
        }
        if self.is_reversed {
            table.rows.reverse();
        }
        self.above = self.above.min(table.rows.len().saturating_sub(self.page));
        table.rows.drain(..self.above);
        table.rows.truncate(self.page);
    }
}

/// Formats the header and the rows in columns. The first column gets the remaining width. Numbers are aligned to the
/// right.
fn layout(table: &Table, sort: Option<usize>, width: usize) -> Vec<Line> {
    let title = |(column, name): (usize, &&str)| match sort == Some(column) {
        true => format!("{name}*"),
        false => (*name).to_owned(),
    };
    let titles: Vec<String> = table.columns.iter().enumerate().map(title).collect();
    let cells = |row: &Vec<Cell>| -> Vec<String> {
        row.iter()
            .map(|cell| one_line(cell.text()).into_owned())
            .collect()
    };
    let rows: Vec<Vec<String>> = table.rows.iter().map(cells).collect();
    let columns = columns(table, &titles, &rows, width);
    let joined = |row: &Vec<String>| {
        let cells = columns
            .iter()
            .filter_map(|column| Some((column, row.get(column.index)?)));
        let cells = cells.map(|(column, text)| match (column.width, column.is_number) {
            (width, true) => format!("{text:>width$}"),
            (width, false) => format!("{:<width$}", cut(text, width)),
        });
        cells.collect::<Vec<_>>().join("  ")
    };
    let header = marked(format!("{:<width$}", joined(&titles)));
    [header]
        .into_iter()
        .chain(rows.iter().map(|row| line(joined(row))))
        .collect()
}

struct Column {
    index: usize,
    width: usize,
    is_number: bool,
}

/// The columns that fit into `width`, if the first one is cut.
fn columns(table: &Table, titles: &[String], rows: &[Vec<String>], width: usize) -> Vec<Column> {
    let column = |index: usize| {
        let texts = rows.iter().map(Vec::as_slice).chain([titles]);
        let widths = texts
            .filter_map(|row| row.get(index))
            .map(|text| text.chars().count());
        let mut cells = table.rows.iter().filter_map(|row| row.get(index));
        Column {
            index,
            width: widths.max().unwrap_or(0),
            is_number: index > 0 && cells.next().is_some_and(|cell| matches!(cell, Cell::Number(..))),
        }
    };
    let mut columns: Vec<Column> = (0..titles.len()).map(column).collect();
    let room_for_first = |columns: &[Column]| {
        let others: usize = columns.iter().skip(1).map(|column| column.width + 2).sum();
        width.saturating_sub(others)
    };
    for name in table.optional {
        let wanted = columns.first().map_or(0, |first| first.width.min(NAME_CHARS_MIN));
        if room_for_first(&columns) >= wanted {
            break;
        }
        columns.retain(|column| table.columns.get(column.index) != Some(name));
    }
    let room = room_for_first(&columns).max(NAME_CHARS_MIN);
    if let Some(first) = columns.first_mut() {
        first.width = first.width.min(room);
    }
    columns
}

/// Cuts the text to the width, with `…` at the end if it was longer.
fn cut(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    let kept = text.chars().take(width.saturating_sub(1));
    kept.chain(['…']).collect()
}

#[cfg(test)]
mod tests;
