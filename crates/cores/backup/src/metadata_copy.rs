//! The object with the cluster's metadata.

use bytes::Bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_remote_log::{Format, FormatError};
use strom_types::{MetadataOffset, MetadataPosition};

use crate::names::RestorePointId;

const METADATA_COPY: Format = Format {
    name: "copy of the metadata",
    magic: *b"SRMD",
    bytes_max: 256 << 20,
};

/// The cluster's metadata at one index of the metadata log, as in a snapshot of the controllers.
#[derive(Clone, PartialEq, Debug)]
pub struct MetadataCopy {
    pub index: MetadataOffset,
    pub records: Vec<v1::MetadataRecord>,
    /// Restores ignore these records. Empty below feature level 10.
    pub recovery_records: Vec<v1::MetadataRecord>,
}

impl MetadataCopy {
    /// No valid object is larger. A million partitions take about 37 MB.
    pub const BYTES_MAX: u64 = METADATA_COPY.bytes_max;

    /// Separates the records that only concern the original cluster: its backup, lineage, disks, time and trash.
    pub fn new(index: MetadataOffset, records: impl Iterator<Item = v1::MetadataRecord>) -> Self {
        let is_restored = |record: &v1::MetadataRecord| {
            !matches!(
                record.record,
                Some(
                    Record::RestorePoint(_)
                        | Record::PendingDeletion(_)
                        | Record::Manifests(_)
                        | Record::TopicHistory(_)
                        | Record::NeverBackedUp(_)
                        | Record::Lineage(_)
                        | Record::DirectoryPositions(_)
                        | Record::ClusterTime(_)
                        | Record::ObjectStore(_)
                        | Record::TrashedTopic(_)
                        | Record::TrashPurge(_)
                )
            )
        };
        let (records, mut recovery_records): (Vec<_>, Vec<_>) = records.partition(is_restored);
        if !recovery_records
            .iter()
            .any(|record| matches!(record.record, Some(Record::Lineage(_))))
        {
            recovery_records.clear();
        }
        MetadataCopy {
            index,
            records,
            recovery_records,
        }
    }

    /// The index and the records of the original cluster's metadata at a restore point. Restore points share a copy until
    /// the metadata changes, so its lineage may end before their `position`.
    pub fn into_snapshot(
        mut self,
        point: RestorePointId,
        position: Option<MetadataPosition>,
    ) -> (MetadataOffset, Vec<v1::MetadataRecord>) {
        let mut index = point.index;
        for record in &mut self.recovery_records {
            if let (Some(Record::Lineage(lineage)), Some(position)) = (&mut record.record, position) {
                let end = MetadataOffset(lineage.ends.last().map_or(0, |end| end.index));
                if end < position.index {
                    lineage.ends.pop_if(|end| end.leadership == position.leadership);
                    lineage.ends.push(position.into());
                }
                index = index.max(end);
            }
        }
        let record = Some(Record::RestorePoint(v1::RestorePointRecord {
            time_ms: point.time.0,
            metadata_index: self.index.get(),
            stored: Some(point.into()),
            index: point.index.get(),
        }));
        self.records.append(&mut self.recovery_records);
        self.records.push(v1::MetadataRecord { record });
        (index, self.records)
    }

    /// The content of the object.
    pub fn encode(self) -> Vec<u8> {
        METADATA_COPY.encode(&v1::MetadataCopy {
            index: self.index.get(),
            records: self.records,
            recovery_records: self.recovery_records,
        })
    }

    /// Reads a whole object of at most [`BYTES_MAX`](Self::BYTES_MAX).
    pub fn decode(bytes: &Bytes) -> Result<MetadataCopy, FormatError> {
        let message: v1::MetadataCopy = METADATA_COPY.decode(bytes)?;
        Ok(MetadataCopy {
            index: MetadataOffset(message.index),
            records: message.records,
            recovery_records: message.recovery_records,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recovery_gets_the_lineage_up_to_the_restore_point() {
        let at = |index| v1::MetadataPosition { leadership: 7, index };
        let lineage = |index| v1::MetadataRecord {
            record: Some(Record::Lineage(v1::LineageRecord {
                ends: vec![at(index)],
                first_index: 0,
            })),
        };
        let bytes = MetadataCopy::new(MetadataOffset(5), [lineage(6)].into_iter()).encode();
        let copy = MetadataCopy::decode(&Bytes::from(bytes)).unwrap();
        assert!(copy.records.is_empty());
        let mut point = RestorePointId::from(v1::StoredRestorePoint::default());
        point.index = MetadataOffset(9);
        let (index, records) = copy.into_snapshot(point, Some(at(9).into()));
        assert_eq!((index, &records[0]), (MetadataOffset(9), &lineage(9)));
    }

    #[test]
    fn a_restore_gets_no_records_of_the_trash() {
        let records = [
            Record::TrashedTopic(Default::default()),
            Record::TrashPurge(Default::default()),
        ];
        let records = records.map(|record| v1::MetadataRecord { record: Some(record) });
        assert!(
            MetadataCopy::new(MetadataOffset(5), records.into_iter())
                .records
                .is_empty()
        );
    }

    #[test]
    fn metadata_reads_back() {
        let record = Record::Feature(v1::FeatureRecord {
            name: "strom.version".to_owned(),
            level: 8,
            level_in_use: 8,
        });
        let copy = MetadataCopy {
            index: MetadataOffset(17),
            recovery_records: Vec::new(),
            records: vec![v1::MetadataRecord { record: Some(record) }],
        };
        assert_eq!(
            MetadataCopy::decode(&Bytes::from(copy.clone().encode())),
            Ok(copy)
        );
    }
}
