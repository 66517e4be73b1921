//! Builds the records of a metadata change, together with the resulting image.

use std::sync::Arc;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{MetadataOffset, TopicIdPartition};

use crate::bulk_change::BulkChange;
use crate::directory_placement::DirectoryPlacement;
use crate::features::BULK_PARTITION_CHANGES;
use crate::image::{Image, ImageError, PartitionState};
use crate::liveness::change_among_brokers;
use crate::partition_change::{ChangedPartition, PartitionChange};

/// Partitions in one record.
const PACK: usize = 512;

/// Collects records and applies each of them at once, so that later steps of a command see the earlier ones.
pub(crate) struct MetadataBatchBuilder {
    pub(crate) image: Image,
    records: Vec<v1::MetadataRecord>,
    packed: Vec<v1::PartitionRecord>,
    /// Partitions whose new leader may lack committed records.
    pub(crate) unclean: Vec<TopicIdPartition>,
    directories: DirectoryPlacement,
}

impl MetadataBatchBuilder {
    /// Begins with `image`. The builder's image has the next index, which the new entry will probably get.
    pub(crate) fn on(image: &Image) -> MetadataBatchBuilder {
        let mut image = image.clone();
        image.index = MetadataOffset(image.index.get() + 1);
        MetadataBatchBuilder {
            image,
            records: Vec::new(),
            packed: Vec::new(),
            unclean: Vec::new(),
            directories: DirectoryPlacement::default(),
        }
    }

    /// Adds a record. An error means that the record is invalid, which is a bug of the command. The whole command then
    /// fails.
    pub(crate) fn push(&mut self, record: Record) -> Result<(), ImageError> {
        let record = v1::MetadataRecord { record: Some(record) };
        self.image.apply_one(&record)?;
        self.flush();
        self.records.push(record);
        Ok(())
    }

    /// Sets a partition's state and chooses directories for its new replicas.
    pub(crate) fn put_partition(
        &mut self,
        key: TopicIdPartition,
        mut state: PartitionState,
    ) -> Result<(), ImageError> {
        self.directories.place(&self.image, &mut state);
        state.check().map_err(|rule| ImageError::Partition(key, rule))?;
        let record = state.to_record(key);
        self.image.put_partition(key, state)?;
        self.packed.push(record);
        if self.packed.len() >= PACK {
            self.flush();
        }
        Ok(())
    }

    /// Changes an existing partition. Returns whether its state is different now.
    pub(crate) fn change(
        &mut self,
        key: TopicIdPartition,
        change: &PartitionChange,
    ) -> Result<bool, ImageError> {
        let Some(old) = self.image.partition(key).map(Arc::clone) else {
            return Ok(false);
        };
        match change_among_brokers(&self.image, &old, change) {
            Some(changed) => self.put_changed(key, changed).map(|()| true),
            None => Ok(false),
        }
    }

    pub(crate) fn put_changed(
        &mut self,
        key: TopicIdPartition,
        changed: ChangedPartition,
    ) -> Result<(), ImageError> {
        if changed.unclean {
            self.unclean.push(key);
        }
        self.put_partition(key, changed.state)
    }

    /// Applies an event to all partitions. It becomes one record if the feature level allows it, otherwise one record
    /// per partition.
    pub(crate) fn bulk_change(&mut self, change: &BulkChange) -> Result<(), ImageError> {
        let before = self.image.clone();
        if before.feature_level() < BULK_PARTITION_CHANGES {
            return change
                .outcomes(&before)
                .try_for_each(|(key, changed)| self.put_changed(key, changed));
        }
        let outcome = self.image.apply_bulk_change(change)?;
        if !outcome.changed.is_empty() {
            self.unclean.extend(outcome.unclean);
            self.flush();
            self.records.push(v1::MetadataRecord {
                record: Some(Record::BulkPartitionChange(change.to_record())),
            });
        }
        Ok(())
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.records.is_empty() || !self.packed.is_empty()
    }

    pub(crate) fn into_parts(mut self) -> (Vec<v1::MetadataRecord>, Image, Vec<TopicIdPartition>) {
        self.flush();
        self.image.safeguards.lineage.advance(self.image.index);
        (self.records, self.image, self.unclean)
    }

    fn flush(&mut self) {
        match self.packed.len() {
            0 => {}
            1 => self
                .records
                .extend(self.packed.pop().map(|record| v1::MetadataRecord {
                    record: Some(Record::Partition(record)),
                })),
            _ => {
                let partitions = std::mem::take(&mut self.packed);
                self.records.push(v1::MetadataRecord {
                    record: Some(Record::Partitions(v1::PartitionsRecord { partitions })),
                });
            }
        }
    }
}
