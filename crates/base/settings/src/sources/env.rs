//! Reads environment variables in three dialects: `KAFKA_…` (image apache/kafka), `KAFKA_CFG_…` (Bitnami) and
//! `STROM_…`.
//!
//! In these names, `_` may stand for `.`, `_` or `-`. So they are looked up in the key registry.

use std::collections::BTreeMap;

use strom_config::{ConfigError, Kind, Scope, Verdict, registry, suggest};

use super::{Assignment, image_keystores, image_users, service_links};
use crate::text_file::read_text;

/// Variables of the images' scripts that contain the cluster id.
const CLUSTER_ID_NAMES: [&str; 3] = ["KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "CLUSTER_ID"];
/// Prefixes and suffixes of variables for Kafka's images and start scripts that are not configuration keys.
const SCRIPTS_PREFIXES: [&str; 4] = ["JMX_", "LOG4J_", "TOOLS_LOG4J_", "DAEMON_"];
const SCRIPTS_SUFFIXES: [&str; 7] = [
    "_OPTS",
    "_DIR",
    "HOME",
    "VERSION",
    "DEBUG",
    "CONF_FILE",
    "ENABLE_KRAFT",
];

/// In ascending precedence: if a key is set in two dialects, the later one applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Dialect {
    Apache,
    Bitnami,
    Strom,
}

/// Returns the assignments of all variables that look like configuration keys, in ascending precedence. An empty
/// variable counts as unset, because compose files often contain such variables.
pub(super) fn assignments(env: &[(String, String)], ignored: &[String]) -> Vec<Assignment> {
    let names = Names::new();
    let mut found: Vec<(Dialect, Assignment)> = env
        .iter()
        .filter(|(variable, value)| {
            !value.is_empty()
                && !ignored.contains(variable)
                && !service_links::is_service_variable(variable, value)
                && !image_users::is_user_variable(variable)
                && !image_keystores::is_keystore_variable(variable)
        })
        .filter_map(|(variable, value)| {
            let (dialect, rest) = dialect_of(variable)?;
            let place = format!("environment variable {variable}");
            Some((dialect, names.assignment(dialect, rest, value, place)?))
        })
        .collect();
    found.sort_by(|(a, x), (b, y)| (a, &x.place).cmp(&(b, &y.place)));
    let found = found.into_iter().map(|(_, assignment)| assignment);
    let mut all = image_keystores::assignments(env);
    all.extend(image_users::assignments(env));
    all.extend(found);
    all
}

