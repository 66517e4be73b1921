//! Compares the numbers of partitions of random topologies with a simple definition.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_datadriven::Random;
use strom_types::TopicId;

use super::PartitionCounts;
use crate::record::{InternalTopicSettings, StreamsTopology, Subtopology};
use crate::topics::{Topic, Topics};

fn name(kind: &str, number: usize) -> Arc<str> {
    format!("{kind}{number}").into()
}

fn topics(random: &mut Random) -> Topics {
    let mut topics = Topics::default();
    for number in 0..3_u8 {
        topics.insert(Topic {
            id: TopicId::from_bytes([number + 1; 16]),
            name: name("t", number.into()),
            racks: (0..=random.index(9)).map(|_| Arc::from([])).collect(),
        });
    }
    topics
}

/// Records flow from each subtopology to later ones only.
fn topology(random: &mut Random) -> StreamsTopology {
    let count = 1 + random.index(8);
    let mut parts = vec![Subtopology::default(); count];
    for reader in 0..count {
        parts[reader].source_topics.insert(name("t", random.index(3)));
        for writer in 0..reader {
            if random.chance(60) {
                continue;
            }
            let topic = name("r", writer);
            parts[writer].repartition_sink_topics.insert(Arc::clone(&topic));
            if random.chance(50) {
                parts[reader].source_topics.clear();
            }
            let settings = InternalTopicSettings {
                // The same for every reader.
                partitions: if writer % 3 == 2 { 4 } else { 0 },
                ..InternalTopicSettings::default()
            };
            parts[reader].repartition_source_topics.insert(topic, settings);
        }
    }
    // The order of the ids is not that of the records.
    let ids = (0..count).map(|number| name("", (number * 7 + 3) % 11));
    StreamsTopology {
        epoch: 0,
        subtopologies: ids.zip(parts).collect(),
    }
}

/// A repartition topic has the largest number among the topics that its writer reads.
fn expected(topology: &StreamsTopology, topics: &Topics, topic: &Arc<str>) -> i32 {
    if let Some(known) = topics.get(topic) {
        return known.partition_count();
    }
    let parts = || topology.subtopologies.values();
    let mut read = parts().flat_map(|part| &part.repartition_source_topics);
    let (_, settings) = read.find(|(name, _)| *name == topic).expect("the topic is read");
    if settings.partitions != 0 {
        return settings.partitions;
    }
    let mut writers = parts().filter(|part| part.repartition_sink_topics.contains(topic));
    let writer = writers.next().expect("the topic is written");
    let numbers = writer
        .read_topics()
        .map(|topic| expected(topology, topics, topic));
    numbers.max().expect("the writer reads topics")
}

#[test]
fn repartition_topics_follow_their_writers() {
    for seed in 0..1_000 {
        let mut random = Random(seed);
        let (topics, topology) = (topics(&mut random), topology(&mut random));
        let counts = PartitionCounts::decide(&topology, &topics).expect("a valid topology");
        let read = topology.subtopologies.values().flat_map(Subtopology::read_topics);
        let all: BTreeMap<&Arc<str>, i32> = read
            .map(|topic| (topic, expected(&topology, &topics, topic)))
            .collect();
        for (topic, count) in all {
            assert_eq!(counts.of(topic), Some(count), "{topic}, seed {seed}");
        }
    }
}
