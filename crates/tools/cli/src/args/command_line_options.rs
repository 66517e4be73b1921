//! Distinguishes options on the command line from environment variables and defaults.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches, Id};

/// Options, and the names of those that are on the command line.
#[derive(Clone, Debug)]
pub(crate) struct CommandLineOptions<T> {
    pub(crate) options: T,
    names: Vec<Id>,
}

impl<T> CommandLineOptions<T> {
    /// Whether the option of this field is on the command line.
    pub(crate) fn has(&self, field: &str) -> bool {
        self.names.iter().any(|name| name == field)
    }
}

impl<T: FromArgMatches> FromArgMatches for CommandLineOptions<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_typed = |name: &&Id| matches.value_source(name.as_str()) == Some(ValueSource::CommandLine);
        Ok(Self {
            names: matches.ids().filter(is_typed).cloned().collect(),
            options: T::from_arg_matches(matches)?,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl<T: Args> Args for CommandLineOptions<T> {
    fn group_id() -> Option<Id> {
        T::group_id()
    }

    fn augment_args(command: Command) -> Command {
        T::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        T::augment_args_for_update(command)
    }
}
