//! The object with the cluster's metadata.

use bytes::Bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_remote_log::{Format, FormatError};
use strom_types::MetadataOffset;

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
}

impl MetadataCopy {
    /// No valid object is larger. A million partitions take about 37 MB.
    pub const BYTES_MAX: u64 = METADATA_COPY.bytes_max;

    /// Leaves out the records that only concern the original cluster: its backup, lineage, disks and time.
    pub fn new(index: MetadataOffset, records: impl Iterator<Item = v1::MetadataRecord>) -> Self {
        let is_restored = |record: &v1::MetadataRecord| {
            !matches!(
                record.record,
                Some(
                    Record::RestorePoint(_)
                        | Record::PendingDeletion(_)
                        | Record::Manifests(_)
                        | Record::TopicHistory(_)
                        | Record::Lineage(_)
                        | Record::DirectoryPositions(_)
                        | Record::ClusterTime(_)
                        | Record::ObjectStore(_)
                )
            )
        };
        MetadataCopy {
            index,
            records: records.filter(is_restored).collect(),
        }
    }

    /// The content of the object.
    pub fn encode(self) -> Vec<u8> {
        METADATA_COPY.encode(&v1::MetadataCopy {
            index: self.index.get(),
            records: self.records,
        })
    }

    /// Reads a whole object of at most [`BYTES_MAX`](Self::BYTES_MAX).
    pub fn decode(bytes: &Bytes) -> Result<MetadataCopy, FormatError> {
        let message: v1::MetadataCopy = METADATA_COPY.decode(bytes)?;
        Ok(MetadataCopy {
            index: MetadataOffset(message.index),
            records: message.records,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_reads_back() {
        let record = Record::Feature(v1::FeatureRecord {
            name: "strom.version".to_owned(),
            level: 8,
            level_in_use: 8,
        });
        let copy = MetadataCopy {
            index: MetadataOffset(17),
            records: vec![v1::MetadataRecord { record: Some(record) }],
        };
        assert_eq!(
            MetadataCopy::decode(&Bytes::from(copy.clone().encode())),
            Ok(copy)
        );
    }
}
