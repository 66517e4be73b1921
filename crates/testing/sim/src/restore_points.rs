//! The rule of restore points: they have everything that was visible before their moment, and nothing that was appended
//! after it. It is checked when a restore point appears in the object store, and again after each cleanup.

mod copies;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use strom_backup::{MetadataCopy, PartitionEnd, PieceObject, RestorePoint, StoredSection, assemble};
use strom_metadata::Image;
use strom_proto::v1::metadata_record::Record;
use strom_types::{LeaderEpoch, MetadataOffset, Offset, TopicIdPartition};

use crate::bucket::Bucket;
use crate::disk::{Entry, ModelLog};
use crate::invariants::{CheckResult, InvariantChecker, PartitionFacts, has_last_records, last_records};

/// The cluster when the record of a restore point was committed.
struct Moment {
    image: Image,
    /// Where the visible records of each partition end.
    visible: BTreeMap<TopicIdPartition, Offset>,
    /// Where the records of each leader epoch end, in the longest log.
    appended: BTreeMap<(TopicIdPartition, LeaderEpoch), Offset>,
}

#[derive(Default)]
pub(crate) struct RestorePointFacts {
    moments: BTreeMap<MetadataOffset, Moment>,
    /// The restore points that have been in the object store.
    pub stored: BTreeSet<MetadataOffset>,
    /// Number of those that were deleted.
    pub expired: u64,
    /// The restore points at which the copies of compacted logs end.
    pub copies: BTreeSet<(TopicIdPartition, MetadataOffset)>,
    /// Number of offsets in each increment.
    increments: BTreeMap<(TopicIdPartition, MetadataOffset), u64>,
}

impl RestorePointFacts {
    /// Notes the state of the cluster if a restore point was just committed.
    pub(crate) fn follow<'a>(
        &mut self,
        invariants: &InvariantChecker,
        logs: impl Iterator<Item = (&'a TopicIdPartition, &'a ModelLog)>,
    ) {
        let image = &invariants.restore_point;
        if image.restore_point().is_none() || self.moments.contains_key(&image.index) {
            return;
        }
        let mut appended = BTreeMap::new();
        for (key, log) in logs {
            let next_starts = log.epochs().iter().skip(1).map(|next| next.start_offset);
            for (epoch, end) in log.epochs().iter().zip(next_starts.chain([log.end()])) {
                let longest: &mut Offset = appended.entry((*key, epoch.epoch)).or_default();
                *longest = end.max(*longest);
            }
        }
        let visible = invariants.facts.iter().map(|(key, facts)| (*key, facts.end()));
        let moment = Moment {
            image: image.clone(),
            visible: visible.collect(),
            appended,
        };
        self.moments.insert(image.index, moment);
    }

    /// Restores all partitions from the objects in the bucket, and compares them with the restore point's moment.
    pub(crate) fn check(
        &self,
        invariants: &InvariantChecker,
        point: &RestorePoint,
        bucket: &Bucket,
    ) -> CheckResult {
        let moment = self.moments.get(&point.id.index);
        let moment = moment.ok_or("was never committed")?;
        moment.is_described_by(bucket.metadata(point.metadata).ok_or("has no metadata")?)?;
        let unknown = PartitionFacts::default();
        for (key, _) in moment.image.partitions() {
            let end = point.partitions.get(&key);
            let end = end.ok_or_else(|| format!("lacks {key}"))?;
            let facts = invariants.facts.get(&key).unwrap_or(&unknown);
            moment
                .ends_well(key, end)
                .and_then(|()| restore(bucket, point.id.index, key, end))
                .and_then(|log| moment.is_complete(key, facts, end, &log))
                .map_err(|why| format!("{key}: {why}"))?;
        }
        Ok(())
    }
}

impl Moment {
    /// Whether the metadata is that of this moment.
    fn is_described_by(&self, copy: &Bytes) -> CheckResult {
        let copy = MetadataCopy::decode(copy).map_err(|error| error.to_string())?;
        let records = self.image.to_records();
        let records = records.filter(|record| {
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
        });
        match copy.records.into_iter().eq(records) {
            true => Ok(()),
            false => Err("has the metadata of another moment".to_owned()),
        }
    }

    fn ends_well(&self, key: TopicIdPartition, partition: &PartitionEnd) -> CheckResult {
        let end = partition.end;
        let visible = self.visible.get(&key).copied().unwrap_or(0);
        let appended = self.appended.get(&(key, partition.last_epoch)).copied();
        if partition.is_outdated || end == partition.log_start {
            return Ok(());
        }
        if end < visible {
            return Err(format!("RestorePoint: ends at {end}, {visible} was visible"));
        }
        match appended {
            Some(appended) if end <= appended => Ok(()),
            _ => Err(format!("RestorePoint: ends at {end}, appended was {appended:?}")),
        }
    }

    /// Whether the restored log has all visible records, or the last ones of all keys. Later ones may be replaced in the
    /// live log.
    fn is_complete(
        &self,
        key: TopicIdPartition,
        facts: &PartitionFacts,
        partition: &PartitionEnd,
        log: &BTreeMap<Offset, &Entry>,
    ) -> CheckResult {
        let visible = self.visible.get(&key).copied().unwrap_or(0).min(partition.end);
        let wanted = partition.log_start..visible;
        let committed = (0..).zip(&facts.committed);
        let committed = committed.filter_map(|(offset, shown)| Some((offset, &shown.as_ref()?.entry)));
        let mut committed = committed.filter(|(offset, _)| wanted.contains(offset));
        let restored = log.iter().map(|(offset, entry)| (*offset, *entry));
        if facts.is_compacted {
            let later = restored.clone().filter(|(offset, _)| *offset >= visible);
            return has_last_records(&last_records(restored), last_records(committed.chain(later)));
        }
        let is_missing =
            |(offset, entry): &(Offset, &Entry)| !log.get(offset).is_some_and(|found| found.same_as(entry));
        if let Some((offset, entry)) = committed.find(is_missing) {
            return Err(format!("RestorePoint: lacks {} at {offset}", entry.id));
        }
        match (partition.log_start..partition.end).find(|offset| !log.contains_key(offset)) {
            Some(offset) => Err(format!("RestorePoint: lacks {offset}")),
            None => Ok(()),
        }
    }
}

/// Puts the log of a partition together.
fn restore<'a>(
    bucket: &'a Bucket,
    at: MetadataOffset,
    key: TopicIdPartition,
    partition: &PartitionEnd,
) -> Result<BTreeMap<Offset, &'a Entry>, String> {
    let sections = bucket.sections(key);
    let known: Vec<StoredSection> = sections.iter().map(|(stored, _)| stored.clone()).collect();
    let pieces = assemble(at, partition, None, &known).map_err(|error| error.to_string())?;
    let mut log = BTreeMap::new();
    for piece in pieces {
        let section = sections.iter().find(|(stored, _)| {
            piece.object == PieceObject::Increments(stored.object)
                && piece.position == stored.section.position
        });
        let entries = match piece.object {
            PieceObject::Copy(id) => bucket.log_copy(key, id),
            PieceObject::Increments(_) | PieceObject::Segment(_) => section.map(|(_, entries)| *entries),
        };
        let entries = entries.ok_or_else(|| format!("RestorePoint: lacks {:?}", piece.object))?;
        let wanted = entries
            .iter()
            .filter(|(offset, _)| (piece.start..piece.end).contains(offset));
        log.extend(wanted.map(|(offset, entry)| (*offset, entry)));
    }
    Ok(log)
}
