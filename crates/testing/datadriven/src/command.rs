//! The words of a command: positional arguments, options and flags.

use std::collections::BTreeMap;
use std::str::FromStr;

use strom_types::ErrorCode;

/// A command such as `commit g alice id=alice-1 t:0=5`.
pub struct Command<'a> {
    /// Positional arguments, the name of the command first.
    pub arguments: Vec<&'a str>,
    /// Options (`key=value`) and flags, which have an empty value.
    pub options: BTreeMap<&'a str, &'a str>,
}

impl<'a> Command<'a> {
    /// `flags` are the words that are options without a value. A word such as `topic:partition=5` is positional, since
    /// no option's name contains a colon.
    pub fn parse(line: &'a str, flags: &[&str]) -> Self {
        let mut command = Command {
            arguments: Vec::new(),
            options: BTreeMap::new(),
        };
        for word in line.split_whitespace() {
            match word.split_once('=') {
                Some((key, value)) if !key.contains(':') => {
                    command.options.insert(key, value);
                }
                _ if flags.contains(&word) => {
                    command.options.insert(word, "");
                }
                _ => command.arguments.push(word),
            }
        }
        command
    }

    /// The value of an option; empty if it is missing.
    pub fn text(&self, key: &str) -> String {
        self.option(key).unwrap_or_default()
    }

    pub fn option(&self, key: &str) -> Option<String> {
        self.options.get(key).map(|value| (*value).to_owned())
    }

    /// Panics if the option's value is not a number.
    pub fn number<T: FromStr>(&self, key: &str, default: T) -> T {
        match self.options.get(key) {
            Some(value) => value.parse().unwrap_or_else(|_| panic!("{key}={value}")),
            None => default,
        }
    }

    /// The items of a comma-separated option.
    pub fn list(&self, key: &str, default: &'a str) -> Vec<&'a str> {
        let value = self.options.get(key).copied().unwrap_or(default);
        value.split(',').filter(|item| !item.is_empty()).collect()
    }

    pub fn has_flag(&self, key: &str) -> bool {
        self.options.contains_key(key)
    }
}

/// The error code with Kafka's name, such as `NOT_COORDINATOR`. Panics if there is none.
pub fn error_named(name: &str) -> ErrorCode {
    let mut codes = ErrorCode::ALL.iter();
    *codes
        .find(|code| code.name() == name)
        .unwrap_or_else(|| panic!("no error {name}"))
}
