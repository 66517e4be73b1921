//! Applies configuration to the hosted partitions. Topic configs override the cluster's dynamic configs, which
//! override the cluster settings and this broker's static configuration.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strom_backup::BackupUse;
use strom_config::{
    BalancerConfig, BrokerLayers, Durability, Effective, RemoteLogMode, TopicBackup, TopicConfig,
};
use strom_log::LogConfig;
use strom_metadata::{BACKUP_LEVEL, ConfigResource, Delta, Image, TopicImage, trash_retention_ms};
use strom_types::TopicId;

use super::Partitions;
use crate::config::BrokerConfig;
use crate::expiry_clock::CoordinatorRetention;

impl Partitions {
    pub(super) fn configs_changed(&self, image: &Image, delta: &Delta) {
        let all = delta.configs.iter().any(|r| match r {
            ConfigResource::BrokerDefault => true,
            ConfigResource::Broker(id) => *id == self.config.broker_id,
            _ => false,
        });
        // Backups begin with a new feature level.
        let all = all || delta.cluster && self.backup_use(image).is_enabled;
        let mut topics: HashSet<TopicId> = delta
            .configs
            .iter()
            .filter_map(|r| {
                if let ConfigResource::Topic(id) = r {
                    Some(*id)
                } else {
                    None
                }
            })
            .collect();
        if delta.cluster {
            // A new feature level puts the configs for tiered storage and the trash into effect.
            topics.extend(image.topics().map(|topic| topic.id));
        }
        if all {
            let reserve = self.with_layers(image, |layers| {
                Effective::broker(layers).int("strom.disk.reserve.bytes")
            });
            let reserve = u64::try_from(reserve).unwrap_or(0);
            self.dirs
                .all()
                .iter()
                .for_each(|dir| dir.set_disk_reserve(reserve));
            self.set_replication_quotas(image);
        } else if topics.is_empty() {
            return;
        }
        let mut configs: HashMap<TopicId, Arc<TopicConfig>> = HashMap::new();
        for partition in self.all() {
            let topic = partition.key().topic_id;
            if all || topics.contains(&topic) {
                let config = configs
                    .entry(topic)
                    .or_insert_with(|| self.topic_config(image, topic));
                self.trash.config_changed(topic, &partition.config(), config);
                partition.log().set_config(self.log_config(image, config));
                let was_tiered = partition.remote().is_tiered();
                partition.set_config(config.clone());
                if was_tiered && !partition.remote().is_tiered() {
                    partition.end_tiering();
                }
            }
        }
    }

    /// Call this after the replicas have the configs of `image`.
    pub(super) fn follow_settings(&self, image: &Image) {
        let retention = self.with_layers(image, |layers| {
            let from = Effective::broker(layers);
            CoordinatorRetention {
                offsets_ms: from.int("offsets.retention.minutes").saturating_mul(60_000),
                transactional_ids_ms: from.int("transactional.id.expiration.ms"),
            }
        });
        let clock = self.context.expiry_clock();
        clock.follow_settings(retention, self.config.has_to_vote(image));
        let fetchers = self.with_layers(image, |layers| {
            Effective::broker(layers).opt_int("num.replica.fetchers")
        });
        self.context.fetch_outbox().follow_metadata(image, fetchers);
    }

    pub(super) fn set_replication_quotas(&self, image: &Image) {
        let (leader, follower, mirror) = self.with_layers(image, |layers| {
            let from = Effective::broker(layers);
            let rate = |name| from.int(name);
            (
                rate("leader.replication.throttled.rate"),
                rate("follower.replication.throttled.rate"),
                rate("mirror.replication.throttled.rate"),
            )
        });
        let quotas = self.context.replication_quotas();
        quotas.leader.set_rate(leader);
        quotas.follower.set_rate(follower);
        quotas.mirror.set_rate(mirror);
        let balancer = self.with_layers(image, BalancerConfig::of);
        let rate = image.reassignment_rate(&balancer, self.config.default_reassignment_rate);
        let rate = rate.and_then(|rate| i64::try_from(rate).ok()).unwrap_or(i64::MAX);
        quotas.reassignment_out.set_rate(rate);
        quotas.reassignment_in.set_rate(rate);
    }

