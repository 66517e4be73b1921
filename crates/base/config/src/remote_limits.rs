//! The periods and limits of backups and tiered storage that only tests change (`strom.internal.*`).

use std::time::Duration;

use crate::effective::Effective;
use crate::layers::BrokerLayers;

/// `keys/strom-internal.tsv` describes each field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteLimits {
    pub cleanup_interval: Duration,
    pub expiry_delay: Duration,
    pub increments_bytes_max: u64,
    pub copy_bytes_min: u64,
    pub copy_interval: Duration,
    pub tombstone_retention: Duration,
    pub active_segment_interval: Duration,
    pub orphan_interval: Duration,
    pub late_write_max: Duration,
    pub request_timeout: Duration,
}

impl RemoteLimits {
    pub fn resolve(layers: BrokerLayers<'_>) -> Self {
        let from = Effective::broker(layers);
        RemoteLimits {
            cleanup_interval: from.millis("strom.internal.backup.cleanup.interval.ms"),
            expiry_delay: from.millis("strom.internal.backup.expiry.delay.ms"),
            increments_bytes_max: from.positive("strom.internal.backup.increments.max.bytes"),
            copy_bytes_min: from.positive("strom.internal.backup.copy.min.bytes"),
            copy_interval: from.millis("strom.internal.backup.copy.interval.ms"),
            tombstone_retention: from.millis("strom.internal.backup.tombstone.retention.ms"),
            active_segment_interval: from.millis("strom.internal.remote.active.segment.interval.ms"),
            orphan_interval: from.millis("strom.internal.remote.orphan.interval.ms"),
            late_write_max: from.millis("strom.internal.remote.late.write.ms"),
            request_timeout: from.millis("strom.internal.object.store.timeout.ms"),
        }
    }
}

impl Default for RemoteLimits {
    fn default() -> Self {
        Self::resolve(BrokerLayers::default())
    }
}
