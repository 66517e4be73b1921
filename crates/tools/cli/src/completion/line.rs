//! Finds out what the last word of a command line can be.

use clap::builder::{PossibleValue, StyledStr, ValueHint};
use clap::{Arg, Command};

/// The options that select a cluster.
const CONNECTION: [&str; 3] = ["bootstrap_server", "command_config", "profile"];
/// Commands whose argument is a new name.
const NEW_NAMES: [&str; 2] = ["topic create", "user add"];

/// Names that the cluster or the user has given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Names {
    Topics,
    Groups,
    Users,
    Profiles,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) word: String,
    pub(super) about: String,
}

impl Candidate {
    pub(super) fn new(word: impl Into<String>, about: Option<&StyledStr>) -> Self {
        let about = about.map(ToString::to_string).unwrap_or_default();
        Self {
            word: word.into(),
            about: about.lines().next().unwrap_or_default().to_owned(),
        }
    }
}

/// What the last word can be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Offer {
    Words(Vec<Candidate>),
    Path,
    Names {
        names: Names,
        /// The options that select the cluster.
        connection: Vec<String>,
        /// The part of the word before the name.
        prefix: String,
    },
}

/// A command line whose last word is being typed.
pub(super) struct Line<'a> {
    command: &'a Command,
    /// The option that the last word is a value of.
    option: Option<&'a Arg>,
    /// The number of arguments before the last word that are not options.
    arguments: usize,
    connection: Vec<String>,
    last: &'a str,
}

impl<'a> Line<'a> {
    /// `words` starts with the name of the program.
    pub(super) fn read(root: &'a Command, words: &'a [String]) -> Self {
        let mut line = Self {
            command: root,
            option: None,
            arguments: 0,
            connection: Vec::new(),
            last: "",
        };
        let Some((last, before)) = words.split_last() else {
            return line;
        };
        line.last = last;
        for word in before.iter().skip(1) {
            line.word(word);
        }
        line
    }

    fn word(&mut self, word: &str) {
        if let Some(option) = self.option.take() {
            return self.value(option, word);
        }
        if let Some(long) = word.strip_prefix("--") {
            let (name, value) = long
                .split_once('=')
                .map_or((long, None), |(name, value)| (name, Some(value)));
            match (self.long(name), value) {
                (Some(option), Some(value)) => self.value(option, value),
                (option, _) => self.option = option.filter(|option| !option.is_require_equals_set()),
            }
        } else if let Some(letters) = word.strip_prefix('-').filter(|letters| !letters.is_empty()) {
            self.letters(letters);
        } else if let Some(command) = self.command.find_subcommand(word) {
            (self.command, self.arguments) = (command, 0);
        } else {
            self.arguments += 1;
        }
    }

    /// Short options, such as `-yb`. The value of the last one may follow at once.
    fn letters(&mut self, letters: &str) {
        for (at, letter) in letters.char_indices() {
            let mut options = self.command.get_arguments();
            let Some(option) = options.find(|option| option.get_short() == Some(letter)) else {
                return;
            };
            if takes_value(option) {
                match letters
                    .get(at + letter.len_utf8()..)
                    .filter(|rest| !rest.is_empty())
                {
                    Some(value) => self.value(option, value),
                    None => self.option = Some(option),
                }
                return;
            }
        }
    }

    fn value(&mut self, option: &Arg, value: &str) {
        if CONNECTION.contains(&option.get_id().as_str()) {
            let long = option.get_long().unwrap_or_default();
            self.connection.push(format!("--{long}={value}"));
        }
    }

