//! Replaces the names of topics, groups, users, clients and hosts. A name always gets the same replacement.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;

use crate::admin_port::servers::Sample;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Kind {
    Topic,
    Group,
    User,
    Client,
    Host,
    /// A component of a path.
    Folder,
    /// A word in the value of a setting, which may be any name.
    Value,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Kind::Topic => "topic",
            Kind::Group => "group",
            Kind::User => "user",
            Kind::Client => "client",
            Kind::Host => "host",
            Kind::Folder => "folder",
            Kind::Value => "value",
        }
    }

    /// The kind of names in the field of this name in JSON, or in this label of a metric.
    fn behind(key: &str) -> Option<Self> {
        Some(match key {
            "topic" => Kind::Topic,
            "group" | "consumergroup" | "group_id" => Kind::Group,
            "user" | "principal" => Kind::User,
            "id" | "client_id" | "clientid" | "member_id" | "instance_id" | "transactional_id" => {
                Kind::Client
            }
            "host" | "rack" | "address" => Kind::Host,
            "subscribed_regex" => Kind::Value,
            _ => return None,
        })
    }
}

/// Common words that identify no one.
const WORDS: &str = "PLAINTEXT SSL SASL_PLAINTEXT SASL_SSL INTERNAL EXTERNAL CONTROLLER BROKER REPLICATION CLIENT DOCKER \
    PLAIN SCRAM-SHA-256 SCRAM-SHA-512 OAUTHBEARER GSSAPI User Group controller broker gateway console localhost true false none \
    null all delete compact producer uncompressed gzip snappy lz4 zstd CreateTime LogAppendTime durable page_cache required \
    requested TLSv1.2 TLSv1.3 PEM PKCS12 JKS info warn debug error trace json text unix http https read_committed \
    var lib etc opt srv mnt tmp data home kafka strom log logs";

/// Labels of metrics whose values are fixed words of Strom or Kafka.
const PLAIN_LABELS: &str = "id request error version roles partition le quantile kind state current_state reason code api role result level type \
    broker broker_id voter node path mechanism protocol unit";

/// A word that may be a name.
static WORD: LazyLock<Regex> = LazyLock::new(|| pattern(r"[\p{L}\p{N}_.@%+-]+"));
/// Text that may be an IP address. Times of day also match the pattern of IPv6 addresses.
static ADDRESS: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?:\d{1,3}\.){3}\d{1,3}|(?:[0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4}"));

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a pattern without a mistake")
}

#[derive(Debug)]
struct Pseudonym {
    shown: String,
    /// Whether the name is also replaced in messages.
    in_messages: bool,
}

#[derive(Debug, Default)]
pub(super) struct Names {
    known: BTreeMap<String, Pseudonym>,
    /// Names that are not a single word, such as some group ids.
    odd: Vec<(String, String)>,
    counts: BTreeMap<Kind, usize>,
}

fn is_plain(word: &str) -> bool {
    word.chars().all(|c| !c.is_alphabetic()) && !is_address(word)
        || WORDS.split_whitespace().any(|known| known == word)
}

fn is_address(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok()
}

/// Whether this is a loopback or unspecified address.
fn is_own(address: &str) -> bool {
    matches!(address, "0.0.0.0" | "::" | "::1") || address.starts_with("127.")
}

impl Names {
    /// Returns the replacement for a name. Internal topics of Kafka keep their names.
    pub(super) fn learn(&mut self, kind: Kind, name: &str) -> String {
        // Values contain words such as `consumer`, which messages need to stay readable.
        let in_messages = kind != Kind::Value || !name.chars().all(char::is_alphabetic);
        if let Some(known) = self.known.get_mut(name) {
            known.in_messages |= in_messages;
            return known.shown.clone();
        }
        if name.is_empty()
            || name.starts_with("__")
            || is_own(name)
            || (kind >= Kind::Folder && is_plain(name))
        {
            return name.to_owned();
        }
        let count = self.counts.entry(kind).or_default();
        *count += 1;
        let shown = format!("{}-{count}", kind.word());
        let known = Pseudonym {
            shown: shown.clone(),
            in_messages,
        };
        self.known.insert(name.to_owned(), known);
        if WORD.find(name).is_none_or(|word| word.len() < name.len()) {
            self.odd.push((name.to_owned(), shown.clone()));
        }
        shown
    }

    /// Replaces known names and all IP addresses in a message.
    pub(super) fn text(&mut self, text: &str) -> String {
        let mut clean = text.to_owned();
        for (name, shown) in &self.odd {
            if clean.contains(name.as_str()) {
                clean = clean.replace(name.as_str(), shown);
            }
        }
        let clean = WORD
            .replace_all(&clean, |found: &Captures<'_>| self.word(&found[0]))
            .into_owned();
        let addresses = |found: &Captures<'_>| match &found[0] {
            address if is_address(address) => self.learn(Kind::Host, address),
            other => other.to_owned(),
        };
        ADDRESS.replace_all(&clean, addresses).into_owned()
    }

    /// Replaces a known name. A partition number or a full stop may follow it.
    fn word(&self, word: &str) -> String {
        let mut ends = word
            .char_indices()
            .map(|(at, _)| at)
            .filter(|at| *at > 0)
            .collect::<Vec<_>>();
        ends.push(word.len());
        for end in ends.into_iter().rev() {
            let (name, rest) = word.split_at(end);
            let is_end = rest.chars().all(|c| c.is_ascii_digit() || matches!(c, '-' | '.'));
            match self.known.get(name).filter(|known| known.in_messages) {
                Some(known) if is_end => return format!("{}{rest}", known.shown),
                _ if !is_end => break,
                _ => {}
            }
        }
        word.to_owned()
    }

