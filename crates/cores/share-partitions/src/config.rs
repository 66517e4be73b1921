//! The settings of a share group that apply to its partitions.

use std::time::Duration;

/// The effective settings: those of the group, or else the broker's defaults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// `share.record.lock.duration.ms`: how long a member may keep a record without an acknowledgement.
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`: a record that was delivered this often without success is archived.
    pub delivery_count_limit: u16,
    /// `share.partition.max.record.locks`: no further records are delivered while members hold this many.
    pub record_locks_max: u32,
    /// `share.renew.acknowledge.enable`.
    pub renew_enabled: bool,
    /// Whether the group has a dead-letter topic (`errors.deadletterqueue.topic.name`, KIP-1191).
    pub dead_letters_enabled: bool,
    /// `strom.share.redelivery.backoff.ms`: how long a record stays unavailable after a consumer released it for the
    /// first time. Doubles with each delivery. Zero = available at once, as in Kafka.
    pub redelivery_backoff: Duration,
    /// `strom.share.redelivery.backoff.max.ms`: the upper limit of the backoff.
    pub redelivery_backoff_max: Duration,
    /// `strom.share.key.order.enable`: whether records with the same key are delivered in order, and to one member at a
    /// time.
    pub key_order: bool,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            lock_duration: Duration::from_secs(30),
            delivery_count_limit: 5,
            record_locks_max: 2_000,
            renew_enabled: true,
            dead_letters_enabled: false,
            redelivery_backoff: Duration::ZERO,
            redelivery_backoff_max: Duration::from_secs(60),
            key_order: false,
        }
    }
}
