//! The configuration of backups as typed values.

use crate::effective::Effective;
use crate::layers::BrokerLayers;

/// Whether and how a topic is backed up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicBackup {
    /// `strom.backup.enable`, which applies to all topics.
    pub has_backups: bool,
    /// For brokers to set: the cluster has begun a restore point, so the object store may have segments of the topic.
    pub had_backups: bool,
    /// `strom.backup.disable` of the topic.
    pub is_left_out: bool,
    /// For brokers to set: the topic has been left out since this index of the metadata, or an earlier one.
    pub left_out_index: u64,
}

impl TopicBackup {
    /// `from` has the topic's configuration, and `layers` that of the broker.
    pub(crate) fn resolve(from: &Effective<'_>, layers: BrokerLayers<'_>) -> Self {
        let broker = Effective::broker(layers);
        TopicBackup {
            has_backups: broker.bool("strom.backup.enable"),
            had_backups: false,
            is_left_out: from.bool("strom.backup.disable"),
            left_out_index: 0,
        }
    }

    /// Whether the topic's records belong to restore points.
    pub const fn is_enabled(self) -> bool {
        self.has_backups && !self.is_left_out
    }
}
