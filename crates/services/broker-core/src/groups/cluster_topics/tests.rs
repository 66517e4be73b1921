//! Tests which metadata changes are passed to the coordinators.

use bytes::Bytes;
use strom_groups::Event;
use strom_metadata::Image;
use strom_proto::v1::{self, metadata_record::Record};
use strom_types::MetadataOffset;
use uuid::Uuid;

use super::*;
use crate::groups::ClusterEvents;

#[derive(Default)]
struct Metadata {
    image: Image,
    known: ClusterTopics,
}

impl Metadata {
    /// Returns the topics that the coordinators are notified of.
    fn apply(&mut self, records: Vec<Record>) -> Vec<String> {
        let change = self.change(records);
        self.known.apply(&change)
    }

    fn change(&mut self, records: Vec<Record>) -> MetadataChange {
        let wrap = |record| v1::MetadataRecord { record: Some(record) };
        let batch = v1::MetadataBatch {
            records: records.into_iter().map(wrap).collect(),
            timestamp_ms: 0,
            previous: None,
        };
        let index = MetadataOffset(self.image.index.get() + 1);
        let delta = self.image.apply(index, &batch).unwrap();
        MetadataChange {
            is_snapshot: false,
            batch: None,
            image: Arc::new(self.image.clone()),
            delta: Arc::new(delta),
        }
    }

    fn racks(&self, name: &str) -> Vec<String> {
        let topic = self.known.topics().get(name).unwrap();
        topic.racks.iter().map(|racks| racks.join("+")).collect()
    }
}

fn id(n: u128) -> Bytes {
    Bytes::copy_from_slice(Uuid::from_u128(n).as_bytes())
}

fn topic(n: u128, name: &str) -> Record {
    Record::Topic(v1::TopicRecord {
        topic_id: id(n),
        name: name.into(),
        ..Default::default()
    })
}

fn partition(n: u128, partition: i32, replicas: &[i32], isr: &[i32]) -> Record {
    Record::Partition(v1::PartitionRecord {
        topic_id: id(n),
        partition,
        replicas: replicas.to_vec(),
        leader: isr[0],
        leader_epoch: 1,
        partition_epoch: 1,
        isr: isr.to_vec(),
        min_isr: 1,
        ..Default::default()
    })
}

fn broker(broker_id: i32, rack: &str, fenced: bool) -> Record {
    Record::Broker(v1::BrokerRecord {
        broker_id,
        incarnation: id(9),
        rack: rack.into(),
        endpoint: "h:1".into(),
        fenced,
        previous_clean_epoch: -1,
        broker_epoch: Some(1),
        ..Default::default()
    })
}

#[test]
fn coordinators_are_notified_of_created_extended_and_deleted_topics() {
    let mut metadata = Metadata::default();
    metadata.apply(vec![broker(1, "a", false), broker(2, "b", false)]);
    let made = vec![topic(1, "t"), partition(1, 0, &[2, 1], &[2, 1])];
    assert_eq!(metadata.apply(made), ["t"]);
    assert_eq!(metadata.racks("t"), ["a+b"]);
    assert_eq!(
        metadata.apply(vec![partition(1, 0, &[2, 1], &[1])]),
        [""; 0],
        "ISR changes do not matter"
    );
    assert_eq!(metadata.apply(vec![partition(1, 1, &[2], &[2])]), ["t"]);
    assert_eq!(metadata.racks("t"), ["a+b", "b"]);

    let remove = Record::RemoveTopic(v1::RemoveTopicRecord { topic_id: id(1) });
    let again = vec![remove, topic(2, "t"), partition(2, 0, &[1], &[1])];
    assert_eq!(metadata.apply(again), ["t", "t"], "deleted and created again");
    assert_eq!(
        metadata.known.topics().get("t").unwrap().id,
        TopicId(Uuid::from_u128(2))
    );
    let remove = Record::RemoveTopic(v1::RemoveTopicRecord { topic_id: id(2) });
    assert_eq!(metadata.apply(vec![remove]), ["t"]);
    assert_eq!(metadata.known.topics(), &Topics::default());
}

#[test]
fn a_topic_in_the_trash_is_reported_as_changed_instead_of_deleted() {
    let mut metadata = Metadata::default();
    let mut cluster = ClusterEvents::new(BrokerId(1));
    cluster.apply(&metadata.change(vec![broker(1, "a", false)]));
    cluster.apply(&metadata.change(vec![topic(1, "t"), partition(1, 0, &[1], &[1])]));
    let remove = Record::RemoveTopic(v1::RemoveTopicRecord { topic_id: id(1) });
    let trash = Record::TrashedTopic(v1::TrashedTopicRecord {
        topic_id: id(1),
        name: "t".into(),
        ..Default::default()
    });
    let events = cluster.apply(&metadata.change(vec![remove, trash]));
    let Some((_, Event::TopicsChanged { topics, .. })) = events.first() else {
        panic!("the first event is not a change of topics");
    };
    assert!(topics.is_trashed(TopicId(Uuid::from_u128(1))));
}

#[test]
fn racks_follow_replicas_and_brokers() {
    let mut metadata = Metadata::default();
    metadata.apply(vec![
        broker(1, "a", false),
        broker(2, "b", false),
        topic(1, "t"),
        partition(1, 0, &[1], &[1]),
        topic(2, "u"),
        partition(2, 0, &[2], &[2]),
    ]);
    assert_eq!(metadata.apply(vec![partition(1, 0, &[2], &[2])]), ["t"]);
    assert_eq!(metadata.racks("t"), ["b"]);
    assert_eq!(metadata.apply(vec![broker(2, "b", true)]), [""; 0], "still there");
    assert_eq!(metadata.apply(vec![broker(2, "c", false)]), ["t", "u"]);
    assert_eq!(metadata.racks("u"), ["c"]);
    assert_eq!(metadata.apply(vec![broker(2, "", false)]), ["t", "u"]);
    assert_eq!(metadata.racks("u"), [""]);
}
