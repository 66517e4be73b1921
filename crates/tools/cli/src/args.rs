//! Options that several commands share, and the types of their values.

mod command_line_options;
mod connection;
pub(crate) mod kubernetes;
pub(crate) mod node_ids;
pub(crate) mod partition_selection;
mod registry;
mod service;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use strom_java_regex::NameFilter;

pub(crate) use self::command_line_options::CommandLineOptions;
pub(crate) use self::connection::{
    CLIENT_ID, ChosenProfile, ConnectionArgs, LazyConnectionArgs, ProfileArgs,
};
pub(crate) use self::registry::RegistryArgs;
pub(crate) use self::service::ServiceArgs;
use crate::exit::Error;
use crate::kafka::address::AddressError;
use crate::kafka::admin::units::{bytes, milliseconds};
use crate::kafka::{Address, Bootstrap, Client};

/// 30 days.
const TIME_SPAN_MS_MAX: u64 = 30 * 86_400_000;

/// Addresses, comma-separated. An empty environment variable has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Addresses(pub(crate) Vec<Address>);

impl FromStr for Addresses {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        match text.trim() {
            "" => Ok(Self::default()),
            text => Ok(Self(text.parse::<Bootstrap>()?.0)),
        }
    }
}

/// A duration: a number with `ms`, `s`, `m`, `h` or `d`. Without a unit it is in milliseconds, as in Kafka's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeSpan(pub(crate) Duration);

impl FromStr for TimeSpan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse()? {
            Delay(Duration::ZERO) => Err(format!("{text:?} is out of range")),
            Delay(duration) => Ok(Self(duration)),
        }
    }
}

/// A duration like [`TimeSpan`] that can be 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delay(pub(crate) Duration);

impl FromStr for Delay {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ms = milliseconds(text)
            .ok_or_else(|| format!("{text:?} is not a duration: expected e.g. 250ms, 30s, 2m, 1h"))?;
        match ms {
            ..=TIME_SPAN_MS_MAX => Ok(Self(Duration::from_millis(ms))),
            _ => Err(format!("{text:?} is out of range")),
        }
    }
}

/// A number of bytes, optionally with `k`, `m`, `g` or `KiB`, `MiB`, `GiB` (powers of 1024).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ByteSize(pub(crate) usize);

impl FromStr for ByteSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let size =
            bytes(text).ok_or_else(|| format!("{text:?} is not a size: expected e.g. 100, 16k, 1MiB"))?;
        let size = usize::try_from(size).ok().filter(|size| *size <= 1 << 30);
        size.map(Self)
            .ok_or_else(|| format!("{text:?} is more than 1 GiB"))
    }
}

/// `key=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyValue {
    pub(crate) key: String,
    pub(crate) value: String,
}

impl KeyValue {
    pub(crate) fn parts(&self) -> (&str, &str) {
        (&self.key, &self.value)
    }
}

impl FromStr for KeyValue {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (key, value) = text
            .split_once('=')
            .ok_or_else(|| format!("{text:?}: expected KEY=VALUE"))?;
        if key.trim().is_empty() {
            return Err(format!("{text:?}: the key is empty"));
        }
        // Kafka's tools write lists as [a,b].
        let value = value
            .strip_prefix('[')
            .and_then(|v| v.strip_suffix(']'))
            .unwrap_or(value);
        Ok(Self {
            key: key.trim().to_owned(),
            value: value.to_owned(),
        })
    }
}

impl fmt::Display for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

/// Topic names, as arguments or with `--topic` as in Kafka's tools.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = true)]
pub(crate) struct TopicNames {
    /// Topic names
    #[arg(value_name = "TOPIC")]
    names: Vec<String>,
    /// Topic names, as an option like in Kafka's tools
    #[arg(long = "topic", short = 't', value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
}

