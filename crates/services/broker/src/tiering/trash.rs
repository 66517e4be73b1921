//! Passes the trash's retention, purges and restores on to the remote logs.

use std::sync::Arc;

use strom_broker_core::remote_trash::purges_of;
use strom_config::TopicConfig;
use strom_metadata::{Image, trash_retention_ms};
use strom_remote_log::TrashTerms;
use strom_types::{MetadataOffset, TopicId};

use super::RemoteLogs;

/// A topic that was never tiered has its trash only on the disks.
pub(super) fn terms(image: &Image, topic: TopicId, config: &TopicConfig) -> TrashTerms {
    if image
        .topic(topic)
        .is_some_and(|topic| !topic.may_have_remote_data)
    {
        return TrashTerms::default();
    }
    let last_purge = purges_of(image, topic).map(|purge| purge.index).max();
    TrashTerms {
        retention_ms: trash_retention_ms(image, topic, config.trash_retention_ms),
        is_restoring: image.is_restoring_from_trash(topic),
        purge: MetadataOffset(last_purge.unwrap_or(0)),
    }
}

impl RemoteLogs {
    /// Updates `image`. Returns whether a purge or a restore has begun since, which cannot wait for the next comparison.
    pub(super) fn follow_trash(&self, image: &mut Arc<Image>) -> bool {
        let before = std::mem::replace(image, (self.inner.images)());
        if Arc::ptr_eq(&before, image) {
            return false;
        }
        let has_purge = !image.has_same_trash(&before) && image.trash_purges().ne(before.trash_purges());
        if has_purge {
            self.inner.trash_changed.notify_one();
            let (reads, image) = (self.inner.broker.remote_reads().clone(), image.clone());
            tokio::spawn(async move { reads.apply_purges(&image).await });
        }
        let mut restores = image.topic_restores();
        has_purge
            || restores.any(|(id, restore)| restore.trash.is_some() && before.topic_restore(id).is_none())
    }
}
