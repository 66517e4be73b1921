//! The model's cleanup: expired restore points first, and then the objects that only they needed.

use std::sync::Arc;
use std::time::Duration;

use super::RETENTION;
use crate::model_tests::partition::number_of;
use crate::model_tests::world::World;
use crate::{
    BackupObjectId, ExpiredPoints, Expiry, ExpiryTerms, NeededObjects, RestorePoint, RestorePointId,
};

impl World {
    pub(super) fn expire(&mut self, broker: usize, newest: Arc<RestorePoint>) -> Option<()> {
        (!self.store_fails()).then_some(())?;
        let terms = ExpiryTerms {
            retention: RETENTION,
            delay: Duration::from_secs(10),
            now: self.wall(broker),
            pinned: None,
        };
        let listed = self.points.iter().map(|(id, (_, modified))| (*id, *modified));
        let expiry = Expiry::new(listed.collect(), newest.id, terms)?;
        let read = |id: RestorePointId| self.points[&id].0.clone();
        let oldest = expiry.oldest_candidates().next().map(read);
        let mut expired = Vec::new();
        if let Some(oldest) = &oldest {
            let mut order = ExpiredPoints::new(&expiry, self.brokers[broker].needs.oldest(), &oldest.point);
            while let Some(id) = order.pop() {
                let written = self.points.get(&id).map(|(written, _)| written.clone());
                expired.extend(written.filter(|written| !order.postpone(&written.point)));
            }
        }
        let first_expired = expired.first().cloned();
        for written in expired {
            let id = written.point.id;
            if self.turn < written.turn + RETENTION.as_secs() {
                self.violation = Some(format!("restore point {} expires too early", id.index.get()));
            }
            self.trace(format_args!("broker {broker} deletes {id:?}"));
            self.request(move |world| drop(world.points.remove(&id)))
                .then_some(())?;
            self.count("expired points");
        }
        self.spawn(broker, move |world| {
            let oldest = oldest.as_ref().map(|oldest| &*oldest.point);
            let needed = expiry.needed(oldest, &newest);
            let is_deleted =
                world.delete_unneeded(&needed, first_expired.as_ref().map(|first| &*first.point));
            if let Some(oldest) = oldest.filter(|_| is_deleted) {
                let removed = world
                    .partitions
                    .iter()
                    .filter(|one| one.removed_at.is_some_and(|at| at <= oldest.metadata));
                let needs = &mut world.brokers[broker].needs;
                needs.advance(oldest);
                needs.set_expired_topics(removed.map(|one| one.key.topic_id).collect());
            }
        });
        Some(())
    }

    fn delete_unneeded(&mut self, needed: &NeededObjects<'_>, first_expired: Option<&RestorePoint>) -> bool {
        let increments = self.increments.keys().map(|id| BackupObjectId::Increments(*id));
        let metadata = self.metadata.iter().map(|index| BackupObjectId::Metadata(*index));
        let objects: Vec<_> = increments
            .chain(metadata)
            .filter(|id| !needed.contain(id))
            .collect();
        let mut copies = Vec::new();
        self.count("cleanups");
        let round = usize::try_from(self.count_of("cleanups")).unwrap();
        for key in needed.with_unneeded_copies(first_expired, round) {
            let listed = self.partitions[number_of(key)].copies.keys();
            let unneeded = listed.filter(|id| !needed.contain_copy(key, **id));
            copies.extend(unneeded.map(|id| (number_of(key), *id)));
        }
        self.request(move |world| {
            world.trace(format_args!("the cleanup deletes {objects:?} and {copies:?}"));
            let stays = |id| !objects.contains(&id);
            world
                .increments
                .retain(|id, _| stays(BackupObjectId::Increments(*id)));
            world
                .metadata
                .retain(|index| stays(BackupObjectId::Metadata(*index)));
            for (number, id) in copies {
                world.partitions[number].copies.remove(&id);
            }
        })
    }
}
