//! Finds the last restore point with a topic, and reads only a few of them. It uses no I/O.
//!
//! The metadata of each restore point lists the topics that were deleted before. So a binary search finds the deletion.
//! Times serve only as its first guess, because clocks may have been wrong.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use strom_backup::{RestorePoint, RestorePointId};
use strom_types::{TopicId, TopicIdPartition, WallMs};

/// The topics with the wanted name at one restore point.
#[derive(Clone, Default, Debug)]
pub(super) struct NamedTopics {
    pub(super) live: Option<TopicId>,
    /// The live topic is itself being restored, so it lacks records.
    pub(super) is_restoring: bool,
    /// The partitions that it has finished may have got new records. See [`has_grown`].
    pub(super) has_grown: bool,
    /// With the time of their deletion.
    pub(super) deleted: BTreeMap<TopicId, WallMs>,
}

/// The search continues once this restore point has been read.
#[derive(PartialEq, Debug)]
pub(super) struct UnreadPoint(pub(super) RestorePointId);

#[derive(PartialEq, Debug)]
pub(super) struct LastPoint {
    pub(super) id: RestorePointId,
    pub(super) topic: TopicId,
    /// A later restore point that cannot be read, and may have more records of the topic.
    pub(super) damaged: Option<RestorePointId>,
    /// The last restore point of a later topic with the name, whose restore was not finished. Each of the two topics
    /// may have records that the other one lacks.
    pub(super) unfinished_copy: Option<RestorePointId>,
}

/// Whether a partition of `copy` ends later than in the restore point and the topic that it is restored from. If that
/// `source` is unknown, all records count as new.
pub(super) fn has_grown(
    point: &RestorePoint,
    copy: TopicId,
    source: Option<(&RestorePoint, TopicId)>,
) -> bool {
    let restored_end = |partition: i32| {
        let (origin, topic) = source?;
        let restored = origin.partitions.get(&TopicIdPartition::new(topic, partition))?;
        Some(restored.end)
    };
    let mut partitions = point.partitions.iter();
    partitions.any(|(key, log)| key.topic_id == copy && log.end > restored_end(key.partition).unwrap_or(0))
}

pub(super) struct TopicSearch {
    /// By index, without the damaged ones.
    points: Vec<RestorePointId>,
    damaged: Vec<RestorePointId>,
    /// Those for which the deletion of a topic with the name has waited.
    final_points: Vec<RestorePointId>,
    read: BTreeMap<RestorePointId, NamedTopics>,
    /// `None` = the last topic that had the name, except those whose restore was not finished.
    wanted: Option<TopicId>,
}

impl TopicSearch {
    pub(super) fn new(mut points: Vec<RestorePointId>, wanted: Option<TopicId>) -> Self {
        points.sort_unstable();
        TopicSearch {
            points,
            damaged: Vec::new(),
            final_points: Vec::new(),
            read: BTreeMap::new(),
            wanted,
        }
    }

    /// Adds a restore point that the metadata knows, because the listing may lack it. One that is older than all listed
    /// ones has probably expired, and no listed one could be mistaken for it.
    pub(super) fn expect_point(&mut self, id: RestorePointId) {
        if let Err(at @ 1..) = self.points.binary_search_by_key(&id.index, |point| point.index) {
            self.points.insert(at, id);
        }
    }

    /// The same for the restore point for which the deletion of a topic with the name has waited.
    pub(super) fn expect_final_point(&mut self, topic: TopicId, id: RestorePointId) {
        if self.wanted.is_none_or(|wanted| wanted == topic) {
            self.expect_point(id);
            self.final_points.push(id);
        }
    }

    /// `None` = the restore point is damaged or missing.
    pub(super) fn add(&mut self, id: RestorePointId, topics: Option<NamedTopics>) {
        let Some(mut topics) = topics else {
            self.points.retain(|point| *point != id);
            self.damaged.push(id);
            return;
        };
        let is_wanted = |topic: &TopicId| self.wanted.is_none_or(|wanted| wanted == *topic);
        topics.live = topics.live.filter(is_wanted);
        topics.deleted.retain(|topic, _| is_wanted(topic));
        self.read.insert(id, topics);
    }

    /// `None` if no restore point has the topic.
    pub(super) fn outcome(&self) -> Result<Option<LastPoint>, UnreadPoint> {
        let mut points = self.points.as_slice();
        // The last unfinished copy that may have records of its own. It is the outcome if no older topic had the name.
        let mut copy: Option<LastPoint> = None;
        // A topic may have been created and deleted between two restore points. Then an older one had the name.
        while let Some((last, earlier)) = points.split_last() {
            let topics = self.topics_at(*last)?;
            if let Some(topic) = topics.live {
                let next = self.points.get(points.len());
                let may_have_more = |id: &&RestorePointId| {
                    *id > last && (next.is_none_or(|next| *id < next) || self.final_points.contains(id))
                };
                let found = LastPoint {
                    id: *last,
                    topic,
                    damaged: self.damaged.iter().filter(may_have_more).max().copied(),
                    unfinished_copy: copy.as_ref().map(|copy| copy.id),
                };
                if !topics.is_restoring || self.wanted.is_some() {
                    return Ok(Some(found));
                }
                if topics.has_grown || found.damaged.is_some() {
                    copy = copy.or(Some(found));
                }
            }
            if topics.deleted.is_empty() {
                break;
            }
            points = self.before_last_deletion(earlier, &topics.deleted)?;
        }
        Ok(copy)
    }

    fn topics_at(&self, id: RestorePointId) -> Result<&NamedTopics, UnreadPoint> {
        self.read.get(&id).ok_or(UnreadPoint(id))
    }

    /// The restore points at which one of these topics was not deleted yet.
    fn before_last_deletion<'a>(
        &self,
        points: &'a [RestorePointId],
        deleted: &BTreeMap<TopicId, WallMs>,
    ) -> Result<&'a [RestorePointId], UnreadPoint> {
        let time = deleted.values().max();
        let guess = points.iter().rposition(|id| Some(&id.time) <= time).unwrap_or(0);
        let mut open = 0..points.len();
        while !open.is_empty() {
            let guessed = [guess, guess + 1].into_iter().find(|at| open.contains(at));
            let at = guessed.unwrap_or(open.start + open.len() / 2);
            let Some(id) = points.get(at) else { break };
            let known = &self.topics_at(*id)?.deleted;
            match deleted.keys().all(|topic| known.contains_key(topic)) {
                true => open.end = at,
                false => open.start = at + 1,
            }
        }
        Ok(points.get(..open.start).unwrap_or_default())
    }
}
