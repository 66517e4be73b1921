//! Deletes the objects of removed topics, and reports to the controllers when none are left.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use strom_grpc_client::{CallError, RetrySafety};
use strom_object_store::DeletionReason;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_remote_log::topic_folder;
use strom_types::{TopicId, WallMs};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::RemoteLogs;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

impl RemoteLogs {
    /// Runs until the broker stops.
    pub(super) async fn delete_removed_topics(self) {
        let interval = self.settings().task_interval;
        let mut empty = HashSet::new();
        let delete = async {
            loop {
                self.delete_topics_once(&mut empty).await;
                let _ = timeout(interval, self.inner.trash_changed.notified()).await;
            }
        };
        tokio::select! {
            () = self.inner.stopped.cancelled() => {}
            () = delete => {}
        }
    }

    /// `empty` has the topics whose objects were deleted before.
    pub(super) async fn delete_topics_once(&self, empty: &mut HashSet<TopicId>) {
        let (broker, clock) = (&self.inner.broker, self.inner.broker.context().expiry_clock());
        let now = clock.now();
        if clock.holds_all() {
            return;
        }
        let removed = self.unneeded_topics(now);
        empty.retain(|id| removed.contains_key(id));
        for (id, removed_at) in removed {
            let age = u64::try_from(now.0.saturating_sub(removed_at.0)).unwrap_or(0);
            let is_final = Duration::from_millis(age) > self.inner.storage.limits.late_write_max;
            if empty.contains(&id) && !is_final {
                continue;
            }
            match self.empty_topic(id).await {
                Ok(0) if is_final => self.forget_topic(id).await,
                Ok(0) => _ = empty.insert(id),
                Ok(objects) => info!(topic_id = %id, objects, "deleted the objects of a removed topic"),
                Err(error) => {
                    self.inner.storage.failed(&error, broker.clock().mono());
                    debug!(topic_id = %id, %error, "cannot delete the objects of a removed topic yet");
                }
            }
        }
    }

    /// The removed topics whose objects this broker deletes, and when they were removed.
    fn unneeded_topics(&self, now: WallMs) -> BTreeMap<TopicId, WallMs> {
        let (broker, image) = (&self.inner.broker, (self.inner.images)());
        let usage = broker.partitions().backup_use(&image);
        let needs = broker.context().backup_needs().read();
        let expired = needs
            .expired_topics()
            .iter()
            .filter(|id| !image.trash_needs_objects(**id))
            .filter_map(|id| image.removed_topic(*id));
        let removed = image.topics_to_purge(broker.id(), now).chain(expired);
        let unneeded = removed.filter(|topic| {
            image.safeguards().witnesses.is_never_backed_up(topic.id)
                || !needs.include_removed(topic.id, usage)
        });
        unneeded.map(|topic| (topic.id, topic.removed_at)).collect()
    }

    /// Returns the number of deleted objects.
    async fn empty_topic(&self, id: TopicId) -> Result<usize, strom_object_store::Error> {
        let storage = &self.inner.storage;
        let mut objects = storage.store.list(&topic_folder(&storage.cluster_id, id));
        let mut deleted = 0;
        while let Some(page) = objects.next_page().await? {
            // After a recovery of the controllers, the topic can exist again.
            let image = (self.inner.images)();
            if image.removed_topic(id).is_none() || image.trash_needs_objects(id) {
                break;
            }
            deleted += page.len();
            let names = page.into_iter().map(|object| object.name).collect();
            storage.store.delete(names, DeletionReason::TopicDeleted).await?;
        }
        storage.succeeded();
        Ok(deleted)
    }

    async fn forget_topic(&self, id: TopicId) {
        let broker = &self.inner.broker;
        let request = v1::ForgetRemovedTopicsRequest {
            broker_id: broker.id().get(),
            broker_epoch: broker.epoch().get(),
            topic_ids: vec![topic_id_bytes(id)],
        };
        let answer: Result<v1::ChangeReply, CallError> = broker
            .controller()
            .call(
                CALL_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.forget_removed_topics(request).await },
            )
            .await;
        if let Err(error) = answer {
            warn!(topic_id = %id, %error, "cannot report that the objects of a removed topic are deleted");
        }
    }
}