impl TopicNames {
    /// The names in their order, without duplicates.
    pub(crate) fn list(&self) -> Vec<String> {
        let mut list: Vec<String> = Vec::new();
        for name in self.names.iter().chain(&self.topics) {
            if !list.contains(name) {
                list.push(name.clone());
            }
        }
        list
    }

    /// Reads the names as regular expressions, and replaces them with the topics that match, except internal ones.
    pub(crate) async fn expand(&mut self, client: &Client, may_be_empty: bool) -> Result<(), Error> {
        let patterns = self.list();
        let filter = NameFilter::new(&patterns, &[]).map_err(Error::Usage)?;
        let all = client.all_topics().await?;
        let matching = all
            .iter()
            .filter(|topic| !topic.internal && filter.selects(&topic.name));
        self.names = matching.map(|topic| topic.name.clone()).collect();
        self.topics.clear();
        if self.names.is_empty() && !may_be_empty {
            let message = format!("no topic matches {}", patterns.join(","));
            return Err(Error::failed(message, "`strom topic list` shows all topics"));
        }
        Ok(())
    }
}

/// One topic name, as an argument or with `--topic`.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct TopicName {
    /// Topic name
    #[arg(value_name = "TOPIC")]
    name: Option<String>,
    /// Topic name, as an option like in Kafka's tools
    #[arg(long = "topic", short = 't', value_name = "TOPIC")]
    topic: Option<String>,
}

impl TopicName {
    pub(crate) fn get(&self) -> &str {
        self.name.as_deref().or(self.topic.as_deref()).unwrap_or_default()
    }
}

/// Group ids, as arguments or with `--group`.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = true)]
pub(crate) struct GroupNames {
    /// Group ids
    #[arg(value_name = "GROUP")]
    names: Vec<String>,
    /// Group ids, as an option like in Kafka's tools
    #[arg(long = "group", short = 'g', value_name = "GROUP")]
    groups: Vec<String>,
}

impl GroupNames {
    pub(crate) fn list(&self) -> Vec<String> {
        self.names.iter().chain(&self.groups).cloned().collect()
    }
}

/// The confirmation of a change that released versions made without one.
#[derive(Args, Clone, Debug)]
pub(crate) struct Confirmation {
    /// Do not ask for confirmation; without a terminal, this is the default
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Lets scripts pass `--yes` to every command that changes a cluster, also if it asks no question.
#[derive(Args, Clone, Debug)]
pub(crate) struct NoConfirmation {
    #[arg(long = "yes", short = 'y', hide = true)]
    _yes: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_sizes_and_pairs_are_read() {
        for (text, ms) in [
            ("250ms", 250),
            ("30s", 30_000),
            ("2m", 120_000),
            ("1h", 3_600_000),
            ("1d", 86_400_000),
            ("77", 77),
        ] {
            assert_eq!(text.parse(), Ok(TimeSpan(Duration::from_millis(ms))), "{text}");
        }
        for (text, bytes) in [
            ("100", 100),
            ("16k", 16_384),
            ("1MiB", 1 << 20),
            ("2kb", 2048),
            ("1g", 1 << 30),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
        for bad in ["", "x", "-1", "0", "31d", "99999h", "s"] {
            assert!(bad.parse::<TimeSpan>().is_err(), "{bad:?}");
        }
        for text in ["0", "0ms", "0s"] {
            assert_eq!(text.parse(), Ok(Delay(Duration::ZERO)), "{text}");
        }
        for bad in ["", "k", "-1", "2g", "1.5m"] {
            assert!(bad.parse::<ByteSize>().is_err(), "{bad:?}");
        }
        let pair: KeyValue = "cleanup.policy=[compact,delete]".parse().unwrap();
        assert_eq!(pair.to_string(), "cleanup.policy=compact,delete");
        assert_eq!("a=b=c".parse::<KeyValue>().unwrap().value, "b=c");
        assert!("novalue".parse::<KeyValue>().is_err() && "=v".parse::<KeyValue>().is_err());
    }
}
