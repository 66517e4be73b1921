//! Test clusters for this crate.

use std::time::Duration;

use bytes::Bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono, TopicId, TopicIdPartition, WallMs};
use uuid::Uuid;

use crate::commands::{Command, Context, ControllerSettings, Outcome, Reply, UncleanElection, evaluate};
use crate::features::{FeatureRange, STROM_VERSION, SUPPORTED};
use crate::image::{Image, PartitionState, Safeguards};
use crate::sessions::BrokerSessions;

pub(crate) fn uuid_bytes(n: u128) -> Bytes {
    Bytes::copy_from_slice(Uuid::from_u128(n).as_bytes())
}

pub(crate) fn topic_id(n: u128) -> TopicId {
    TopicId(Uuid::from_u128(n))
}

pub(crate) fn ids(list: &[i32]) -> Vec<BrokerId> {
    list.iter().copied().map(BrokerId).collect()
}

/// An intact log whose records are all committed.
pub(crate) fn log_report(last_epoch: i32, end_offset: i64) -> v1::LogReport {
    v1::LogReport {
        query: None,
        bounds: Some(v1::LogBounds {
            last_epoch,
            end_offset,
            ..Default::default()
        }),
        high_watermark: end_offset,
    }
}

/// An initial broker of a test. The id of its only directory is the broker id.
#[derive(Clone)]
pub(crate) struct TestBroker(v1::BrokerRecord);

impl TestBroker {
    pub(crate) fn active(id: i32) -> Self {
        TestBroker(v1::BrokerRecord {
            broker_id: id,
            incarnation: uuid_bytes(1000 + u128::try_from(id).expect("positive")),
            endpoint: format!("broker-{id}:9190"),
            directories: vec![v1::LogDirectory {
                directory_id: uuid_bytes(u128::try_from(id).expect("positive")),
                online: true,
                ..Default::default()
            }],
            previous_clean_epoch: -1,
            features: Some(SUPPORTED.to_proto()),
            broker_epoch: Some(i64::from(100 + id)),
            ..Default::default()
        })
    }

    pub(crate) fn fenced(id: i32) -> Self {
        let mut broker = TestBroker::active(id);
        broker.0.fenced = true;
        broker
    }

    pub(crate) fn features(mut self, range: FeatureRange) -> Self {
        self.0.features = Some(range.to_proto());
        self
    }

    pub(crate) fn rack(mut self, rack: &str) -> Self {
        self.0.rack = rack.into();
        self
    }

    pub(crate) fn cordoned(mut self) -> Self {
        self.0.directories.iter_mut().for_each(|dir| dir.cordoned = true);
        self
    }
}

/// An image at index 200 of the cluster "cluster".
pub(crate) fn image_with_brokers(brokers: &[TestBroker]) -> Image {
    let cluster = Record::Cluster(v1::ClusterRecord {
        cluster_id: "cluster".into(),
        ..Default::default()
    });
    let brokers = brokers.iter().map(|broker| Record::Broker(broker.0.clone()));
    let records = std::iter::once(cluster)
        .chain(brokers)
        .map(|record| v1::MetadataRecord { record: Some(record) });
    Image::from_records(MetadataOffset(200), records).expect("good records")
}

/// A controller without raft. It commits commands at once.
pub(crate) struct World {
    pub(crate) image: Image,
    pub(crate) settings: ControllerSettings,
    pub(crate) sessions: BrokerSessions,
    pub(crate) now: Mono,
}

impl World {
    pub(crate) fn new(brokers: &[TestBroker]) -> World {
        let image = image_with_brokers(brokers);
        let now = Mono(1);
        let mut sessions = BrokerSessions::new(Duration::from_secs(6));
        sessions.restart(&image, now);
        World {
            image,
            settings: ControllerSettings::default(),
            sessions,
            now,
        }
    }

    pub(crate) fn with_active(brokers: &[i32]) -> World {
        let brokers: Vec<_> = brokers.iter().copied().map(TestBroker::active).collect();
        World::new(&brokers)
    }

