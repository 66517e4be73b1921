//! Finds passwords in the settings of connectors, and hides them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Shown instead of a secret.
pub const HIDDEN: &str = "***";
/// Shorter values would also replace ordinary words in error messages.
const SEARCHED_CHARS_MIN: usize = 4;
/// Parts of the names of secrets, in lower case and without separators. Plugins can also declare settings as passwords.
const SECRET_NAMES: &[&str] = &[
    "password",
    "passwd",
    "pwd",
    "passphrase",
    "secret",
    "token",
    "credential",
    "signature",
    "cookie",
    "privatekey",
    "apikey",
    "accesskey",
    "accountkey",
    "sharedkey",
    "subscriptionkey",
    "datakey",
    "encryptionkey",
    "masterkey",
    "signingkey",
    "keyfile",
    "keystorekey",
    "authorization",
    "connectionstring",
    "sasljaasconfig",
    "authuserinfo",
];
/// Names of secrets only as whole words, because "assignment" contains "sig".
const SECRET_WORDS: [&str; 3] = ["pass", "sig", "sas"];
/// Names of secrets only as parameters of URLs.
const SECRET_PARAMETERS: [&str; 3] = ["key", "code", "auth"];

/// Settings that never contain secrets. All others may, because each plugin has its own names and formats.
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
    /// Whether the reader may not change the connector.
    is_public: bool,
}

impl Secrets {
    /// For users who may not change the connector.
    pub(super) fn of_public(config: &BTreeMap<String, String>) -> Self {
        Secrets {
            is_public: true,
            ..Self::of(config, None)
        }
    }

    /// `declared` are the settings that the plugin declares as passwords. With `None`, only [`PUBLIC_NAMES`]
    /// are shown.
    pub(super) fn of(config: &BTreeMap<String, String>, declared: Option<&BTreeSet<String>>) -> Self {
        let is_secret = |key: &String, value: &str| match declared {
            Some(declared) => declared.contains(key) || is_secret_name(key) || has_secret_field(value),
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
            }
            let passwords = passwords_in(value)
                .into_iter()
                .filter_map(|range| value.get(range));
            let parts = passwords.chain(secret_fields(value));
            secrets.values.extend(parts.map(str::to_owned));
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
        match self.contains(key) {
            true => HIDDEN.to_owned(),
            false => without_passwords(value),
        }
    }

    /// Errors can quote any part of a setting, and values from config providers. So the public gets no messages.
    pub(super) fn hide_in_trace(&self, trace: &str) -> String {
        if !self.is_public {
            return self.hide_in(trace);
        }
        let lines: Vec<&str> = trace.lines().filter_map(class_or_frame).collect();
        match lines.is_empty() {
            true => HIDDEN.to_owned(),
            false => lines.join("\n"),
        }
    }

    /// A text without the secrets, such as an error that quotes a setting.
    pub(super) fn hide_in(&self, text: &str) -> String {
        let mut shown = text.to_owned();
        for value in &self.values {
            if shown.contains(value.as_str()) {
                shown = shown.replace(value.as_str(), HIDDEN);
            }
        }
        // Passwords from config providers are not in the settings.
        let lines: Vec<String> = shown.split('\n').map(without_passwords).collect();
        lines.join("\n")
    }
}

/// The part of a line of a Java stack trace that names code.
fn class_or_frame(line: &str) -> Option<&str> {
    let is_name = |text: &str, others: &str| text.chars().all(|c| c.is_alphanumeric() || others.contains(c));
    if let Some(frame) = line.strip_prefix("\tat ") {
        let (method, place) = frame.strip_suffix(')')?.split_once('(')?;
        return (is_name(method, "._$/<>-") && is_name(place, "._$: ")).then_some(line);
    }
    let rest = line.strip_prefix("Caused by: ").unwrap_or(line);
    let class = rest.split(':').next()?;
    let is_class = is_name(class, "._$") && ["Exception", "Error"].iter().any(|word| class.contains(word));
    let end = line.len() - rest.len() + class.len();
    line.get(..end).filter(|_| is_class && class.contains('.'))
}

fn without_passwords(text: &str) -> String {
    let mut passwords = passwords_in(text);
    passwords.sort_by_key(|password| password.start);
    let (mut shown, mut copied) = (String::new(), 0);
    for password in passwords {
        if password.start > copied {
            shown.extend([text.get(copied..password.start).unwrap_or_default(), HIDDEN]);
        }
        copied = copied.max(password.end);
    }
    shown + text.get(copied..).unwrap_or_default()
}

pub(super) fn is_secret_name(key: &str) -> bool {
    let key = key.to_lowercase();
    let words: Vec<&str> = key
        .split(|character: char| !character.is_alphanumeric())
        .collect();
    let joined = words.concat();
    SECRET_NAMES.iter().any(|name| joined.contains(name))
        || words.iter().any(|word| SECRET_WORDS.contains(word))
}

/// Splits a text before the name at its end. Quotes and spaces after the name are dropped.
fn split_last_name(text: &str) -> (&str, &str) {
    let text = text.trim_end_matches(['"', '\'', '\\', ' ']);
    let before =
        text.trim_end_matches(|character: char| character.is_alphanumeric() || "_-.".contains(character));
    (before, text.strip_prefix(before).unwrap_or_default())
}

/// Whether the value contains a PEM key, or a secret as an HTTP header or JSON field: `X-API-Key: secret`.
fn has_secret_field(value: &str) -> bool {
    value.contains("PRIVATE KEY") || secret_fields(value).next().is_some()
}

