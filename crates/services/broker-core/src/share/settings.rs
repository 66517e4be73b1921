//! The settings of a share group that apply to its partitions.

use std::time::Duration;

use strom_config::{Effective, OffsetReset};
use strom_metadata::{ConfigResource, Image};
use strom_share_partitions::Config;

use crate::partitions::Partitions;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct GroupSettings {
    pub(super) delivery: Config,
    /// `share.isolation.level`.
    pub(super) read_committed: bool,
    /// `share.auto.offset.reset`.
    pub(super) offset_reset: OffsetReset,
    pub(super) dead_letters: Option<DeadLetterTopic>,
}

/// Where the records go that a group has given up (KIP-1191).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DeadLetterTopic {
    pub(super) name: String,
    /// Copies keys, values and headers. Otherwise the copies only name the records.
    pub(super) copies_records: bool,
}

impl GroupSettings {
    pub(super) fn of(group_id: &str, partitions: &Partitions, image: &Image) -> Self {
        let own = image.config_map(&ConfigResource::Group(group_id.to_owned()));
        partitions.with_layers(image, |layers| {
            let from = Effective::group(&own, layers);
            let millis = |name| Duration::from_millis(u64::try_from(from.int(name)).unwrap_or(0));
            let dead_letters = from
                .text("errors.deadletterqueue.topic.name")
                .filter(|name| !name.is_empty())
                .map(|name| DeadLetterTopic {
                    name,
                    copies_records: from.bool("errors.deadletterqueue.copy.record.enable"),
                });
            let offset_reset = from.text("share.auto.offset.reset").unwrap_or_default();
            GroupSettings {
                delivery: Config {
                    lock_duration: millis("share.record.lock.duration.ms"),
                    delivery_count_limit: u16::try_from(from.int("share.delivery.count.limit"))
                        .unwrap_or(u16::MAX),
                    record_locks_max: u32::try_from(from.int("share.partition.max.record.locks"))
                        .unwrap_or(u32::MAX),
                    renew_enabled: from.bool("share.renew.acknowledge.enable"),
                    dead_letters_enabled: dead_letters.is_some(),
                    redelivery_backoff: millis("strom.share.redelivery.backoff.ms"),
                    redelivery_backoff_max: millis("strom.share.redelivery.backoff.max.ms"),
                    key_order: from.bool("strom.share.key.order.enable"),
                },
                read_committed: from.text("share.isolation.level").as_deref() == Some("read_committed"),
                // Values are checked when they are set.
                offset_reset: OffsetReset::parse(&offset_reset).unwrap_or(OffsetReset::Latest),
                dead_letters,
            }
        })
    }

    /// `share.record.lock.duration.ms`, as replies have it.
    pub(super) fn lock_duration_ms(&self) -> i32 {
        i32::try_from(self.delivery.lock_duration.as_millis()).unwrap_or(i32::MAX)
    }
}
