//! Topics whose deletion waits for a restore point.

use strom_proto::convert::{topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::TopicId;

use super::{Image, ImageError, TopicImage};

impl Image {
    /// The topics that are deleted once a restore point has all their records, by id.
    pub fn pending_deletions(&self) -> impl Iterator<Item = &TopicImage> {
        self.pending_deletions.iter().filter_map(|id| self.topic(*id))
    }

    pub fn is_deletion_pending(&self, id: TopicId) -> bool {
        self.pending_deletions.contains(&id)
    }

    /// The level in use stays, because nothing is left of this record once the topic is deleted.
    pub(crate) fn apply_pending_deletion(
        &mut self,
        record: &v1::PendingDeletionRecord,
    ) -> Result<(), ImageError> {
        let id = topic_id(&record.topic_id)?;
        if !self.topics.contains_key(&id) {
            return Err(ImageError::UnknownTopic(id));
        }
        self.pending_deletions.insert(id);
        Ok(())
    }
}

pub(crate) fn pending_deletion_record(id: TopicId) -> Record {
    Record::PendingDeletion(v1::PendingDeletionRecord {
        topic_id: topic_id_bytes(id),
    })
}