/// The values of such headers and fields.
fn secret_fields(value: &str) -> impl Iterator<Item = &str> {
    value.match_indices(':').filter_map(move |(at, _)| {
        let (before, rest) = value.split_at_checked(at)?;
        let rest = is_secret_name(split_last_name(before).1).then_some(rest)?;
        let rest = rest.trim_start_matches([':', ' ', '"', '\'']);
        rest.split(['|', ',', ';', '"', '\'', '\n']).next()
    })
}

/// Whether Connect reads the whole value from elsewhere: `${file:/etc/secrets:password}`.
fn is_reference(value: &str) -> bool {
    let inner = value.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    value.is_empty() || inner.is_some_and(|inner| !inner.contains('}'))
}

/// The positions of passwords in URLs and connection strings. They can overlap.
fn passwords_in(value: &str) -> Vec<Range<usize>> {
    // `mongodb://ann:secret@host` and `jdbc:oracle:thin:ann/secret@host`
    let logins = [("://", ':'), ("jdbc:oracle:", '/')]
        .into_iter()
        .flat_map(|(mark, separator)| {
            let starts = value.match_indices(mark).map(move |(at, _)| at + mark.len());
            starts.filter_map(move |start| password_of_login(value, start, separator))
        });
    let parameters = value
        .match_indices('=')
        .filter_map(|(at, _)| secret_parameter(value, at));
    let is_literal = |range: &Range<usize>| value.get(range.clone()).is_some_and(|text| !is_reference(text));
    logins.chain(parameters).filter(is_literal).collect()
}

/// The password in `user:password@host`, which begins at `start`. Some drivers accept any character in it.
fn password_of_login(value: &str, start: usize, separator: char) -> Option<Range<usize>> {
    let url = value.get(start..)?.split("://").next()?;
    let (login, _) = url.rsplit_once('@')?;
    let (user, _) = login.split_once(separator)?;
    Some(start + user.len() + 1..start + login.len())
}

/// The value after the `=` at this position, if its name is that of a secret. If its end is uncertain, this is the rest
/// of the text.
fn secret_parameter(value: &str, equals_at: usize) -> Option<Range<usize>> {
    let (before, name) = split_last_name(value.get(..equals_at)?);
    if !is_secret_name(name) && !SECRET_PARAMETERS.contains(&name.to_lowercase().as_str()) {
        return None;
    }
    let start = equals_at + 1;
    let rest = value.get(start..)?;
    let len = match before.chars().next_back() {
        _ if rest.trim_start().starts_with(['{', '"', '\'']) => None,
        Some('?' | '&') => rest.find('&'),
        Some(';') => rest.find(';'),
        _ => None,
    };
    Some(start..start + len.unwrap_or(rest.len()))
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
    fn the_formats_of_drivers_and_services_are_recognized() {
        for (key, value, shown) in [
            (
                "url",
                "jdbc:oracle:thin:scott/tiger@db:1521/shop",
                "jdbc:oracle:thin:scott/***@db:1521/shop",
            ),
            (
                "url",
                "jdbc:oracle:thin:@//db:1521/shop",
                "jdbc:oracle:thin:@//db:1521/shop",
            ),
            (
                "url",
                "jdbc:databricks://db;UID=token;PWD=dapi1;ssl=1",
                "jdbc:databricks://db;UID=token;PWD=***;ssl=1",
            ),
            (
                "url",
                "jdbc:sqlserver://db;password={a;b}",
                "jdbc:sqlserver://db;password=***",
            ),
            (
                "url",
                "jdbc:db2://db/shop:password=a&b;",
                "jdbc:db2://db/shop:password=***",
            ),
            (
                "url",
                "https://api/?api_key=ab&sig=abcd&v=1",
                "https://api/?api_key=***&sig=***&v=1",
            ),
            ("url", "https://api/?key=ab", "https://api/?key=***"),
            (
                "url",
                "amqp://ann:a/b#ü@c@mq,amqp://mq2:5672",
                "amqp://ann:***@mq,amqp://mq2:5672",
            ),
            ("options", "host=db password=a b", "host=db password=***"),
            ("headers", "Accept: text/plain|X-API-Key: ab", "***"),
            ("body", r#"{"client_secret" : "ab"}"#, "***"),
            ("pem", "-----BEGIN PRIVATE KEY-----", "***"),
            ("transforms.hide.cipher_data_keys", "[]", "***"),
            ("db.pass", "${a}literal${b}", "***"),
            ("partition.assignment.strategy", "range", "range"),
        ] {
            let secrets = Secrets::of(&config(&[(key, value)]), Some(&BTreeSet::new()));
            assert_eq!(secrets.hide_value(key, value), shown);
        }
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

    #[test]
    fn traces_hide_parts_of_settings_and_values_of_providers() {
        let config = config(&[
            ("url", "jdbc:mysql://db/shop?password=${file:/etc/db:pw}"),
            ("headers", "Accept: text/plain|X-API-Key: KEY12345"),
        ]);
        let trace = "java.sql.SQLException: No driver for jdbc:mysql://db/shop?password=hunter2\n\
                     \tat java.sql/java.sql.DriverManager.getConnection(DriverManager.java:708)\n\
                     Caused by: java.lang.Error: refused\nX-API-Key: KEY12345";
        assert_eq!(
            Secrets::of(&config, Some(&BTreeSet::new())).hide_in_trace(trace),
            trace.replace("hunter2", HIDDEN).replace("KEY12345", HIDDEN)
        );
        let public = Secrets::of_public(&config);
        assert_eq!(
            public.hide_in_trace(trace),
            "java.sql.SQLException\n\
             \tat java.sql/java.sql.DriverManager.getConnection(DriverManager.java:708)\n\
             Caused by: java.lang.Error"
        );
        assert_eq!(public.hide_in_trace("hunter2\n\tat db (hunter2)"), HIDDEN);
    }
}
