//! What each broker reports to the one that writes a restore point, and how the writer collects the reports.

use std::collections::BTreeMap;

use strom_proto::convert::{topic_id_bytes, topic_id_partition};
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, TopicIdPartition};
use uuid::Uuid;

use crate::names::IncrementsId;
use crate::restore_point::PartitionEnd;

/// Restore points whose parts are kept. Parts of a new one may arrive before the writer has given up the last one.
const RESTORE_POINTS_MAX: usize = 2;
/// No broker uploads more objects for one restore point.
const OBJECTS_MAX: usize = 1_000;

/// A partition as its leader reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReportedPartition {
    pub end: PartitionEnd,
    /// Segments will never have some records of the last restore point, so its increments must be kept.
    pub needs_old_increments: bool,
}

/// One broker's part of a restore point. Brokers of feature level 8 report only the partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartReport {
    pub index: MetadataOffset,
    /// The restore point whose records the partitions also need.
    pub previous: Option<MetadataOffset>,
    pub partitions: BTreeMap<TopicIdPartition, ReportedPartition>,
    /// The writer must find these objects in its own object store.
    pub increments: Vec<IncrementsId>,
}

impl PartReport {
    pub fn encode(&self, broker: BrokerId, epoch: BrokerEpoch) -> v1::RestorePointPart {
        let increments = self.increments.iter().map(|id| {
            let (uuid_high, uuid_low) = id.uuid.as_u64_pair();
            v1::UploadedIncrements {
                uuid_high,
                uuid_low,
                compacted: id.compacted,
            }
        });
        let mut part = v1::RestorePointPart {
            index: self.index.get(),
            broker_id: broker.get(),
            broker_epoch: epoch.get(),
            increments: increments.collect(),
            previous_index: self.previous.map_or(0, MetadataOffset::get),
            ..Default::default()
        };
        let mut last = None;
        for (key, reported) in &self.partitions {
            if last.replace(key.topic_id) != Some(key.topic_id) {
                part.topic_ids.push(topic_id_bytes(key.topic_id));
            }
            part.partitions.push(v1::RestorePointPartition {
                needs_old_increments: reported.needs_old_increments,
                ..reported.end.to_proto(part.topic_ids.len() - 1, key.partition)
            });
        }
        part
    }

    /// `None` if the message is malformed.
    pub fn decode(part: &v1::RestorePointPart) -> Option<Self> {
        let partition = |partition: &v1::RestorePointPartition| {
            let topic = part.topic_ids.get(usize::try_from(partition.topic).ok()?)?;
            let reported = ReportedPartition {
                end: PartitionEnd::from_proto(partition)?,
                needs_old_increments: partition.needs_old_increments,
            };
            Some((topic_id_partition(topic, partition.partition).ok()?, reported))
        };
        let index = MetadataOffset(part.index);
        let increments = part.increments.iter().map(|object| IncrementsId {
            index,
            broker: BrokerId(part.broker_id),
            uuid: Uuid::from_u64_pair(object.uuid_high, object.uuid_low),
            compacted: object.compacted,
        });
        Some(PartReport {
            index,
            previous: (part.previous_index > 0).then_some(MetadataOffset(part.previous_index)),
            partitions: part.partitions.iter().map(partition).collect::<Option<_>>()?,
            increments: (increments.len() <= OBJECTS_MAX).then(|| increments.collect())?,
        })
    }
}

/// The parts of the restore points that a broker writes.
#[derive(Default, Debug)]
pub struct CollectedParts(BTreeMap<MetadataOffset, BTreeMap<BrokerId, PartReport>>);

impl CollectedParts {
    pub fn add(&mut self, broker: BrokerId, report: PartReport) {
        self.0.entry(report.index).or_default().insert(broker, report);
        while self.0.len() > RESTORE_POINTS_MAX {
            self.0.pop_first();
        }
    }

    /// `None` until all of these brokers have reported.
    pub fn take(&mut self, index: MetadataOffset, brokers: &[i32]) -> Option<BTreeMap<BrokerId, PartReport>> {
        let parts = self.0.get(&index)?;
        let is_complete = brokers.iter().all(|id| parts.contains_key(&BrokerId(*id)));
        is_complete.then(|| self.0.remove(&index))?
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    #[test]
    fn a_report_reads_back() {
        let partition = |topic, end| {
            let reported = ReportedPartition {
                end: PartitionEnd::empty(end),
                needs_old_increments: end > 5,
            };
            (
                TopicIdPartition::new(TopicId::from_bytes([topic; 16]), 2),
                reported,
            )
        };
        let report = PartReport {
            index: MetadataOffset(9),
            previous: Some(MetadataOffset(7)),
            partitions: [partition(1, 5), partition(2, 6)].into(),
            increments: vec![IncrementsId {
                index: MetadataOffset(9),
                broker: BrokerId(3),
                uuid: Uuid::from_u64_pair(1, 2),
                compacted: true,
            }],
        };
        let mut encoded = report.encode(BrokerId(3), BrokerEpoch(4));
        assert_eq!(PartReport::decode(&encoded), Some(report));
        encoded.topic_ids.pop();
        assert_eq!(PartReport::decode(&encoded), None);
    }
}
