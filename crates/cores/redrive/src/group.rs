//! Which records in the original topics the share group is sure to get.

use std::collections::BTreeMap;

use strom_types::{Offset, TopicPartition};
use uuid::Uuid;

use crate::outbox::OriginalTopic;

/// Where the group continues to read a partition.
#[derive(Clone, Copy, Debug)]
pub struct GroupPosition {
    pub topic_id: Uuid,
    pub start_offset: Offset,
}

/// The share group whose dead letters are sent back.
#[derive(Debug)]
pub struct ReceivingGroup {
    /// Whether `share.isolation.level` is `read_uncommitted`.
    pub reads_aborted: bool,
    /// Whether `share.auto.offset.reset` is `earliest`.
    pub starts_at_earliest: bool,
    /// From before the run reads the original topics. So the group has got the earlier records that the run finds.
    pub positions: BTreeMap<TopicPartition, GroupPosition>,
}

impl ReceivingGroup {
    /// Any client that may write to the dead-letter topic can name a destination. Only these topics get records.
    pub(crate) fn reads(&self, topic: &str) -> bool {
        let first = self.positions.range(TopicPartition::new(topic, 0)..).next();
        first.is_some_and(|(key, _)| *key.topic == *topic)
    }

    /// Whether the group gets a record that is appended now. Otherwise it may start behind the record.
    pub(crate) fn gets_new_records(&self, key: &TopicPartition, topic: &OriginalTopic) -> bool {
        self.starts_at_earliest || self.start_offset(key, topic).is_some()
    }

    /// The offset below which a group with `read_uncommitted` gets the aborted records that the partition has now.
    pub(crate) fn aborted_end(&self, key: &TopicPartition, topic: &OriginalTopic) -> Offset {
        // Compaction removes aborted records, whether the group has read them or not.
        match self.gets_new_records(key, topic) && topic.is_compacted == Some(false) {
            true => Offset::MAX,
            false => self.start_offset(key, topic).unwrap_or(0),
        }
    }

    fn start_offset(&self, key: &TopicPartition, topic: &OriginalTopic) -> Option<Offset> {
        let position = self.positions.get(key)?;
        (position.topic_id == topic.ids.current).then_some(position.start_offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic_ids::TopicIds;

    /// A group at offset 7 of partition 0.
    fn group(starts_at_earliest: bool) -> ReceivingGroup {
        let position = GroupPosition {
            topic_id: Uuid::nil(),
            start_offset: 7,
        };
        ReceivingGroup {
            reads_aborted: true,
            starts_at_earliest,
            positions: BTreeMap::from([(key(0), position)]),
        }
    }

    fn key(partition: i32) -> TopicPartition {
        TopicPartition::new("jobs", partition)
    }

    #[test]
    fn a_group_without_a_start_offset_gets_new_records_only_with_earliest() {
        let topic = OriginalTopic::default();
        let recreated = OriginalTopic {
            ids: TopicIds::of(1, &[]),
            ..OriginalTopic::default()
        };
        assert!(group(false).gets_new_records(&key(0), &topic));
        assert!(!group(false).gets_new_records(&key(1), &topic));
        assert!(!group(false).gets_new_records(&key(0), &recreated));
        assert!(group(true).gets_new_records(&key(0), &recreated));
    }

    #[test]
    fn aborted_records_in_a_compacted_topic_count_only_if_the_group_has_passed_them() {
        let [unknown, topic, compacted] = [None, Some(false), Some(true)].map(|is_compacted| OriginalTopic {
            is_compacted,
            ..OriginalTopic::default()
        });
        assert_eq!(group(true).aborted_end(&key(0), &unknown), 7);
        assert_eq!(group(true).aborted_end(&key(0), &compacted), 7);
        assert_eq!(group(true).aborted_end(&key(1), &compacted), 0);
        assert_eq!(group(true).aborted_end(&key(1), &topic), Offset::MAX);
        assert_eq!(group(false).aborted_end(&key(1), &topic), 0);
    }
}
