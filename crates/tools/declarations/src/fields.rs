//! Reads the fields of a resource, and rejects unknown names and wrong types.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use strom_config::suggest;

use crate::document::{Entry, Node, Position, Value};
use crate::error::Error;

/// The file and position of a declaration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) file: Arc<str>,
    pub(crate) position: Position,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.position {
            Position::Line(line) => write!(f, "{}:{line}", self.file),
            Position::Path(path) if path.is_empty() => f.write_str(&self.file),
            Position::Path(path) => f.write_str(path),
        }
    }
}

impl Location {
    pub(crate) fn wrong(&self, what: impl fmt::Display) -> Error {
        Error::Invalid(format!("{self}: {what}"))
    }
}

/// A value and its location.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WithLocation<T> {
    pub(crate) location: Location,
    pub(crate) value: T,
}

/// A node of a file.
#[derive(Clone, Copy)]
pub(crate) struct Field<'a> {
    file: &'a Arc<str>,
    node: &'a Node,
}

impl<'a> Field<'a> {
    pub(crate) fn new(file: &'a Arc<str>, node: &'a Node) -> Self {
        Field { file, node }
    }

    pub(crate) fn location(&self) -> Location {
        Location {
            file: Arc::clone(self.file),
            position: self.node.position.clone(),
        }
    }

    pub(crate) fn text(&self) -> Result<&'a str, Error> {
        match &self.node.value {
            Value::Scalar { text, .. } if !self.node.is_null() => Ok(text),
            _ => Err(self.location().wrong("expected a string")),
        }
    }

    pub(crate) fn parsed<T: FromStr<Err: fmt::Display>>(&self) -> Result<T, Error> {
        let text = self.text()?;
        let wrong = |error| self.location().wrong(format!("{text:?}: {error}"));
        text.parse().map_err(wrong)
    }

    pub(crate) fn items(&self) -> Result<Vec<Field<'a>>, Error> {
        match &self.node.value {
            Value::List(items) => Ok(items.iter().map(|node| Field::new(self.file, node)).collect()),
            _ => Err(self.location().wrong("expected a list")),
        }
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.node.value, Value::List(_))
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.node.value, Value::Map(_))
    }

    /// All entries of a map, with any keys.
    pub(crate) fn entries(&self) -> Result<Vec<(&'a Entry, Field<'a>)>, Error> {
        let field = |entry: &'a Entry| (entry, Field::new(self.file, &entry.value));
        match &self.node.value {
            Value::Map(entries) => Ok(entries.iter().map(field).collect()),
            _ if self.node.is_null() => Ok(Vec::new()),
            _ => Err(self.location().wrong("expected KEY: VALUE")),
        }
    }

    /// The field with this key, if this is a map that has it.
    pub(crate) fn child(&self, key: &str) -> Option<Field<'a>> {
        let mut entries = self.entries().ok()?.into_iter();
        entries
            .find(|(entry, _)| same_word(&entry.key, key))
            .map(|(_, field)| field)
    }

    /// The text below a path of keys, if there is one.
    pub(crate) fn text_at(&self, path: &[&str]) -> Option<&'a str> {
        path.iter()
            .try_fold(*self, |field, key| field.child(key))?
            .text()
            .ok()
    }

    pub(crate) fn is_null(&self) -> bool {
        self.node.is_null()
    }

    /// The entries of a map that may have only these keys. `topicName` and `topic_name` are the same key.
    pub(crate) fn fields(&self, known: &[&'static str]) -> Result<Fields<'a>, Error> {
        let mut fields = Vec::new();
        for (entry, field) in self.entries()? {
            let name = known.iter().find(|name| same_word(name, &entry.key));
            let location = Location {
                position: entry.position.clone(),
                ..self.location()
            };
            let name = name.ok_or_else(|| location.wrong(unknown(&entry.key, known)))?;
            fields.push((*name, field));
        }
        Ok(Fields {
            location: self.location(),
            fields,
        })
    }
}

/// The known name that `key` is most likely a typo of.
pub(crate) fn similar<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    let lower: Vec<String> = known.iter().map(|name| name.to_ascii_lowercase()).collect();
    let near = suggest(key, lower.iter().map(String::as_str))?;
    known.iter().copied().find(|name| name.eq_ignore_ascii_case(near))
}

pub(crate) fn unknown(key: &str, known: &[&str]) -> String {
    match similar(key, known) {
        Some(near) => format!("{key} is unknown; did you mean {near}?"),
        None => format!("{key} is unknown; expected {}", known.join(", ")),
    }
}

/// Whether two names are equal, ignoring case, `-` and `_`.
pub(crate) fn same_word(a: &str, b: &str) -> bool {
    let letters = |text: &str| -> String {
        let letters = text.chars().filter(|c| !matches!(c, '-' | '_'));
        letters.map(|c| c.to_ascii_lowercase()).collect()
    };
    letters(a) == letters(b)
}

pub(crate) struct Fields<'a> {
    pub(crate) location: Location,
    fields: Vec<(&'static str, Field<'a>)>,
}

impl<'a> Fields<'a> {
    /// The field with this name, unless it is null.
    pub(crate) fn get(&self, name: &str) -> Option<Field<'a>> {
        let found = self.fields.iter().find(|(known, _)| *known == name);
        found
            .map(|(_, field)| *field)
            .filter(|field| !field.node.is_null())
    }

    pub(crate) fn require(&self, name: &str) -> Result<Field<'a>, Error> {
        self.get(name)
            .ok_or_else(|| self.location.wrong(format!("{name} is missing")))
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<&'a str>, Error> {
        self.get(name).map(|field| field.text()).transpose()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&'static str, Field<'a>)> + '_ {
        self.fields.iter().copied()
    }
}
