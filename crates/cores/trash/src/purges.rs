//! Which records an operator has purged. They leave the trash, and do not enter it later.

use std::collections::BTreeMap;

use strom_proto::v1;
use strom_types::TopicId;

use crate::entry::{EntryId, Reason, TrashEntry};

/// The purges of the cluster's metadata, by topic. `None` stands for all topics.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Purges(BTreeMap<Option<TopicId>, v1::TrashPurgeRecord>);

/// What one purge removes from one log directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PurgeScope {
    pub id: u64,
    /// `None` stands for all topics.
    pub topic: Option<TopicId>,
    pub is_final: bool,
    /// The directory's next entry when it first saw the purge.
    pub before: EntryId,
}

impl PurgeScope {
    pub fn covers(&self, topic: TopicId) -> bool {
        self.topic.is_none_or(|own| own == topic)
    }

    /// Whether nothing of the topic may stay, not even a possible last copy.
    pub fn is_final_for(&self, topic: TopicId) -> bool {
        self.is_final && self.topic == Some(topic)
    }

    pub fn removes(&self, entry: &TrashEntry) -> bool {
        let topic = entry.partition.topic_id;
        self.is_final_for(topic) || (self.covers(topic) && entry.id < self.before)
    }
}

/// Finds the purges of a topic among many. A purge of all topics comes with one for each topic.
#[derive(Debug)]
pub struct PurgeScopes(BTreeMap<Option<TopicId>, Vec<PurgeScope>>);

impl PurgeScopes {
    pub fn new(scopes: impl IntoIterator<Item = PurgeScope>) -> Self {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for scope in scopes {
            by_topic.entry(scope.topic).or_default().push(scope);
        }
        PurgeScopes(by_topic)
    }

    pub fn covering(&self, topic: TopicId) -> impl Iterator<Item = &PurgeScope> {
        [self.0.get(&None), self.0.get(&Some(topic))]
            .into_iter()
            .flatten()
            .flatten()
    }

    pub fn covers(&self, topic: TopicId) -> bool {
        self.covering(topic).next().is_some()
    }

    pub fn is_final_for(&self, topic: TopicId) -> bool {
        self.covering(topic).any(|scope| scope.is_final_for(topic))
    }

    pub fn removes(&self, entry: &TrashEntry) -> bool {
        self.covering(entry.partition.topic_id)
            .any(|scope| scope.removes(entry))
    }
}

impl Purges {
    /// Ignores records with an invalid topic id, which must not be taken for all topics.
    pub fn new(records: impl IntoIterator<Item = v1::TrashPurgeRecord>) -> Self {
        let by_topic = records.into_iter().filter_map(|mut record| {
            record.ranges.sort_by_key(|range| range.partition);
            let topic = TopicId::from_slice(&record.topic_id);
            (record.id != 0 && (topic.is_some() || record.topic_id.is_empty())).then_some((topic, record))
        });
        Purges(by_topic.collect())
    }

    /// The purges, for a directory that first sees them before it creates this entry.
    pub fn scopes(&self, before: EntryId) -> impl Iterator<Item = PurgeScope> {
        self.0.iter().map(move |(topic, record)| PurgeScope {
            id: record.id,
            topic: *topic,
            is_final: record.is_final,
            before,
        })
    }

    /// The id of the purge that keeps a new entry out of the trash.
    pub fn refusing(&self, entry: &TrashEntry) -> Option<u64> {
        let record = self.0.get(&Some(entry.partition.topic_id))?;
        let partition = entry.partition.partition;
        let first = record.ranges.partition_point(|range| range.partition < partition);
        let mut ranges = record
            .ranges
            .iter()
            .skip(first)
            .take_while(|range| range.partition == partition);
        // Offsets below the log start are gone for every replica. Other ranges still have live records.
        let is_purged = ranges.any(|range| {
            [Reason::StartAdvanced, entry.reason].contains(&range.reason())
                && range.start_offset.max(entry.offsets.start) < range.end_offset.min(entry.offsets.end)
        });
        (record.is_final || is_purged).then_some(record.id)
    }
}

/// Whether a purge may copy this many bytes of live records. It leaves twice the reserve, so that no append fails. A small
/// copy is always allowed, because a full disk must be able to erase its records.
pub fn may_copy(bytes: u64, available: u64, reserve: u64) -> bool {
    bytes
        <= available
            .saturating_sub(reserve.saturating_mul(2))
            .max(reserve / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn purge(topic_id: &[u8], reason: Reason, is_final: bool) -> Purges {
        Purges::new([v1::TrashPurgeRecord {
            topic_id: topic_id.to_vec().into(),
            id: 7,
            is_final,
            ranges: vec![v1::PurgedRange {
                partition: 0,
                reason: reason.into(),
                start_offset: 0,
                end_offset: 10,
            }],
            ..Default::default()
        }])
    }

    #[test]
    fn later_entries_are_refused_only_if_they_have_purged_records() {
        for (purged, is_final, reason, start, is_refused) in [
            (Reason::StartAdvanced, false, Reason::StartAdvanced, 9, true),
            (Reason::StartAdvanced, false, Reason::StartAdvanced, 10, false),
            (Reason::StartAdvanced, false, Reason::Truncated, 0, true),
            (Reason::Compacted, false, Reason::TopicDeleted, 0, false),
            (Reason::Compacted, true, Reason::Stray, 10, true),
        ] {
            let entry = TrashEntry::example(1, 0, reason, start..20);
            assert_eq!(
                purge(&[1; 16], purged, is_final).refusing(&entry).is_some(),
                is_refused,
                "{entry:?}"
            );
            assert_eq!(purge(&[2; 16], purged, is_final).refusing(&entry), None);
        }
    }

    #[test]
    fn a_purge_of_all_topics_removes_only_earlier_entries() {
        let scope = purge(&[], Reason::Moved, true).scopes(EntryId(2)).next().unwrap();
        assert_eq!(
            [1, 2].map(|id| scope.removes(&TrashEntry::example(id, 0, Reason::Stray, 0..1))),
            [true, false]
        );
        assert_eq!(purge(&[1], Reason::Moved, true), Purges::default());
    }
}
