//! When the settings of a topic changed that decide what its objects in the object store mean.

use crate::MetadataOffset;

/// Indexes of the metadata log. 0 = no such change is known, as always below feature level 10.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TopicHistory {
    /// The last time that tiered storage was enabled or disabled for the existing topic.
    pub tiering_changed_at: MetadataOffset,
    /// The last time that `compact` was removed from its cleanup policy.
    pub compaction_ended_at: MetadataOffset,
}

impl TopicHistory {
    /// Whether the topic was certainly not tiered at some time after this index. A recovery of the controllers may have
    /// lost the setting, so enabling it in a later timeline proves nothing.
    pub fn was_untiered_after(self, index: MetadataOffset) -> bool {
        index < self.tiering_changed_at && index.timeline() == self.tiering_changed_at.timeline()
    }
}
