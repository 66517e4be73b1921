//! What must hold for the restore points in the model's object store.

use std::collections::BTreeMap;

use strom_remote_log::model_store::{NO_RECORD, nothing_is_left_over};
use strom_types::TopicIdPartition;

use super::partition::{Records, Snapshot, is_tombstone, key_of, number_of};
use super::world::World;
use crate::{LogKind, LogPiece, PieceObject, RestorePoint, StoredSection, assemble};

pub(super) type Verdict = Result<(), String>;

/// The last record of each key, unless it is a tombstone.
fn last_values(records: Records) -> Records {
    let mut last = BTreeMap::new();
    for (offset, record) in records {
        last.insert(key_of(&record), (offset, record));
    }
    last.into_values()
        .filter(|(_, record)| !is_tombstone(record))
        .collect()
}

impl World {
    /// Restores this many of the oldest restore points.
    pub(super) fn check_points(&self, count: usize) -> Verdict {
        for (written, _) in self.points.values().take(count) {
            let (point, index) = (&written.point, written.point.id.index.get());
            if !self.metadata.contains(&point.metadata) {
                return Err(format!("restore point {index} has no metadata"));
            }
            for (key, log) in &written.logs {
                self.check_log(point, *key, log).map_err(|error| {
                    let (number, end) = (key.partition, &point.partitions[key]);
                    format!("restore point {index}, partition {number}: {error}\n  {end:?}")
                })?;
            }
        }
        Ok(())
    }

    fn check_log(&self, point: &RestorePoint, key: TopicIdPartition, log: &Snapshot) -> Verdict {
        let (end, partition) = (&point.partitions[&key], &self.partitions[number_of(key)]);
        // Records whose deletion was lost with a leader may stay deleted.
        let starts_well = match log.held.kind {
            LogKind::LeftOut => end.log_start == end.end,
            LogKind::Segmented | LogKind::Compacted => end.log_start <= partition.deleted_end,
        };
        if !starts_well || end.end != log.held.end {
            return Err(format!("the bounds are not those of {:?}", log.held));
        }
        // A restore reads no increments before the first one that the restore point names.
        let named = self
            .increments
            .iter()
            .filter(|(id, _)| end.first_increment.is_some_and(|first| first <= id.index));
        let mut sections = Vec::new();
        for (object, content) in named.take_while(|(id, _)| id.index <= point.id.index) {
            let own = content.iter().filter(|(section, _)| section.partition == key);
            sections.extend(own.map(|(section, _)| StoredSection {
                object: *object,
                section: section.clone(),
            }));
        }
        let pieces = assemble(point.id.index, end, partition.store.newest(), &sections)
            .map_err(|error| error.to_string())?;
        let (mut restored, mut expected) = (Records::new(), log.read(&(end.log_start..end.end)));
        for piece in &pieces {
            restored.extend(
                self.read_piece(key, piece)
                    .ok_or_else(|| format!("{piece:?} does not exist"))?,
            );
        }
        if log.was_compacted || log.held.kind == LogKind::Compacted {
            (restored, expected) = (last_values(restored), last_values(expected));
        }
        if restored == expected {
            return Ok(());
        }
        let lost = expected.iter().find(|record| !restored.contains(record));
        let invented = restored.iter().find(|record| !expected.contains(record));
        Err(format!(
            "it loses {lost:?} and invents {invented:?} with {pieces:?}"
        ))
    }

    fn read_piece(&self, key: TopicIdPartition, piece: &LogPiece) -> Option<Records> {
        let (partition, offsets) = (&self.partitions[number_of(key)], piece.start..piece.end);
        let mut records: Records = match piece.object {
            PieceObject::Segment(segment) => {
                let read = offsets
                    .clone()
                    .map(|offset| Some((offset, partition.store.read(&segment, offset)?)));
                read.collect::<Option<Records>>()?
            }
            PieceObject::Increments(id) => {
                let mut sections = self.increments.get(&id)?.iter();
                sections.find(|(section, _)| section.partition == key)?.1.clone()
            }
            PieceObject::Copy(id) => partition.copies.get(&id)?.clone(),
        };
        records.retain(|(offset, record)| offsets.contains(offset) && record.value != NO_RECORD);
        Some(records)
    }

    /// After a long idle time, segments and copies have all records, and all restore points are alike.
    pub(super) fn nothing_is_left_over(&self) -> Verdict {
        let newest = &self
            .points
            .values()
            .next_back()
            .ok_or("there is no restore point")?
            .0
            .point;
        if !self.increments.is_empty() || self.metadata.len() > 1 || self.points.len() > 8 {
            let (increments, points) = (self.increments.keys(), self.points.keys());
            return Err(format!(
                "left over: {increments:?}, {:?}, {points:?}",
                self.metadata
            ));
        }
        for (number, partition) in self.partitions.iter().enumerate() {
            let named = newest
                .partitions
                .get(&partition.key)
                .and_then(|end| end.copy)
                .map(|copy| copy.id);
            if let Some(copy) = partition.copies.keys().find(|id| Some(**id) != named) {
                return Err(format!("partition {number}: left over: {copy:?}"));
            }
            let verdict = match &partition.remote {
                // Only a leader that has written a manifest cleans up.
                Some(remote) if !remote.has_written_manifest() => Ok(()),
                None if !partition.store.objects.is_empty() => {
                    Err("the deleted topic has objects".to_owned())
                }
                _ => nothing_is_left_over(&partition.store),
            };
            verdict.map_err(|error| format!("partition {number}: {error}"))?;
        }
        Ok(())
    }
}
