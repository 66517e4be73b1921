//! Converts an image to the records of a snapshot.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::TopicIdPartition;

use super::{ConfigResource, Image, TopicImage, pending_deletion_record};
use crate::features::STROM_VERSION;

/// Partitions in one packed record: about 8 KiB.
const PARTITIONS_PER_RECORD: usize = 128;

impl Image {
    fn cluster_record(&self) -> Option<Record> {
        (!self.cluster_id.is_empty()).then(|| {
            Record::Cluster(v1::ClusterRecord {
                cluster_id: self.cluster_id.to_string(),
                recovered_after: self.recovered_after.get(),
            })
        })
    }

    /// The records that rebuild this image. Their order is always the same, and they are created lazily.
    pub fn to_records(&self) -> impl Iterator<Item = v1::MetadataRecord> + '_ {
        let producer_ids = (self.next_producer_id > 0).then(|| {
            Record::ProducerIds(v1::ProducerIdsRecord {
                next_producer_id: self.next_producer_id,
                broker_id: -1,
            })
        });
        let features = self.features.iter().map(|(name, level)| {
            Record::Feature(v1::FeatureRecord {
                name: name.clone(),
                level: *level,
                level_in_use: if name == STROM_VERSION {
                    self.level_in_use()
                } else {
                    0
                },
            })
        });
        let brokers = self
            .brokers
            .values()
            .map(|broker| Record::Broker(broker.to_record()));
        let gateways = self
            .gateways
            .values()
            .map(|gateway| Record::Gateway(gateway.to_record()));
        let controllers = self.controllers.values().map(|controller| {
            Record::Controller(v1::ControllerRecord {
                last_generation: self.last_controller_generation,
                ..controller.to_record()
            })
        });
        let topics = self.topics.values().flat_map(|topic| topic_records(topic));
        let removed_topics = self
            .removed_topics()
            .map(|topic| Record::RemovedTopic(topic.to_record()));
        let restore_point = self
            .restore_point
            .map(|restore_point| Record::RestorePoint(restore_point.to_record()));
        let configs = self.configs.iter().flat_map(|(resource, keys)| {
            keys.iter()
                .map(|(key, value)| config_record(resource, key, Some(value.clone())))
        });
        self.cluster_record()
            .into_iter()
            .chain(features)
            .chain(producer_ids)
            .chain(brokers)
            .chain(gateways)
            .chain(controllers)
            .chain(topics)
            .chain(
                self.pending_deletions()
                    .map(|topic| pending_deletion_record(topic.id)),
            )
            .chain(removed_topics)
            .chain(restore_point)
            .chain(configs)
            .chain(self.security_records())
            .chain(self.restore_records())
            .chain(self.mirror_records())
            .chain(self.moves_record())
            .chain(self.schema_ids.to_record())
            .chain(self.trash.to_records())
            .chain(self.safeguards.to_records())
            .map(|record| v1::MetadataRecord { record: Some(record) })
    }
}

fn topic_records(topic: &TopicImage) -> impl Iterator<Item = Record> + '_ {
    let head = Record::Topic(v1::TopicRecord {
        topic_id: topic_id_bytes(topic.id),
        name: topic.name.to_string(),
        internal: topic.internal,
        may_have_remote_data: topic.may_have_remote_data,
    });
    let mut rest = topic.partitions.iter().peekable();
    let packs = std::iter::from_fn(move || {
        rest.peek()?;
        let partitions = rest
            .by_ref()
            .take(PARTITIONS_PER_RECORD)
            .map(|(partition, state)| state.to_record(TopicIdPartition::new(topic.id, *partition)))
            .collect();
        Some(Record::Partitions(v1::PartitionsRecord { partitions }))
    });
    std::iter::once(head).chain(packs)
}

pub(crate) fn config_record(resource: &ConfigResource, key: &str, value: Option<String>) -> Record {
    Record::Config(v1::ConfigRecord {
        resource_type: resource.resource_type().into(),
        resource_name: resource.name(),
        key: key.to_owned(),
        value,
    })
}
