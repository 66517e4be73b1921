//! Loads the static configuration of a process. In ascending precedence: presets, TOML files, `server.properties`
//! files, environment variables, flags.

mod env;
mod error;
mod image_keystores;
mod image_users;
mod listener_parts;
mod merge;
mod providers;
mod proxies;
mod service_links;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use strom_config::{Entries, SyntaxError, Verdict, judge, parse_properties, parse_toml};

pub use error::{LoadError, Mistake};

use crate::settings::{PRESET, Settings};

/// The sources of the configuration. Only the files named here are read.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// Values that the role sets itself, as `(key, value)`. They override only the defaults.
    pub presets: Vec<(String, String)>,
    /// TOML files. Later ones override earlier ones.
    pub toml: Vec<PathBuf>,
    /// `server.properties` files. Later ones override earlier ones.
    pub properties: Vec<PathBuf>,
    /// The process environment.
    pub env: Vec<(String, String)>,
    /// The names of `STROM_…` variables that are not configuration keys, such as those of the command line tools.
    pub ignored_env: Vec<String>,
    /// Values from the command line, as `(key, value)`.
    pub flags: Vec<(String, String)>,
}

/// A configured value, a description of its source for users, and whether it is valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    pub key: String,
    pub value: String,
    pub place: String,
    pub verdict: Verdict,
}

impl Assignment {
    /// An assignment in a file or variable of Kafka. Unknown keys are ignored, like in Kafka, because plugins, clients
    /// and other distributions use such keys.
    fn of_kafka(key: String, value: String, place: String) -> Self {
        let verdict = judge(&key, &value);
        Assignment {
            key,
            value,
            place,
            verdict,
        }
    }

    /// An assignment in a source that only Strom uses, where an unknown key is a mistake.
    fn of_strom(key: String, value: String, place: String) -> Self {
        let mut assignment = Self::of_kafka(key, value, place);
        if let Verdict::Unknown(problem) = assignment.verdict {
            assignment.verdict = Verdict::Wrong(problem);
        }
        assignment
    }
}

/// Reads, checks and merges all sources. Returns all mistakes at once.
pub fn load(sources: &Sources) -> Result<Settings, LoadError> {
    merge::merge(examine(sources)?)
}

/// Reads all sources in ascending precedence and checks each assignment on its own.
pub fn examine(sources: &Sources) -> Result<Vec<Assignment>, LoadError> {
    let given = |pairs: &[(String, String)], place: &str| -> Vec<Assignment> {
        let pairs = pairs.iter().cloned();
        pairs
            .map(|(key, value)| Assignment::of_strom(key, value, place.to_owned()))
            .collect()
    };
    // These variables are for all programs, so anything that is meant for Strom overrides them.
    let mut set = proxies::assignments(&sources.env);
    for path in &sources.toml {
        let entries = read(path, parse_toml)?.into_iter();
        set.extend(entries.map(|(key, value)| Assignment::of_strom(key, value, path.display().to_string())));
    }
    for path in &sources.properties {
        for (key, value) in read(path, parse_properties)? {
            let own = key.starts_with("strom.");
            let assignment = if own {
                Assignment::of_strom
            } else {
                Assignment::of_kafka
            };
            set.push(assignment(key, value, path.display().to_string()));
        }
    }
    let preset = listener_parts::preset(&sources.presets);
    // Applications also use variables such as `KAFKA_PORT`. They must not change the address of a role that has its
    // own.
    let (without_effect, environment): (Vec<_>, Vec<_>) =
        env::assignments(&sources.env, &sources.ignored_env)
            .into_iter()
            .partition(|assignment| preset.is_some() && listener_parts::is_part(&assignment.key));
    set.extend(environment);
    set.extend(given(&sources.flags, "the command line"));
    providers::fill_in(&mut set, &sources.env);
    listener_parts::join(&mut set, preset);
    let mut all = given(&sources.presets, PRESET);
    all.extend(without_effect);
    all.extend(set);
    Ok(all)
}

fn read(path: &Path, parse: fn(&[u8]) -> Result<Entries, SyntaxError>) -> Result<Entries, LoadError> {
    let bytes = std::fs::read(path).map_err(|source| LoadError::Read {
        path: path.to_owned(),
        source,
    })?;
    parse(&bytes).map_err(|problem| LoadError::Syntax {
        path: path.to_owned(),
        problem,
    })
}