    /// The option with this name, if it takes a value.
    fn long(&self, name: &str) -> Option<&'a Arg> {
        let is_named = |option: &&Arg| {
            let aliases = option.get_all_aliases().unwrap_or_default();
            option.get_long() == Some(name) || aliases.contains(&name)
        };
        let mut options = self.command.get_arguments();
        options.find(is_named).filter(|option| takes_value(option))
    }

    pub(super) fn offer(&self) -> Offer {
        if let Some(option) = self.option {
            return self.values(option, "");
        }
        if self.last.starts_with('-') {
            let value = self.last.strip_prefix("--").and_then(|long| long.split_once('='));
            return match value.and_then(|(name, _)| Some((name, self.long(name)?))) {
                Some((name, option)) => self.values(option, &format!("--{name}=")),
                None => Offer::Words(self.options()),
            };
        }
        let commands = self.subcommands();
        if !commands.is_empty() {
            return Offer::Words(commands);
        }
        let arguments: Vec<&Arg> = self.command.get_positionals().collect();
        // The last argument may be repeated.
        match arguments.get(self.arguments).or(arguments.last()) {
            Some(argument) => self.values(argument, ""),
            None => Offer::Words(self.options()),
        }
    }

    /// The subcommands, unless an argument has taken their position.
    fn subcommands(&self) -> Vec<Candidate> {
        let shown = self
            .command
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let shown = shown.take_while(|_| self.arguments == 0);
        shown
            .map(|command| Candidate::new(command.get_name(), command.get_about()))
            .collect()
    }

    fn options(&self) -> Vec<Candidate> {
        let shown = self
            .command
            .get_arguments()
            .filter(|option| !option.is_hide_set());
        shown
            .filter_map(|option| {
                Some(Candidate::new(
                    format!("--{}", option.get_long()?),
                    option.get_help(),
                ))
            })
            .collect()
    }

    /// The values of an option or argument. `prefix` is the part of the last word before the value.
    fn values(&self, option: &Arg, prefix: &str) -> Offer {
        let possible = option.get_possible_values();
        if !possible.is_empty() {
            let shown = possible.iter().filter(|value| !value.is_hide_set());
            let word = |value: &PossibleValue| {
                Candidate::new(format!("{prefix}{}", value.get_name()), value.get_help())
            };
            return Offer::Words(shown.map(word).collect());
        }
        match self.names(option) {
            Some(names) => Offer::Names {
                names,
                connection: self.connection.clone(),
                prefix: self.up_to_name(option, prefix),
            },
            None if is_path(option) => Offer::Path,
            None => Offer::Words(Vec::new()),
        }
    }

    /// In a list such as `a,b,c`, only the last name is being typed.
    fn up_to_name(&self, option: &Arg, prefix: &str) -> String {
        let list = option
            .get_value_delimiter()
            .and_then(|comma| self.last.rfind(comma));
        let typed = list.and_then(|comma| self.last.get(..=comma));
        typed.unwrap_or(prefix).to_owned()
    }

    fn names(&self, option: &Arg) -> Option<Names> {
        let command = self.command.get_bin_name().unwrap_or_default();
        if option.is_positional() && NEW_NAMES.iter().any(|new| command.ends_with(new)) {
            return None;
        }
        match value_name(option) {
            "TOPIC" | "TOPIC[:P,P]" => Some(Names::Topics),
            "GROUP" => Some(Names::Groups),
            "USER" => Some(Names::Users),
            "PROFILE" => Some(Names::Profiles),
            _ => None,
        }
    }
}

fn takes_value(option: &Arg) -> bool {
    option.get_num_args().is_some_and(|count| count.takes_values())
}

fn value_name(option: &Arg) -> &str {
    let names = option.get_value_names().unwrap_or_default();
    names.first().map_or("", |name| name.as_str())
}

fn is_path(option: &Arg) -> bool {
    let name = value_name(option);
    option.get_value_hint() == ValueHint::AnyPath || name.starts_with("FILE") || name == "DIR"
}

/// Joins words that bash has split at `=` and `:`. Also returns the part of the last word that bash does not replace.
pub(super) fn join_split_words(words: &[String]) -> (Vec<String>, String) {
    let mut joined: Vec<String> = Vec::new();
    let mut kept = String::new();
    let mut continues = false;
    for word in words {
        let is_mark = !word.is_empty() && word.chars().all(|c| matches!(c, '=' | ':'));
        match joined.last_mut().filter(|_| is_mark || continues) {
            Some(last) => {
                kept = if is_mark {
                    format!("{last}{word}")
                } else {
                    last.clone()
                };
                last.push_str(word);
            }
            None => {
                kept.clear();
                joined.push(word.clone());
            }
        }
        continues = is_mark;
    }
    (joined, kept)
}

#[cfg(test)]
mod tests;
