//! Finds passwords in the settings of connectors, and hides them.

use std::collections::{BTreeMap, BTreeSet};

/// Shown instead of a secret.
pub const HIDDEN: &str = "***";
/// Shorter values would also replace ordinary words in error messages.
const SEARCHED_CHARS_MIN: usize = 4;
/// Parts of the names of settings with secrets, in lower case. Plugins can also declare settings as passwords.
const SECRET_NAMES: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "credential",
    "private.key",
    "privatekey",
    "api.key",
    "apikey",
    "access.key",
    "accesskey",
    "account.key",
    "accountkey",
    "authorization",
    "connection.string",
    "sasl.jaas.config",
    "auth.user.info",
    "keystore.key",
];

/// The only settings that are shown if it is unknown which ones the plugin declares as passwords.
const PUBLIC_NAMES: &[&str] = &[
    "name",
    "connector.class",
    "tasks.max",
    "topics",
    "topics.regex",
    "key.converter",
    "value.converter",
    "header.converter",
    "errors.tolerance",
];

/// The secret settings of a connector.
#[derive(Clone, Debug, Default)]
pub(super) struct Secrets {
    keys: BTreeSet<String>,
    /// The longest ones first, because one secret can contain another.
    values: Vec<String>,
}

impl Secrets {
    /// `declared` are the settings that the plugin declares as passwords. `None` if they are unknown.
    pub(super) fn of(config: &BTreeMap<String, String>, declared: Option<&BTreeSet<String>>) -> Self {
        let is_secret = |key: &String, value: &str| match declared {
            Some(declared) => declared.contains(key) || is_secret_name(key) || has_authorization(value),
            None => !PUBLIC_NAMES.contains(&key.as_str()),
        };
        let mut secrets = Secrets::default();
        let mut public = BTreeSet::new();
        for (key, value) in config {
            if is_reference(value) {
                continue;
            }
            if is_secret(key, value) {
                secrets.keys.insert(key.clone());
                secrets.values.push(value.clone());
            } else {
                public.insert(value);
                let passwords = passwords_in(value).into_iter();
                secrets.values.extend(passwords.map(str::to_owned));
            }
        }
        // If the password is the same as the user's name, errors still show the name.
        secrets
            .values
            .retain(|value| value.chars().count() >= SEARCHED_CHARS_MIN && !public.contains(value));
        secrets.values.sort_by_key(|value| std::cmp::Reverse(value.len()));
        secrets
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.keys.contains(key)
    }

    /// The value of a setting without its secrets.
    pub(super) fn hide_value(&self, key: &str, value: &str) -> String {
        if self.contains(key) {
            return HIDDEN.to_owned();
        }
        let mut shown = value.to_owned();
        for password in passwords_in(value) {
            for (before, after) in [(":", "@"), ("=", "")] {
                let replaced = format!("{before}{HIDDEN}{after}");
                shown = shown.replace(&format!("{before}{password}{after}"), &replaced);
            }
        }
        shown
    }

    /// A text without the secrets, such as an error that quotes a setting.
    pub(super) fn hide_in(&self, text: &str) -> String {
        let mut shown = text.to_owned();
        for value in &self.values {
            if shown.contains(value.as_str()) {
                shown = shown.replace(value.as_str(), HIDDEN);
            }
        }
        shown
    }
}

pub(super) fn is_secret_name(key: &str) -> bool {
    let key = key.to_lowercase();
    SECRET_NAMES.iter().any(|name| key.contains(name))
}

/// Whether the value contains the HTTP header `Authorization`.
fn has_authorization(value: &str) -> bool {
    let value = value.to_lowercase();
    let rest = value.split_once("authorization").map(|(_, rest)| rest);
    rest.is_some_and(|rest| rest.trim_start_matches(['"', '\'', ' ']).starts_with([':', '=']))
}

/// Whether Connect reads the value from elsewhere: `${file:/etc/secrets:password}`.
fn is_reference(value: &str) -> bool {
    value.is_empty() || (value.starts_with("${") && value.ends_with('}'))
}

/// Passwords in URLs: `mongodb://ann:secret@host` and `jdbc:mysql://host/db?user=ann&password=secret`.
fn passwords_in(value: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for (_, rest) in value
        .match_indices("://")
        .filter_map(|(at, mark)| value.split_at_checked(at + mark.len()))
    {
        let authority = rest.split(['/', '?', '#', ' ', ',']).next().unwrap_or_default();
        let user = authority.rsplit_once('@').map(|(user, _)| user);
        found.extend(
            user.and_then(|user| user.split_once(':'))
                .map(|(_, password)| password),
        );
    }
    for parameter in value.split(['?', '&', ';']) {
        let pair = parameter.split_once('=').filter(|(key, _)| is_secret_name(key));
        found.extend(pair.map(|(_, password)| password));
    }
    found.retain(|password| !is_reference(password));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let pairs = pairs.iter();
        pairs
            .map(|&(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn secrets_are_hidden() {
        let config = config(&[
            ("connection.password", "hunter2"),
            ("aws.secret.access.key", "abc"),
            ("pin", "4711"),
            ("connection.user", "admin"),
            ("admin.password", "admin"),
            ("file.password", "${file:/etc/secrets:password}"),
            ("connection.url", "mongodb://ann:wonder@db:27017/shop"),
            ("jdbc", "jdbc:mysql://db/shop?user=ann&password=xy&ssl=true"),
            (
                "bus",
                "Endpoint=sb://bus/;SharedAccessKeyName=root;SharedAccessKey=abcd=",
            ),
            ("headers", "Authorization: Basic YW5u"),
            ("topics", "orders"),
        ]);
        let secrets = Secrets::of(&config, Some(&BTreeSet::from(["pin".to_owned()])));
        let shown: Vec<String> = config
            .iter()
            .map(|(key, value)| secrets.hide_value(key, value))
            .collect();
        assert_eq!(
            shown,
            [
                "***",
                "***",
                "Endpoint=sb://bus/;SharedAccessKeyName=***;SharedAccessKey=***",
                "***",
                "mongodb://ann:***@db:27017/shop",
                "admin",
                "${file:/etc/secrets:password}",
                "***",
                "jdbc:mysql://db/shop?user=ann&password=***&ssl=true",
                "***",
                "orders"
            ]
        );
        assert_eq!(
            secrets.hide_in("login of admin failed: hunter2 at mongodb://ann:wonder@db, abc"),
            "login of admin failed: *** at mongodb://ann:***@db, abc"
        );
    }

    #[test]
    fn unknown_settings_are_hidden() {
        let config = config(&[("pin", "4711"), ("topics", "orders")]);
        let secrets = Secrets::of(&config, None);
        assert_eq!(secrets.hide_value("pin", "4711"), "***");
        assert_eq!(secrets.hide_value("topics", "orders"), "orders");
        assert_eq!(
            secrets.hide_in("4711 was refused for orders"),
            "*** was refused for orders"
        );
    }
}