/// Reads a secret from a file, without the newline at its end. Returns a message if that fails.
pub(super) fn secret_in(path: &str) -> Result<String, String> {
    let text = read_text(path).map_err(|error| format!("cannot read the file {path}: {error}"))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Returns the dialect, and the name without the prefix.
fn dialect_of(variable: &str) -> Option<(Dialect, &str)> {
    if CLUSTER_ID_NAMES.contains(&variable) {
        return Some((Dialect::Apache, variable));
    }
    if let Some(rest) = variable.strip_prefix("KAFKA_CFG_") {
        return Some((Dialect::Bitnami, rest));
    }
    if let Some(rest) = variable.strip_prefix("KAFKA_") {
        return Some((Dialect::Apache, rest));
    }
    variable.strip_prefix("STROM_").map(|rest| (Dialect::Strom, rest))
}

enum ResolvedKey {
    Key(String),
    /// The value is the name of a file with the secret.
    File(String),
}

/// All broker keys, by their names with `_` for each separator.
struct Names(BTreeMap<String, &'static str>);

impl Names {
    fn new() -> Self {
        let retired = registry()
            .all_retired()
            .filter(|retired| retired.scope == Scope::Broker);
        let names = registry()
            .broker_keys()
            .map(|key| key.name)
            .chain(retired.map(|retired| retired.name));
        Names(names.map(|name| (squash(name), name)).collect())
    }

    /// `None` if the variable is for a start script.
    fn assignment(&self, dialect: Dialect, rest: &str, value: &str, place: String) -> Option<Assignment> {
        Some(match self.resolve(dialect, rest) {
            Some(ResolvedKey::Key(key)) => Assignment::of_strom(key, value.to_owned(), place),
            Some(ResolvedKey::File(key)) => match secret_in(value) {
                Ok(secret) => Assignment::of_strom(key, secret, format!("the file named by {place}")),
                Err(problem) => Assignment {
                    key,
                    value: value.to_owned(),
                    place,
                    verdict: Verdict::Wrong(problem),
                },
            },
            None if dialect == Dialect::Apache && is_of_scripts(rest) => return None,
            None => {
                let problem = self.unknown(rest);
                Assignment {
                    key: rest.to_owned(),
                    value: value.to_owned(),
                    verdict: match dialect {
                        Dialect::Strom => Verdict::Wrong(problem),
                        Dialect::Apache | Dialect::Bitnami => Verdict::Unknown(problem),
                    },
                    place,
                }
            }
        })
    }

    fn resolve(&self, dialect: Dialect, rest: &str) -> Option<ResolvedKey> {
        if let Some(key) = self.key(dialect, rest) {
            return Some(ResolvedKey::Key(key));
        }
        let key = self.key(dialect, rest.strip_suffix("_FILE")?)?;
        let secret = registry()
            .get(Scope::Broker, &key)
            .is_some_and(|key| key.kind == Kind::Password);
        secret.then_some(ResolvedKey::File(key))
    }

    fn key(&self, dialect: Dialect, rest: &str) -> Option<String> {
        if CLUSTER_ID_NAMES.contains(&rest) {
            return Some("strom.cluster.id".to_owned());
        }
        let squashed = squash(rest.trim_matches('_'));
        let mut known = None;
        if dialect == Dialect::Strom {
            known = self.0.get(&format!("STROM_{squashed}"));
        }
        if let Some(name) = known.or_else(|| self.0.get(&squashed)) {
            return Some((*name).to_owned());
        }
        // The key may have a listener prefix, which is not in the registry.
        let spelled = match dialect {
            Dialect::Apache => spell_apache(rest),
            Dialect::Bitnami | Dialect::Strom => rest.replace('_', "."),
        };
        let spelled = spelled.to_ascii_lowercase();
        let is_key =
            spelled.starts_with("config.providers.") || registry().get(Scope::Broker, &spelled).is_some();
        is_key.then_some(spelled)
    }

    fn unknown(&self, rest: &str) -> String {
        let key = squash(rest).replace('_', ".").to_ascii_lowercase();
        let meant = match registry().require(Scope::Broker, &key) {
            Err(ConfigError::Unknown { suggestion, .. }) => suggestion,
            _ => None,
        };
        let with_prefix = format!("strom.{key}");
        match meant.or_else(|| suggest(&with_prefix, self.0.values().copied())) {
            Some(near) => format!("names no configuration key; did you mean {near}?"),
            None => "names no configuration key".to_owned(),
        }
    }
}

fn is_of_scripts(rest: &str) -> bool {
    SCRIPTS_PREFIXES.iter().any(|prefix| rest.starts_with(prefix))
        || SCRIPTS_SUFFIXES.iter().any(|suffix| rest.ends_with(suffix))
}

/// Converts to upper case, with one `_` for each sequence of separators.
fn squash(name: &str) -> String {
    let mut squashed = String::with_capacity(name.len());
    for letter in name.chars() {
        match letter {
            '.' | '-' | '_' if squashed.ends_with('_') => {}
            '.' | '-' | '_' => squashed.push('_'),
            other => squashed.push(other.to_ascii_uppercase()),
        }
    }
    squashed
}

/// The rule of the image apache/kafka: `___` is `-`, `__` is `_`, and `_` is `.`.
fn spell_apache(rest: &str) -> String {
    rest.replace("___", "-")
        .replace("__", "\u{0}")
        .replace('_', ".")
        .replace('\u{0}', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_follow_the_rule_of_the_apache_image() {
        assert_eq!(spell_apache("A_B__C___D"), "A.B_C-D");
        assert_eq!(squash("a.b__C-d"), "A_B_C_D");
    }

    #[test]
    fn a_byte_order_mark_is_no_part_of_a_secret() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [&b"a \n"[..], b"\xef\xbb\xbfa \r\n", b"\xff\xfea\0 \0\n\0"] {
            std::fs::write(file.path(), bytes).unwrap();
            assert_eq!(secret_in(file.path().to_str().unwrap()).unwrap(), "a ");
        }
    }
}
