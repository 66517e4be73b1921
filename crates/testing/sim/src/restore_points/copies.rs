//! The rule of copies: a compacted log is copied again only if its increments justify that.

use std::ops::Bound;
use std::time::Duration;

use strom_backup::BackupObjectId;
use strom_types::{BrokerEpoch, LeaderEpoch, MetadataOffset, TopicIdPartition};

use super::{Moment, RestorePointFacts};
use crate::invariants::CheckResult;
use crate::message::{Object, ObjectName};
use crate::scenario::{COPY_BATCHES_MIN, COPY_INTERVAL};

/// Restore points are one second apart. After a longer time, an attempt may have failed.
const DISTANCE_MAX: Duration = Duration::from_millis(1_500);

impl RestorePointFacts {
    /// Call this for each new object.
    pub(crate) fn record_upload(&mut self, name: ObjectName, object: &Object) -> CheckResult {
        match (name, object) {
            (ObjectName::Backup(BackupObjectId::RestorePoint(id)), _) => {
                self.stored.insert(id.index);
            }
            (ObjectName::Backup(BackupObjectId::Increments(id)), Object::Increments(sections)) => {
                for (section, _) in sections {
                    let batches = section.end_offset.abs_diff(section.base_offset);
                    self.increments.insert((section.partition, id.index), batches);
                }
            }
            (ObjectName::Copy(key, id), _) => {
                let at = id.index().ok_or("names no restore point")?;
                self.copies.insert((key, at));
                let last = self.copies.range((key, MetadataOffset(0))..(key, at)).next_back();
                // A restore point that is not stored may have failed because it needed this copy.
                if let Some((_, last)) = last.filter(|_| self.stored.contains(&at)) {
                    return self.justify_copy(key, *last, at);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks a copy that ends at the restore point `at`. The one before it ended at `last`.
    fn justify_copy(&self, key: TopicIdPartition, last: MetadataOffset, at: MetadataOffset) -> CheckResult {
        let moments: Vec<&Moment> = self.moments.range(last..=at).map(|(_, moment)| moment).collect();
        let mut pairs = moments.iter().zip(moments.iter().skip(1));
        // A leader gives up its copy if it is replaced, and may do so if a restore point fails.
        let is_kept =
            pairs.all(|(one, next)| next.continues(one) && next.leadership(key) == one.leadership(key));
        let since = (Bound::Excluded((key, last)), Bound::Included((key, at)));
        let batches: u64 = self.increments.range(since).map(|(_, batches)| batches).sum();
        let ends = moments.first().zip(moments.last());
        let is_old = ends.is_some_and(|(first, newest)| newest.since(first) > COPY_INTERVAL);
        match is_kept && !is_old && batches <= COPY_BATCHES_MIN {
            true => Err(format!(
                "NeedlessCopy: only {batches} batches follow the copy of {last:?}"
            )),
            false => Ok(()),
        }
    }
}

impl Moment {
    /// By the clocks of the active controllers.
    fn since(&self, earlier: &Moment) -> Duration {
        let time = |moment: &Moment| moment.image.restore_point().map_or(0, |point| point.time.0);
        Duration::from_millis(time(self).abs_diff(time(earlier)))
    }

    /// Whether no attempt has failed since the `previous` moment.
    fn continues(&self, previous: &Moment) -> bool {
        let stored = self.image.restore_point().and_then(|point| point.stored);
        stored.is_some_and(|stored| stored.index == previous.image.index.get())
            && self.since(previous) < DISTANCE_MAX
    }

    fn leadership(&self, key: TopicIdPartition) -> Option<(LeaderEpoch, BrokerEpoch)> {
        let state = self.image.partition(key)?;
        Some((state.leader_epoch, self.image.broker(state.leader?)?.epoch))
    }
}