    /// Replaces all words except common ones, in a text whose words may all be names.
    pub(super) fn words(&mut self, kind: Kind, text: &str) -> String {
        let replaced = |found: &Captures<'_>| match &found[0] {
            address if is_address(address) => self.learn(Kind::Host, address),
            word => self.learn(kind, word),
        };
        WORD.replace_all(text, replaced).into_owned()
    }

    /// Replaces names in JSON, and learns names from fields that contain them. The values of `configs` may contain
    /// any name.
    pub(super) fn json(&mut self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(values) => values.iter_mut().for_each(|value| self.json(value)),
            Value::Object(entries) => {
                for (key, value) in entries {
                    match (Kind::behind(key), value) {
                        (Some(kind), Value::String(name)) => *name = self.learn(kind, name),
                        (None, Value::Object(configs)) if key == "configs" => {
                            for value in configs.values_mut() {
                                if let Value::String(text) = value {
                                    *text = self.words(Kind::Value, text);
                                }
                            }
                        }
                        (None, Value::Array(partitions)) if key == "partitions" => {
                            partitions.iter_mut().for_each(|name| self.partition(name));
                        }
                        (None, Value::String(path)) if matches!(key.as_str(), "path" | "file") => {
                            *path = self.words(Kind::Folder, path);
                        }
                        (_, value) => self.json(value),
                    }
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Replaces the topic in the name of a partition, such as `orders-3`.
    fn partition(&mut self, value: &mut Value) {
        match value.as_str().and_then(|name| name.rsplit_once('-')) {
            Some((topic, number)) => *value = format!("{}-{number}", self.learn(Kind::Topic, topic)).into(),
            None => self.json(value),
        }
    }

    /// Replaces names in OpenMetrics text.
    pub(super) fn metrics(&mut self, text: &str) -> String {
        let mut clean = String::with_capacity(text.len());
        for line in text.lines() {
            match Sample::of(line) {
                Some(sample) if !sample.labels.is_empty() => self.sample(&sample, &mut clean),
                _ => clean.push_str(line),
            }
            clean.push('\n');
        }
        clean
    }

    fn sample(&mut self, sample: &Sample<'_>, out: &mut String) {
        let labels: Vec<String> = sample
            .labels
            .iter()
            .map(|(label, value)| {
                let is_plain = PLAIN_LABELS.split_whitespace().any(|plain| plain == *label);
                let shown = match Kind::behind(label) {
                    _ if is_plain => (*value).to_owned(),
                    Some(kind) => self.learn(kind, value),
                    None => self.words(Kind::Value, value),
                };
                format!("{label}=\"{shown}\"")
            })
            .collect();
        out.push_str(&format!(
            "{}{{{}}} {}",
            sample.name,
            labels.join(","),
            sample.value
        ));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_name_gets_the_same_replacement_everywhere() {
        let mut names = Names::default();
        let mut topics = json!([
            {"topic": "orders", "configs": {"cleanup.policy": "compact", "x": "0:1,orders@corp"}},
            {"topic": "orders-2", "partitions": [[0, 1]]},
            {"topic": "__consumer_offsets"},
            {"group": "payments/eu 1", "members": [{"host": "10.1.2.3", "client_id": "alice-laptop"}]},
            {"principal": "User:alice", "partitions": ["orders-0", "returns-1"]},
        ]);
        names.json(&mut topics);
        let shown = json!([
            {"topic": "topic-1", "configs": {"cleanup.policy": "compact", "x": "0:1,value-1"}},
            {"topic": "topic-2", "partitions": [[0, 1]]},
            {"topic": "__consumer_offsets"},
            {"group": "group-1", "members": [{"host": "host-1", "client_id": "client-1"}]},
            {"principal": "user-1", "partitions": ["topic-1-0", "topic-3-1"]},
        ]);
        assert_eq!(topics, shown);
        for (text, clean) in [
            (
                "no leader: orders-0, orders-2-17.",
                "no leader: topic-1-0, topic-2-17.",
            ),
            ("payments/eu 1 is empty", "group-1 is empty"),
            (
                "10.1.2.3:9092, 10.9.9.9 or 127.0.0.1",
                "host-1:9092, host-2 or 127.0.0.1",
            ),
            ("fe80::1 and reorders", "host-3 and reorders"),
        ] {
            assert_eq!(names.text(text), clean);
        }
        assert_eq!(
            names.words(
                Kind::Value,
                "SASL_SSL://kafka-1.corp:9092,PLAINTEXT://0.0.0.0:9093;/var/lib/acme"
            ),
            "SASL_SSL://value-2:9092,PLAINTEXT://0.0.0.0:9093;/var/lib/value-3"
        );
        let metrics = "# HELP lag Of a group\nlag{consumergroup=\"payments/eu 1\",topic=\"orders\",partition=\"3\"} 7\nup 1\n";
        let shown = "# HELP lag Of a group\nlag{consumergroup=\"group-1\",topic=\"topic-1\",partition=\"3\"} 7\nup 1\n";
        assert_eq!(names.metrics(metrics), shown);
    }
}
