//! Finds restore points near a known time, without listing all of them.

use futures::future::join_all;
use strom_backup::{BackupObjectId, RestorePoint, RestorePointId};
use strom_object_store::{Listing, ObjectInfo};
use strom_types::datetime::rfc3339;
use strom_types::{MetadataOffset, TopicId, TopicIdPartition, WallMs};

use crate::backup::Backup;
use crate::completeness::{outdated_in_cluster, outdated_in_topic};
use crate::error::BackupError;

/// A restore point in which all partitions had a leader is preferred if it is at most this much older.
const COMPLETE_AGE_MS_MAX: i64 = 5 * 60_000;
/// Restore points that are read at the same time.
const REQUESTS_MAX: usize = 4;

impl Backup {
    /// The restore point with this index and time. `None` if it has been deleted.
    pub async fn known_point(
        &self,
        index: MetadataOffset,
        time: WallMs,
    ) -> Result<Option<RestorePoint>, BackupError> {
        let mut listing = self.list_points_from(time);
        while let Some(page) = listing.next_page().await? {
            let found = self.point_ids(&page).into_iter().find(|id| id.index == index);
            if let Some(id) = found {
                return self.restore_point(id).await.map(Some);
            }
        }
        Ok(None)
    }

    /// The last restore point with all records of the topic, or of the cluster, in the five minutes up to `newest`, or
    /// else `newest`. If brokers fail one after the other, the last restore points have partitions without a leader.
    pub async fn prefer_complete(
        &self,
        newest: RestorePoint,
        topic: Option<TopicId>,
    ) -> Result<RestorePoint, BackupError> {
        if self.is_complete(&newest, topic).await? {
            return Ok(newest);
        }
        let since = WallMs(newest.id.time.0.saturating_sub(COMPLETE_AGE_MS_MAX));
        let mut listing = self.list_points_from(since);
        let mut earlier: Vec<RestorePointId> = Vec::new();
        while let Some(page) = listing.next_page().await? {
            earlier.extend(self.point_ids(&page));
        }
        earlier.retain(|id| id.index < newest.id.index && (since..=newest.id.time).contains(&id.time));
        earlier.sort_unstable();
        for some in earlier.rchunks(REQUESTS_MAX) {
            let points = join_all(some.iter().rev().map(|id| self.restore_point(*id))).await;
            for point in points {
                let point = match point {
                    Ok(point) => point,
                    Err(error) if error.is_damage() => continue,
                    Err(error) => return Err(error),
                };
                if self.is_complete(&point, topic).await? {
                    return Ok(point);
                }
            }
        }
        Ok(newest)
    }

    /// The restore point for a whole cluster. Without a `time`, an earlier one without outdated partitions is preferred,
    /// unless those are allowed. Also returns why the restore point may lack changes that the operator expects.
    pub async fn choose_point(
        &self,
        time: Option<WallMs>,
        allows_outdated: bool,
    ) -> Result<(RestorePoint, Option<String>), BackupError> {
        let timeline = self.timeline().await?;
        let last = self.point_at(&timeline, time).await?;
        let newest = last.id;
        if time.is_some() || allows_outdated {
            let shortfall = time.filter(|time| timeline.is_after_end(*time)).map(|time| {
                let [end, time] = [newest.time.0, time.0].map(rfc3339);
                format!("the backup ends at {end}, so any changes between then and {time} are missing")
            });
            return Ok((last, shortfall));
        }
        let point = self.prefer_complete(last, None).await?;
        let shortfall = (point.id != newest).then(|| {
        let [used, newest] = [point.id.time.0, newest.time.0].map(rfc3339);
        format!("the changes between {used} and {newest} are missing, because the later restore points are incomplete")
    });
        Ok((point, shortfall))
    }

    /// Whether the restore point has all records of the topic, or of the cluster.
    async fn is_complete(&self, point: &RestorePoint, topic: Option<TopicId>) -> Result<bool, BackupError> {
        if let Some(topic) = topic {
            let has_topic = point.partitions.contains_key(&TopicIdPartition::new(topic, 0));
            return Ok(has_topic && outdated_in_topic(point, topic).is_none());
        }
        if point.outdated().next().is_none() {
            return Ok(true);
        }
        match self.metadata(point.metadata).await {
            Ok((_, metadata)) => Ok(outdated_in_cluster(point, &metadata).is_empty()),
            Err(error) if error.is_damage() => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn list_points_from(&self, time: WallMs) -> Listing {
        let before_all = RestorePointId {
            index: MetadataOffset(0),
            time,
            previous_until: None,
        };
        self.store
            .list_after(&self.folder.points(), &self.folder.name(before_all.into()))
    }

    fn point_ids(&self, page: &[ObjectInfo]) -> Vec<RestorePointId> {
        let ids = page
            .iter()
            .filter_map(|object| match self.folder.parse(&object.name) {
                Some(BackupObjectId::RestorePoint(id)) => Some(id),
                _ => None,
            });
        ids.collect()
    }
}
