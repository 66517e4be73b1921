//! The configuration of backups as typed values.

use std::time::Duration;

use crate::effective::Effective;
use crate::layers::BrokerLayers;

/// Whether and how a topic is backed up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicBackup {
    /// `strom.backup.enable`, which applies to all topics.
    pub has_backups: bool,
    /// `strom.backup.disable` of the topic.
    pub is_left_out: bool,
    /// `strom.backup.retention.ms`.
    pub retention: Duration,
}

impl TopicBackup {
    /// `from` has the topic's configuration, and `layers` that of the broker.
    pub(crate) fn resolve(from: &Effective<'_>, layers: BrokerLayers<'_>) -> Self {
        let broker = Effective::broker(layers);
        let retention_ms = broker.int("strom.backup.retention.ms");
        TopicBackup {
            has_backups: broker.bool("strom.backup.enable"),
            is_left_out: from.bool("strom.backup.disable"),
            retention: Duration::from_millis(u64::try_from(retention_ms).unwrap_or(0)),
        }
    }

    /// Whether the topic's records belong to restore points.
    pub const fn is_enabled(self) -> bool {
        self.has_backups && !self.is_left_out
    }
}
