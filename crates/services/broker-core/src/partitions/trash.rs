//! Passes the metadata to the trash of each log directory, and chooses how removed logs enter it.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use strom_config::{Effective, TopicConfig};
use strom_locks::Mutex;
use strom_log::{Disposal, LogDir, LogDirs, TrashPolicy};
use strom_metadata::{ConfigResource, Image, TRASH_LEVEL, TRASH_RETENTION, trash_retention_ms};
use strom_trash::Reason;
use strom_trash::purges::Purges;
use strom_types::{TopicId, TopicIdPartition};
use tracing::warn;

use super::configs::with_layers;
use crate::config::{BrokerConfig, pauses_deletion};
use crate::lease::SharedLease;

pub(super) struct TrashRules {
    config: Arc<BrokerConfig>,
    dirs: Arc<LogDirs>,
    followed: Mutex<Option<(Arc<Image>, Arc<Purges>)>>,
}

fn retention_ms(config: &BrokerConfig, image: &Image, topic: TopicId) -> u64 {
    let own = image.config_map(&ConfigResource::Topic(topic));
    let configured = with_layers(config, image, |layers| {
        Effective::topic(&own, layers).int(TRASH_RETENTION)
    });
    trash_retention_ms(image, topic, configured)
}

/// The configs that decide which records are deleted.
fn limits(config: &TopicConfig) -> impl PartialEq + fmt::Debug + use<> {
    (
        config.cleanup_policy,
        config.retention_ms,
        config.retention_bytes,
        config.min_compaction_lag_ms,
    )
}

fn stray_disposal(config: &BrokerConfig, image: &Image, key: TopicIdPartition) -> Disposal {
    Disposal {
        reason: match image.trashed_topic(key.topic_id) {
            Some(_) => Reason::TopicDeleted,
            None => Reason::Stray,
        },
        retention_ms: retention_ms(config, image, key.topic_id),
    }
}

/// For the log that a move between directories leaves behind. An incomplete copy has no records of its own.
pub(super) fn leftover_disposal(dir: &LogDir, key: TopicIdPartition) -> Disposal {
    match dir.get(key) {
        Some(log) if dir.future_source(key).is_none() => Disposal {
            reason: Reason::Moved,
            retention_ms: log.config().trash_retention_ms,
        },
        _ => Disposal::DESTROY,
    }
}

impl TrashRules {
    pub(super) fn new(config: Arc<BrokerConfig>, dirs: Arc<LogDirs>) -> Self {
        TrashRules {
            config,
            dirs,
            followed: Mutex::default(),
        }
    }

    /// Pass only metadata with the broker's registration. Older metadata may lack safe mode or a purge.
    pub(super) fn follow(&self, image: &Arc<Image>, lease: &SharedLease) {
        let last = self.followed.lock().clone();
        if last.is_none() {
            let defaults = with_layers(&self.config, image, |layers| {
                TopicConfig::resolve(&Default::default(), layers)
            });
            for dir in self.dirs.all() {
                dir.trash().record_defaults(&format!("{:?}", limits(&defaults)));
            }
        }
        let purges = match last {
            Some((last, purges)) if last.has_same_trash(image) => purges,
            _ => Arc::new(Purges::new(image.trash_purges().cloned())),
        };
        *self.followed.lock() = Some((image.clone(), purges));
        lease.read(|exchange| self.follow_recovery(exchange.awaits_recovery()));
    }

    /// Call this under the lease's lock, so that it cannot undo a concurrent promise.
    pub(super) fn follow_recovery(&self, awaits_recovery: bool) {
        let Some((image, purges)) = self.followed.lock().clone() else {
            return;
        };
        for dir in self.dirs.all() {
            let (config, image) = (self.config.clone(), image.clone());
            let is_doubtful = awaits_recovery || dir.keeps_strays();
            dir.trash().follow(TrashPolicy {
                is_paused: is_doubtful || pauses_deletion(&config.settings, &image),
                is_enabled: image.feature_level() >= TRASH_LEVEL,
                purges: purges.clone(),
                disposal: Arc::new(move |key| stray_disposal(&config, &image, key)),
            });
        }
    }

    /// Call this before a replica gets the `new` config, so that what it then deletes never counts as routine.
    pub(super) fn config_changed(&self, topic: TopicId, old: &TopicConfig, new: &TopicConfig) {
        if limits(old) != limits(new) {
            for dir in self.dirs.all() {
                dir.trash().record_config_change(topic);
            }
        }
    }

    /// Removes the logs of deleted topics, and of replicas that have moved to other brokers.
    pub(super) fn remove_logs(&self, image: &Image, keys: &[TopicIdPartition]) {
        let mut disposals = HashMap::new();
        let logs = Vec::from_iter(keys.iter().map(|key| {
            let disposal = disposals.entry(key.topic_id).or_insert_with(|| Disposal {
                reason: match image.topic(key.topic_id) {
                    Some(_) => Reason::Moved,
                    None => Reason::TopicDeleted,
                },
                retention_ms: retention_ms(&self.config, image, key.topic_id),
            });
            (*key, *disposal)
        }));
        if !logs.is_empty()
            && let Err(error) = self.dirs.trash_logs(&logs)
        {
            warn!(logs = logs.len(), %error, "cannot delete logs");
        }
    }
}
