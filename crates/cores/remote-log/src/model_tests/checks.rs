//! What the model must never lose, and how that is checked.

use std::collections::BTreeMap;

use strom_types::{Offset, WallMs};

use super::broker::{Broker, SEGMENT_RECORDS_MAX};
use crate::model_store::{Content, RECORD_BYTES, Record, Store};
use crate::{Config, ObjectId, RemoteLog, SegmentId};

pub(super) type Verdict = Result<(), String>;

/// The committed records that must still exist.
#[derive(Default)]
pub(super) struct CommittedRecords {
    pub(super) records: BTreeMap<Offset, Record>,
    /// Older ones were deleted or have expired.
    start: Offset,
    /// Retention counts the whole size of a segment, also if an unclean election has shortened it.
    replaced_records_max: Offset,
    /// A completed DeleteRecords. Later leaders must not show older records.
    pub(super) deleted_up_to: Offset,
}

impl CommittedRecords {
    pub(super) fn forget_below(&mut self, offset: Offset) {
        self.start = self.start.max(offset);
        self.records = self.records.split_off(&self.start);
    }

    /// Forgets what retention may delete.
    pub(super) fn expire(&mut self, config: &Config, end: Offset, now: WallMs) {
        if let Some(limit) = config.retention_bytes {
            let kept = Offset::try_from(limit / RECORD_BYTES).unwrap();
            self.forget_below(end - kept + self.replaced_records_max);
        }
        if let Some(limit) = config.retention_ms {
            let is_kept = |record: &Record| now.0 - record.written_ms <= limit;
            let first = self.records.iter().find(|(_, record)| is_kept(record));
            let first = first.map_or(end, |(offset, _)| *offset);
            self.forget_below(first);
        }
    }

    /// After an unclean election, the log of the new leader decides. Some replica has deleted the records below
    /// `highest_start`.
    pub(super) fn follow(&mut self, leader: &Broker, highest_start: Offset) {
        self.deleted_up_to = 0;
        self.replaced_records_max += SEGMENT_RECORDS_MAX;
        self.records.split_off(&leader.end());
        let mut shared = self.records.range(leader.start..).peekable();
        let is_prefix =
            shared.peek().is_some() && shared.all(|(offset, record)| leader.get(*offset) == Some(*record));
        if !is_prefix {
            // The older records may belong to a log that the new leader never had.
            self.records = (leader.start..).zip(leader.records.iter().copied()).collect();
            self.start = self.start.max(highest_start);
        }
        self.start = self.start.min(leader.end());
        self.forget_below(self.start);
    }
}

/// Until when the segments must stay that were part of the log.
#[derive(Default)]
pub(super) struct TrashedSegments(BTreeMap<SegmentId, WallMs>);

impl TrashedSegments {
    pub(super) fn check(&mut self, store: &Store, leader: &RemoteLog, now: WallMs) -> Verdict {
        let until = WallMs(now.0.saturating_add_unsigned(leader.config.trash.retention_ms));
        // Every later leader finds these.
        let stored_end = leader.stored().map_or(0, |range| range.remote_end);
        let stored = leader.segments_between(leader.deleted_end(), stored_end);
        self.0.extend(stored.iter().map(|segment| (segment.id, until)));
        self.0.retain(|_, until| *until > now);
        match self
            .0
            .keys()
            .find(|id| !store.objects.contains_key(&ObjectId::Segment(**id)))
        {
            Some(id) => Err(format!(
                "{id:?} was deleted before its time in the trash had ended"
            )),
            None => Ok(()),
        }
    }
}

/// Every replica that may be elected can serve all committed records, from its disk or from the object store.
pub(super) fn nothing_is_lost(committed: &CommittedRecords, store: &Store, broker: &Broker) -> Verdict {
    for (&offset, record) in &committed.records {
        let found = match broker.get(offset) {
            None if offset < broker.start => {
                let segments = store.newest().map_or(&[][..], |manifest| &manifest.segments);
                let at = segments.partition_point(|segment| segment.end_offset <= offset);
                segments.get(at).and_then(|segment| store.read(segment, offset))
            }
            found => found,
        };
        if found != Some(*record) {
            return Err(format!(
                "record {offset} is lost: {found:?} instead of {record:?}, and the log begins at {}",
                broker.start
            ));
        }
    }
    Ok(())
}

/// Every committed record is on this broker's disk or in some segment, even if no manifest names that.
pub(super) fn nothing_is_deleted(committed: &CommittedRecords, store: &Store, broker: &Broker) -> Verdict {
    let segments = store
        .objects
        .iter()
        .filter_map(|(id, (content, _))| match (id, content) {
            (ObjectId::Segment(id), Content::Records(records)) => Some((id.base_offset..).zip(records)),
            _ => None,
        });
    let stored: BTreeMap<Offset, &Record> = segments.flatten().collect();
    let mut remote = committed.records.range(..broker.start);
    match remote.find(|(offset, record)| stored.get(offset) != Some(record)) {
        Some((offset, _)) => Err(format!("no object has record {offset} any more")),
        None => Ok(()),
    }
}

/// Everything that the newest manifest names exists.
pub(super) fn manifest_is_complete(store: &Store) -> Verdict {
    let Some(manifest) = store.newest() else {
        return Ok(());
    };
    let retired = manifest.retired.iter().map(|retired| &retired.segment);
    let mut named = manifest.segments.iter().chain(retired);
    let missing = named.find(|segment| !store.objects.contains_key(&segment.id.into()));
    match missing {
        None => Ok(()),
        Some(segment) => Err(format!(
            "{:?} names {segment:?}, which does not exist",
            manifest.id
        )),
    }
}

/// Clients of the leader find all committed records, and nothing else.
pub(super) fn clients_can_read(
    committed: &CommittedRecords,
    store: &Store,
    leader: &Broker,
    remote: &RemoteLog,
) -> Verdict {
    let log_start = remote.log_start(leader.start);
    if log_start < committed.deleted_up_to {
        return Err(format!(
            "the log starts at {log_start} again, after a deletion up to {}",
            committed.deleted_up_to
        ));
    }
    if let Some((first, _)) = committed.records.first_key_value()
        && log_start > *first
    {
        return Err(format!(
            "the log starts at {log_start}, but {first} is not deleted"
        ));
    }
    for offset in log_start..leader.start {
        let found = remote
            .find(offset)
            .and_then(|segment| store.read(&segment, offset));
        let expected = committed.records.get(&offset).copied();
        if found.is_none() || expected.is_some() && found != expected {
            return Err(format!(
                "a client reads {found:?} at {offset} instead of {expected:?}"
            ));
        }
    }
    Ok(())
}
