//! Postpones partitions whose records could not be read, because each attempt may let a restore point fail.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_backup::RestorePointId;
use strom_types::TopicIdPartition;

use super::backoff::Backoff;

const PAUSE_MAX: Duration = Duration::from_secs(300);

/// `stored` is always the last restore point in the object store.
#[derive(Default)]
pub(super) struct UnreadablePartitions {
    backoffs: BTreeMap<TopicIdPartition, Backoff>,
    stored_at_failure: Option<RestorePointId>,
}

impl UnreadablePartitions {
    pub(super) fn record_failure(&mut self, key: TopicIdPartition, stored: Option<RestorePointId>) {
        let previous = self.backoffs.get(&key).copied();
        // A restore point that allows no postponing ignores the pause.
        if previous.is_none_or(Backoff::has_ended) {
            self.backoffs.insert(key, Backoff::after(previous, PAUSE_MAX));
        }
        self.stored_at_failure = stored;
    }

    pub(super) fn record_success(&mut self, key: TopicIdPartition) {
        self.backoffs.remove(&key);
    }

    /// Removes the partitions that have to wait from those that the broker leads.
    pub(super) fn postpone<T>(
        &mut self,
        led: &mut BTreeMap<TopicIdPartition, T>,
        stored: Option<RestorePointId>,
    ) {
        self.backoffs.retain(|key, _| led.contains_key(key));
        // Otherwise, several partitions could take turns, and let all restore points fail.
        let may_retry = stored != self.stored_at_failure;
        led.retain(|key, _| {
            self.backoffs
                .get(key)
                .is_none_or(|backoff| may_retry && backoff.has_ended())
        });
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{MetadataOffset, TopicId, WallMs};
    use tokio::time::advance;

    use super::*;

    fn key(partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([7; 16]), partition)
    }

    fn point(index: u64) -> RestorePointId {
        RestorePointId {
            index: MetadataOffset(index),
            time: WallMs(1_000),
            previous_until: None,
        }
    }

    /// Of the partitions 0 and 1.
    fn attempted(unreadable: &mut UnreadablePartitions, stored: u64) -> Vec<i32> {
        let mut led = BTreeMap::from([(key(0), ()), (key(1), ())]);
        unreadable.postpone(&mut led, Some(point(stored)));
        led.into_keys().map(|key| key.partition).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_partition_is_read_again_after_a_short_pause_and_a_stored_restore_point() {
        let mut unreadable = UnreadablePartitions::default();
        for _ in 0..3 {
            unreadable.record_failure(key(0), Some(point(1)));
        }
        assert_eq!(attempted(&mut unreadable, 2), [1]);
        advance(Duration::from_secs(15)).await;
        assert_eq!(attempted(&mut unreadable, 1), [1]);
        assert_eq!(attempted(&mut unreadable, 2), [0, 1]);

        unreadable.record_failure(key(0), Some(point(2)));
        advance(Duration::from_secs(15)).await;
        assert_eq!(attempted(&mut unreadable, 3), [1]);
        unreadable.record_success(key(0));
        assert_eq!(attempted(&mut unreadable, 3), [0, 1]);
    }
}
