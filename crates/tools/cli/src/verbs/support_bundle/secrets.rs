//! Removes secrets from texts. It recognizes them by the name before them, by their format, or because their value is
//! known.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

const HIDDEN: &str = "(hidden)";
/// Shorter known secrets are not replaced everywhere, since they would match ordinary text. The name before them
/// still hides them.
const KNOWN_CHARS_MIN: usize = 6;

/// Parts of the names of secret keys. The login module of PLAIN stores the password of a user as `user_NAME`.
const NAMES: &str = "password|passwd|passphrase|pwd|secret|credential|token|jaas|api[._-]?key|access[._-]?key|\
    private[._-]?key|keystore[._-]?key|authorization|cookie|salt|stored[._-]?key|server[._-]?key|basic[._-]?auth|\\buser_";

static SECRET_KEY: LazyLock<Regex> = LazyLock::new(|| pattern(&format!("(?i)(?:{NAMES})")));

/// Formats of secrets, and their replacements.
static FORMS: LazyLock<[(Regex, &str); 4]> = LazyLock::new(|| {
    [
        (
            pattern(r"(?s)-----BEGIN [A-Z0-9 ]+-----.*?(?:-----END [A-Z0-9 ]+-----|\z)"),
            HIDDEN,
        ),
        (pattern(r#"://[^\s"'<>]*@"#), "://(hidden)@"),
        (pattern(r"(?i)\b(bearer) +[A-Za-z0-9._~+/=-]{6,}"), "$1 (hidden)"),
        // Replace the rest of the line, since the end of the secret is unknown.
        (
            pattern(&format!(
                r#"(?i)((?:{NAMES})[\w.-]*[\\"']*\s*(?:=>|=|:)|--[\w-]*(?:{NAMES})[\w-]*) *[^\s][^\n]*"#
            )),
            "$1(hidden)",
        ),
    ]
});

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a pattern without a mistake")
}

/// Whether the name of a key indicates a secret value.
pub(super) fn is_secret(key: &str) -> bool {
    SECRET_KEY.is_match(key)
}

#[derive(Debug, Default)]
pub(super) struct Scrubber {
    known: Option<Regex>,
}

impl Scrubber {
    /// `known` has values that are secrets or contain secrets, such as a JAAS configuration.
    pub(super) fn new<'a>(known: impl Iterator<Item = &'a str>) -> Self {
        let parts = pattern(r#"=\s*"([^"]+)"|=\s*([^\s";]+)"#);
        let mut secrets = Vec::new();
        for text in known {
            secrets.push(text.trim());
            let found = parts
                .captures_iter(text)
                .filter_map(|part| part.get(1).or(part.get(2)));
            secrets.extend(found.map(|part| part.as_str()));
        }
        secrets.retain(|secret| secret.chars().count() >= KNOWN_CHARS_MIN);
        // Longer secrets first, since they may contain shorter ones.
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        let all: Vec<String> = secrets.into_iter().map(regex::escape).collect();
        Scrubber {
            // If the pattern is too long, secrets are still hidden by their name and format.
            known: Some(all.join("|"))
                .filter(|all| !all.is_empty())
                .and_then(|all| Regex::new(&all).ok()),
        }
    }

    pub(super) fn text(&self, text: &str) -> String {
        let mut clean = text.to_owned();
        let known = self.known.iter().map(|known| (known, HIDDEN));
        for (form, instead) in known.chain(FORMS.iter().map(|(form, instead)| (form, *instead))) {
            if form.is_match(&clean) {
                clean = form.replace_all(&clean, instead).into_owned();
            }
        }
        clean
    }

    /// Removes secrets from all strings, and replaces the values of secret keys.
    pub(super) fn json(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(values) => values.iter_mut().for_each(|value| self.json(value)),
            Value::Object(entries) => {
                for (key, value) in entries {
                    if is_secret(key) && !value.is_null() {
                        *value = HIDDEN.into();
                    } else {
                        self.json(value);
                    }
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_however_they_are_written() {
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" \
                    password=\"from jaas\" user_bob=\"bobs-own\";";
        let scrubber = Scrubber::new(["known-value", jaas].into_iter());
        for text in [
            "ssl.keystore.password=hunter2 and more",
            "ssl.key.password = hunter2;hunter2",
            "listener.name.a.plain.sasl.jaas.config=X required\tpassword='hunter2';",
            r#"{"password": "hunter2"}"#,
            r#"{\"Password\":\"hunter2\"}"#,
            "user_alice=\"hunter2\"",
            "--admin-password hunter2",
            "the file has known-value in it",
            "x from jaas y",
            "bobs-own",
            "https://user:hunter2@example.com/path",
            "https://hunter2@example.com",
            "Authorization: Basic aHVudGVyMg==",
            "it was sent Bearer aHVudGVyMg",
            "SCRAM-SHA-256=[salt=aHVudGVyMg,stored_key=aHVudGVyMg,server_key=aHVudGVyMg]",
            "a -----BEGIN PRIVATE KEY-----\naHVudGVyMg\n-----END PRIVATE KEY----- b",
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\naHVudGVyMg",
        ] {
            let clean = scrubber.text(text);
            for secret in ["hunter2", "aHVudGVyMg", "known-value", "from jaas", "bobs-own"] {
                assert!(!clean.contains(secret), "{text}: {clean}");
            }
        }
    }

    #[test]
    fn what_is_no_secret_stays() {
        let scrubber = Scrubber::new(["ab"].into_iter());
        for text in [
            "listeners=PLAINTEXT://kafka-1:9092,SSL://:9093",
            "kafka_topic_partitions{topic=\"able\"} 3",
            "no broker leads 3 partitions: orders-1, orders-2",
        ] {
            assert_eq!(scrubber.text(text), text);
        }
        let mut value =
            serde_json::json!({"ssl.key.password": ["x"], "token": null, "at": "http://u@h/", "n": 3});
        scrubber.json(&mut value);
        let clean = serde_json::json!({"ssl.key.password": "(hidden)", "token": null, "at": "http://(hidden)@h/", "n": 3});
        assert_eq!(value, clean);
    }
}