    /// Sets the feature level without checks.
    pub(crate) fn at_level(mut self, level: i32) -> World {
        let record = v1::FeatureRecord {
            name: STROM_VERSION.into(),
            level,
            level_in_use: 0,
        };
        let record = v1::MetadataRecord {
            record: Some(Record::Feature(record)),
        };
        self.image.apply_one(&record).expect("a known level");
        self
    }

    /// As if most brokers had reported this object store.
    pub(crate) fn choose_store(&mut self, id: u128) {
        let record = Some(Safeguards::object_store_record(Uuid::from_u128(id), None));
        let record = v1::MetadataRecord { record };
        self.image.apply_one(&record).expect("a valid id");
    }

    pub(crate) fn evaluate(&self, command: Command) -> Outcome {
        let context = Context {
            settings: &self.settings,
            sessions: &self.sessions,
            now: self.now,
            wall: WallMs(1_700_000_000_000),
        };
        evaluate(command, &self.image, &context)
    }

    /// Evaluates and commits a command. The image of the outcome must equal the image after its records.
    pub(crate) fn run(&mut self, command: Command) -> Result<Reply, v1::ServiceError> {
        let outcome = self.evaluate(command);
        let index = MetadataOffset(self.image.index.get() + 1);
        if !outcome.records.is_empty() {
            let batch = v1::MetadataBatch {
                records: outcome.records,
                timestamp_ms: 0,
                previous: None,
            };
            self.image.apply(index, &batch).expect("the log accepts it");
            assert_eq!(self.image, outcome.image);
            self.sessions.follow(&self.image, self.now);
        }
        outcome.reply.map(|mut reply| {
            reply.committed_at(self.image.index, &self.image);
            reply
        })
    }

    /// An automatic unclean election in partition 0, after these brokers have reported these end offsets.
    pub(crate) fn compare_logs(&mut self, topic: TopicId, ends: &[(i32, i64)]) {
        let mut election = UncleanElection::default();
        let logs = election.logs.entry(TopicIdPartition::new(topic, 0)).or_default();
        for &(id, end) in ends {
            let epochs = (self.epoch(id), self.partition(topic, 0).partition_epoch);
            logs.add(BrokerId(id), epochs, &log_report(0, end));
        }
        self.run(Command::ElectUncleanly(election)).expect("runs");
    }

    pub(crate) fn epoch(&self, broker: i32) -> BrokerEpoch {
        self.image.broker(BrokerId(broker)).expect("registered").epoch
    }

    /// Creates a topic with these replicas and configs.
    pub(crate) fn create(&mut self, name: &str, replicas: &[&[i32]], configs: &[(&str, &str)]) -> TopicId {
        let id = topic_id(5000 + (self.image.topic_count() + self.image.trashed_topics().count()) as u128);
        let assignments = (0..)
            .zip(replicas)
            .map(|(partition, brokers)| v1::ReplicaAssignment {
                partition,
                brokers: brokers.to_vec(),
            });
        let topic = v1::NewTopic {
            name: name.into(),
            partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs: configs
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
            topic_id: Bytes::copy_from_slice(id.as_bytes()),
        };
        let request = v1::CreateTopicsRequest {
            topics: vec![topic],
            validate_only: false,
        };
        match self.run(Command::CreateTopics(request)) {
            Ok(Reply::CreateTopics(reply)) => assert_eq!(reply.results[0].error, None),
            other => panic!("{other:?}"),
        }
        id
    }

    pub(crate) fn partition(&self, topic: TopicId, partition: i32) -> &PartitionState {
        self.image
            .partition(TopicIdPartition::new(topic, partition))
            .expect("exists")
    }

    /// Leader (or -1), ISR and ELR of a partition.
    pub(crate) fn state(&self, topic: TopicId, partition: i32) -> (i32, Vec<i32>, Vec<i32>) {
        let state = self.partition(topic, partition);
        let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
        (
            state.leader.map_or(-1, BrokerId::get),
            numbers(&state.isr),
            numbers(&state.elr),
        )
    }
}