    /// Resolves the topic's configuration.
    pub fn topic_config(&self, image: &Image, topic: TopicId) -> Arc<TopicConfig> {
        let own = image.config_map(&ConfigResource::Topic(topic));
        // The mode is fixed in the topic's own config when the topic is created, since it decides which replicas may
        // lead after a crash.
        let durability = match image.is_page_cache_topic(topic) {
            true => Durability::PageCache,
            false => Durability::Durable,
        };
        let config = self.with_layers(image, |layers| TopicConfig::resolve(&own, layers));
        let history = image.safeguards().witnesses.history(topic);
        // The metadata marks topics only at a feature level that includes tiered storage.
        let is_marked = |topic: &TopicImage| topic.may_have_remote_data;
        let remote_log = match image.topic(topic).is_some_and(is_marked) {
            true => self.with_layers(image, |layers| config.remote_log.after(history, layers)),
            false => RemoteLogMode::Disabled,
        };
        let backup = TopicBackup {
            has_backups: config.backup.has_backups && image.feature_level() >= BACKUP_LEVEL,
            had_backups: image.restore_point().is_some(),
            left_out_index: if config.backup.is_left_out {
                image.index.get()
            } else {
                0
            },
            ..config.backup
        };
        Arc::new(TopicConfig {
            durability,
            remote_log,
            backup,
            trash_retention_ms: trash_retention_ms(image, topic, config.trash_retention_ms).cast_signed(),
            history,
            ..config
        })
    }

    pub(super) fn log_config(&self, image: &Image, topic: &TopicConfig) -> LogConfig {
        let size = |bytes: i64| u32::try_from(bytes).unwrap_or(u32::MAX);
        LogConfig {
            segment_bytes: size(topic.segment_bytes),
            segment_ms: topic.max_segment_ms(),
            segment_jitter_ms: topic.segment_jitter_ms,
            file_delete_delay_ms: topic.file_delete_delay_ms,
            trash_retention_ms: u64::try_from(topic.trash_retention_ms).unwrap_or(0),
            index_interval_bytes: size(topic.index_interval_bytes),
            segment_index_bytes: size(topic.segment_index_bytes),
            producer_id_expiration_ms: self.with_layers(image, |layers| {
                Effective::broker(layers).int("producer.id.expiration.ms")
            }),
            // `flush.messages=1` means durable, and durable logs share their flushes.
            durable: topic.durability == Durability::Durable || topic.flush_messages == 1,
            flush_messages: topic.flush_messages,
            flush_ms: topic.flush_ms,
            preallocate: topic.preallocate,
        }
    }

    /// Whether `cordoned.log.dirs` contains the directory, either by its own path or by the path in `log.dirs`.
    pub fn is_cordoned(&self, image: &Image, dir: &Path) -> bool {
        let cordoned = self.with_layers(image, |layers| {
            Effective::broker(layers).list("cordoned.log.dirs")
        });
        let names =
            |path: &String| path == "*" || dir == Path::new(path) || dir.parent() == Some(Path::new(path));
        cordoned.iter().any(names)
    }

    /// Whether the cluster has backups, or has had some.
    pub fn backup_use(&self, image: &Image) -> BackupUse {
        let is_enabled = self.with_layers(image, |layers| {
            Effective::broker(layers).bool("strom.backup.enable")
        });
        BackupUse {
            is_enabled,
            last_attempt: image.restore_point().map(|point| point.index),
        }
    }

    /// `strom.scrub.interval.ms`. Zero = off.
    pub fn scrub_interval(&self, image: &Image) -> Duration {
        let interval = self.with_layers(image, |layers| {
            Effective::broker(layers).int("strom.scrub.interval.ms")
        });
        Duration::from_millis(u64::try_from(interval).unwrap_or(0))
    }

    /// `strom.scrub.rate`, in bytes per second.
    pub fn scrub_rate(&self, image: &Image) -> Option<u64> {
        let rate = self.with_layers(image, |layers| {
            Effective::broker(layers).opt_int("strom.scrub.rate")
        });
        rate.and_then(|rate| u64::try_from(rate).ok())
    }

    pub fn with_layers<R>(&self, image: &Image, read: impl FnOnce(BrokerLayers<'_>) -> R) -> R {
        with_layers(&self.config, image, read)
    }
}

pub(super) fn with_layers<R>(
    config: &BrokerConfig,
    image: &Image,
    read: impl FnOnce(BrokerLayers<'_>) -> R,
) -> R {
    let broker = image.dynamic_layer_of(config.broker_id);
    let default = image.config_map(&ConfigResource::BrokerDefault);
    read(BrokerLayers {
        dynamic_broker: &broker,
        dynamic_default: &default,
        voted: image.voted_settings_of(config.broker_id),
        static_broker: config.settings.static_layer(),
    })
}
