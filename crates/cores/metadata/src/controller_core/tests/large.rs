//! Tests with more than 100,000 partitions.

use std::collections::BTreeMap;
use std::time::Instant;

use prost::Message;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerId, ErrorCode, MetadataOffset, TopicIdPartition};

use super::{Answer, Node, at, topic_code};
use crate::commands::{BrokerChange, Command};
use crate::controller_core::{ControllerCore, CoreConfig, RequestId};
use crate::features::FIRST_LEVEL;
use crate::image::{Image, PartitionState};
use crate::testing::{TestBroker, World, uuid_bytes};

const PARTITIONS: i32 = 10_000;

/// An image with topics of 10,000 partitions each. Broker 1 leads a third of them and is in all ISRs.
fn large_image(topics: u128, level: i32) -> Image {
    let mut image = World::new(&[1, 2, 3].map(TestBroker::active))
        .at_level(level)
        .image;
    for topic in 1..=topics {
        let head = Record::Topic(v1::TopicRecord {
            topic_id: uuid_bytes(topic),
            name: format!("t{topic}"),
            ..Default::default()
        });
        let partition = |partition: i32| {
            let mut replicas = vec![1, 2, 3];
            replicas.rotate_left(usize::try_from(partition % 3).expect("small"));
            v1::PartitionRecord {
                topic_id: uuid_bytes(topic),
                partition,
                leader: replicas[0],
                isr: replicas.clone(),
                replicas,
                min_isr: 2,
                ..Default::default()
            }
        };
        let partitions = Record::Partitions(v1::PartitionsRecord {
            partitions: (0..PARTITIONS).map(partition).collect(),
        });
        let batch = v1::MetadataBatch {
            records: [head, partitions]
                .map(|record| v1::MetadataRecord { record: Some(record) })
                .into(),
            timestamp_ms: 0,
            previous: None,
        };
        let index = MetadataOffset(image.index.get() + 1);
        image.apply(index, &batch).expect("good records");
    }
    image
}

fn node(topics: u128, level: i32, config: CoreConfig) -> Node {
    let image = large_image(topics, level);
    let mut core = ControllerCore::new(config);
    core.became_leader(image.clone(), "unused", FIRST_LEVEL, at(0));
    Node { core, image }
}

fn partitions(image: &Image) -> BTreeMap<TopicIdPartition, PartitionState> {
    image
        .partitions()
        .map(|(key, state)| (key, state.as_ref().clone()))
        .collect()
}

#[test]
fn a_broker_in_200_000_partitions_is_fenced_by_one_small_entry() {
    let mut node = node(20, 2, CoreConfig::default());
    let epoch = node.image.broker(BrokerId(1)).expect("registered").epoch;
    node.core.broker_died(BrokerId(1), epoch);
    let start = Instant::now();
    let batch = node.next(1).batch.expect("a fencing");
    let decided = start.elapsed();
    assert!(batch.encoded_len() < 200, "{} bytes", batch.encoded_len());
    let start = Instant::now();
    node.commit(&batch, 1);
    println!(
        "200,000 partitions: decided in {decided:?}, applied in {:?}",
        start.elapsed()
    );
    assert!(node.image.broker(BrokerId(1)).expect("registered").fenced);
    assert!(
        node.image
            .partitions()
            .all(|(_, state)| state.leader.is_some() && !state.isr.contains(&BrokerId(1)))
    );
}

#[test]
fn at_the_first_level_a_broker_is_fenced_after_its_partitions_have_changed() {
    let mut node = node(21, FIRST_LEVEL, CoreConfig::default());
    let whole = node.image.clone();
    let broker = node.image.broker(BrokerId(1)).expect("registered").clone();
    node.core.broker_died(BrokerId(1), broker.epoch);
    node.create("waits", 1, &[2]);
    let mut entries = 0;
    while !node.image.broker(BrokerId(1)).expect("registered").fenced {
        let batch = node.next(1).batch.expect("an entry");
        assert!(batch.encoded_len() <= CoreConfig::default().entry_bytes_max);
        assert!(
            node.heartbeat(1, 1, |_| {}).fenced,
            "its lease must not be extended"
        );
        assert_eq!(
            node.commit(&batch, 1),
            [],
            "no other change is committed in between"
        );
        entries += 1;
    }
    assert!(entries > 1, "it fitted into one");
    assert!(
        node.image
            .partitions()
            .all(|(_, state)| !state.isr.contains(&BrokerId(1)))
    );

    // At the next feature level, a single entry has the same result.
    let mut world = World::new(&[]);
    world.image = whole;
    let world = world.at_level(2);
    let fence = BrokerChange::fence(BrokerId(1), broker.epoch);
    let records = world.evaluate(Command::ChangeBroker(fence)).records;
    let batch = v1::MetadataBatch {
        records,
        timestamp_ms: 0,
        previous: None,
    };
    let mut whole = world.image.clone();
    whole
        .apply(MetadataOffset(whole.index.get() + 1), &batch)
        .expect("applies");
    assert!(partitions(&whole) == partitions(&node.image));
    assert_eq!(node.commit_all(1).len(), 1, "then the waiting command");
}

#[test]
fn only_an_indivisible_change_that_is_too_large_is_rejected() {
    let mut node = Node::leading(&[1, 2].map(TestBroker::active));
    let config = CoreConfig {
        entry_bytes_max: 4_000,
        ..Default::default()
    };
    node.core = ControllerCore::new(config);
    node.core
        .became_leader(node.image.clone(), "unused", FIRST_LEVEL, at(0));
    let topic = |name: &str, id, partitions| {
        let topic = v1::NewTopic {
            name: name.into(),
            partitions,
            replication_factor: 2,
            topic_id: uuid_bytes(id),
            ..Default::default()
        };
        Command::CreateTopics(v1::CreateTopicsRequest {
            topics: vec![topic],
            validate_only: false,
        })
    };
    for (request, command) in [
        (1, topic("small", 1, 50)),
        (2, topic("large", 2, 1_000)),
        (3, topic("other", 3, 50)),
    ] {
        node.core.enqueue(command, RequestId(request)).expect("queued");
    }
    let answers = node.commit_all(0);
    let codes: Vec<(u64, ErrorCode)> = answers
        .iter()
        .map(|answer: &Answer| (answer.request.0, topic_code(answer)))
        .collect();
    use ErrorCode::{None, PolicyViolation};
    assert_eq!(codes, [(1, None), (2, PolicyViolation), (3, None)]);
    assert_eq!(node.image.partition_count(), 100);
}

#[test]
fn a_leader_lost_between_two_entries_leaves_the_broker_in_service() {
    let config = CoreConfig {
        entry_bytes_max: 200_000,
        ..Default::default()
    };
    let mut node = node(1, FIRST_LEVEL, config);
    let epoch = node.image.broker(BrokerId(1)).expect("registered").epoch;
    node.core.broker_died(BrokerId(1), epoch);
    let first = node.next(1).batch.expect("an entry");
    node.commit(&first, 1);
    node.core.lost_leadership();
    assert!(!node.image.broker(BrokerId(1)).expect("registered").fenced);
    // The next leader gets no heartbeats from broker 1 and completes the fencing.
    node.core
        .became_leader(node.image.clone(), "unused", FIRST_LEVEL, at(2));
    for id in [2, 3] {
        node.heartbeat(id, 5_000, |_| {});
    }
    node.commit_all(6_002);
    assert!(node.image.broker(BrokerId(1)).expect("registered").fenced);
    assert!(
        node.image
            .partitions()
            .all(|(_, state)| !state.isr.contains(&BrokerId(1)))
    );
}
