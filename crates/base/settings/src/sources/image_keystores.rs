//! Reads the keystores that the images of Apache and Confluent configure by file names in a fixed folder.

use strom_config::Verdict;

use super::Assignment;
use super::env::secret_in;

const FOLDER: &str = "/etc/kafka/secrets";
/// The images' scripts use the other variables only if an advertised listener contains this.
const LISTENERS: &str = "KAFKA_ADVERTISED_LISTENERS";
const WITH_TLS: &str = "SSL://";

/// Variables whose file name becomes the value of the key, and variables whose file contains the value.
const STORES: [(&str, &str); 2] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
const PASSWORDS: [(&str, &str); 3] = [
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

pub(super) fn is_keystore_variable(variable: &str) -> bool {
    STORES
        .iter()
        .chain(&PASSWORDS)
        .any(|(known, _)| *known == variable)
}

/// Returns the equivalent configuration keys.
pub(super) fn assignments(env: &[(String, String)]) -> Vec<Assignment> {
    let value = |name: &str| {
        let found = env
            .iter()
            .find(|(known, value)| known == name && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    };
    if !value(LISTENERS).is_some_and(|listeners| listeners.contains(WITH_TLS)) {
        return Vec::new();
    }
    let path = |name: &str| value(name).map(|file| format!("{FOLDER}/{file}"));
    let place = |name: &str| format!("environment variable {name}");
    let stores = STORES
        .iter()
        .filter_map(|(name, key)| Some(Assignment::of_strom((*key).to_owned(), path(name)?, place(name))));
    let passwords = PASSWORDS.iter().filter_map(|(name, key)| {
        let path = path(name)?;
        Some(match secret_in(&path) {
            Ok(password) => Assignment::of_strom((*key).to_owned(), password, place(name)),
            Err(problem) => Assignment {
                key: (*key).to_owned(),
                value: path,
                place: place(name),
                verdict: Verdict::Wrong(problem),
            },
        })
    });
    stores.chain(passwords).collect()
}
