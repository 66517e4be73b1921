//! Partitions on the command line: `topic`, or `topic:0,2`.

use std::str::FromStr;

use crate::exit::Error;
use crate::kafka::{Client, TopicPartition};

/// Some or all partitions of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Selection {
    topic: String,
    /// Empty for all partitions.
    partitions: Vec<i32>,
}

impl FromStr for Selection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, list) = text
            .split_once(':')
            .map_or((text, None), |(topic, list)| (topic, Some(list)));
        let numbers = list.map(|list| list.split(',').map(str::parse).collect::<Result<Vec<i32>, _>>());
        match numbers.transpose() {
            Ok(partitions) if !topic.is_empty() => Ok(Self {
                topic: topic.to_owned(),
                partitions: partitions.unwrap_or_default(),
            }),
            _ => Err(format!("{text:?}: expected TOPIC or TOPIC:PARTITION,PARTITION")),
        }
    }
}

pub(crate) fn no_partition(topic: &str, partition: i32, count: usize) -> Error {
    Error::Usage(format!(
        "topic {topic} has no partition {partition}; it has {count}, numbered from 0"
    ))
}

/// The selected partitions. Fails if one does not exist.
pub(crate) async fn resolve(selections: &[Selection], client: &Client) -> Result<Vec<TopicPartition>, Error> {
    let mut keys = Vec::new();
    for selection in selections {
        let topic = client.topic(&selection.topic).await?;
        if let Some(lacking) = selection
            .partitions
            .iter()
            .find(|p| !topic.partitions.contains_key(p))
        {
            return Err(no_partition(&topic.name, *lacking, topic.partitions.len()));
        }
        let wanted = |key: &TopicPartition| {
            selection.partitions.is_empty() || selection.partitions.contains(&key.partition)
        };
        keys.extend(topic.keys().filter(wanted));
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selections_are_read() {
        let read = |text: &str| text.parse::<Selection>().ok().map(|s| (s.topic, s.partitions));
        assert_eq!(read("orders"), Some(("orders".to_owned(), vec![])));
        assert_eq!(read("orders:0,2"), Some(("orders".to_owned(), vec![0, 2])));
        for bad in ["", ":1", "orders:", "orders:x"] {
            assert_eq!(read(bad), None, "{bad:?}");
        }
    }
}
