//! `kafka-get-offsets`: prints `topic:partition:offset` for each partition.

use std::collections::BTreeSet;

use clap::Args;
use strom_java_regex::{BacktrackLimit, JavaRegex};

use crate::exit::Error;
use crate::kafka::consume::offsets::{EARLIEST, LATEST, OffsetSpecs};
use crate::kafka::{Client, TopicPartition};
use crate::output::{Block, Output};

/// The special timestamps of the protocol (KIP-734, KIP-405, KIP-1005, KIP-1023).
const SPECIAL: [(&str, i64); 6] = [
    ("latest", LATEST),
    ("earliest", EARLIEST),
    ("max-timestamp", -3),
    ("earliest-local", -4),
    ("latest-tiered", -5),
    ("earliest-pending-upload", -6),
];

#[derive(Args, Clone, Debug)]
pub(super) struct GetOffsets {
    /// Topic, or a regular expression for several topics
    #[arg(long, value_parser = JavaRegex::new, conflicts_with = "topic_partitions")]
    topic: Option<JavaRegex>,
    #[arg(
        long,
        value_name = "N,N",
        value_delimiter = ',',
        conflicts_with = "topic_partitions"
    )]
    partitions: Vec<i32>,
    /// Topics and partitions: topic1:1,topic2:0-3,topic3,topic4:5-,topic5:-3; a range excludes its end
    #[arg(long, value_name = "TOPIC:PARTITIONS,…", value_delimiter = ',', allow_hyphen_values = true, value_parser = rule)]
    topic_partitions: Vec<Rule>,
    /// Timestamp in milliseconds, or latest, earliest, max-timestamp and so on
    #[arg(long, default_value = "latest", allow_hyphen_values = true, value_parser = timestamp)]
    time: i64,
    /// Leave out internal topics
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// Partitions of the topics that a pattern matches.
#[derive(Clone, Debug)]
struct Rule {
    topic: JavaRegex,
    from: i32,
    /// Exclusive.
    to: i32,
}

fn rule(text: &str) -> Result<Rule, String> {
    let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
    let topic = if topic.is_empty() { ".*" } else { topic };
    let wrong = |_| format!("{text:?}: expected TOPIC:N, TOPIC:N-N, TOPIC:N- or TOPIC:-N");
    let number = |text: &str, default: i32| match text {
        "" => Ok(default),
        number => number.parse::<i32>().map_err(wrong),
    };
    let (from, to) = match partitions.split_once('-') {
        Some((from, to)) => (number(from, 0)?, number(to, i32::MAX)?),
        None if partitions.is_empty() => (0, i32::MAX),
        None => {
            let only = number(partitions, 0)?;
            (only, only.saturating_add(1))
        }
    };
    let topic = JavaRegex::new(topic).map_err(|error| error.to_string())?;
    Ok(Rule { topic, from, to })
}

fn timestamp(text: &str) -> Result<i64, String> {
    let special = SPECIAL.iter().find(|(name, _)| *name == text);
    let number = special.map(|(_, number)| *number).or_else(|| text.parse().ok());
    number.ok_or_else(|| format!("{text:?} is not a time: expected milliseconds, latest or earliest"))
}

impl GetOffsets {
    fn wants(&self, key: &TopicPartition) -> Result<bool, BacktrackLimit> {
        let partition = key.partition;
        if self.topic_partitions.is_empty() {
            let has_topic = self
                .topic
                .as_ref()
                .map_or(Ok(true), |topic| topic.matches(&key.topic))?;
            return Ok(has_topic && (self.partitions.is_empty() || self.partitions.contains(&partition)));
        }
        for rule in &self.topic_partitions {
            if (rule.from..rule.to).contains(&partition) && rule.topic.matches(&key.topic)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) async fn run(&self, client: &Client, output: &mut Output) -> Result<(), Error> {
        let topics = client.all_topics().await?;
        let shown = topics
            .iter()
            .filter(|topic| !(self.exclude_internal_topics && topic.internal));
        let mut keys = BTreeSet::new();
        for key in shown.flat_map(|topic| topic.keys()) {
            let too_slow = |error: BacktrackLimit| {
                Error::Usage(format!("Cannot match the topic {}: {error}", key.topic))
            };
            if self.wants(&key).map_err(too_slow)? {
                keys.insert(key);
            }
        }
        if keys.is_empty() {
            return Err(Error::Failed {
                message: "Could not match any topic-partitions with the specified filters".to_owned(),
                hint: None,
            });
        }
        let wanted: OffsetSpecs = keys.into_iter().map(|key| (key, self.time)).collect();
        for (key, offset) in client.list_offsets(&wanted, false).await? {
            // The partition has no record at or after this time.
            if offset >= 0 {
                let line = format!("{}:{}:{offset}", key.topic, key.partition);
                output.block(Block::Line(line))?;
            }
        }
        output.flush()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Tool {
        #[command(flatten)]
        args: GetOffsets,
    }

    #[test]
    fn partitions_are_chosen_as_in_kafka() {
        let chosen = |line: &str| {
            let words = ["kafka-get-offsets"].into_iter().chain(line.split_whitespace());
            let args = Tool::try_parse_from(words)
                .unwrap_or_else(|error| panic!("{line}: {error}"))
                .args;
            let all = ["a", "ab"]
                .iter()
                .flat_map(|topic| (0..4).map(|n| TopicPartition::new(topic, n)));
            let chosen = all
                .filter(|key| args.wants(key).unwrap())
                .map(|key| key.to_string());
            chosen.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(chosen("--topic a --time -2"), "a-0 a-1 a-2 a-3");
        assert_eq!(chosen("--topic a.* --partitions 0,3"), "a-0 a-3 ab-0 ab-3");
        assert_eq!(chosen("--topic-partitions a:1,ab:2-"), "a-1 ab-2 ab-3");
        assert_eq!(chosen("--topic (?!ab).* --partitions 0"), "a-0");
        assert_eq!(chosen("--topic-partitions :-1"), "a-0 ab-0");
        assert_eq!(chosen("--topic-partitions a:1-3"), "a-1 a-2");
        assert!(Tool::try_parse_from(["kafka-get-offsets", "--time", "soon"]).is_err());
    }
}
