//! The configuration of tiered storage (KIP-405) as typed values.

use std::borrow::Cow;
use std::time::Duration;

use strom_types::TopicHistory;

use crate::effective::Effective;
use crate::layers::{BrokerLayers, ConfigMap, Source};
use crate::value::Value;

/// What leaders do with the part of a topic's logs that is in the object store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteLogMode {
    /// Nothing. Existing objects are left alone.
    Disabled,
    /// They copy complete segments to the object store, and read them there.
    Enabled,
    /// The same without new copies (`remote.log.copy.disable`).
    ReadOnly,
    /// They delete everything there, because `remote.storage.enable` is now false.
    Deleting,
    /// The topic is tiered, but this broker has no `remote.log.storage.system.enable`. Kafka's brokers do not start then.
    /// Clients must not conclude that records are gone that are only in the object store.
    Unavailable,
}

impl RemoteLogMode {
    /// `from` has the topic's configuration, and `layers` that of the broker.
    pub(crate) fn resolve(from: &Effective<'_>, layers: BrokerLayers<'_>, is_compacted: bool) -> Self {
        let is_available = Effective::broker(layers).bool("remote.log.storage.system.enable");
        match from.bool("remote.storage.enable") {
            false if is_available && from.bool("remote.log.delete.on.disable") => RemoteLogMode::Deleting,
            false => RemoteLogMode::Disabled,
            // Releases without tiered storage accepted such topics. Only a topic's own policy can compact it here.
            true if is_compacted => RemoteLogMode::Disabled,
            true if !is_available => RemoteLogMode::Unavailable,
            true if from.bool("remote.log.copy.disable") => RemoteLogMode::ReadOnly,
            true => RemoteLogMode::Enabled,
        }
    }

    /// Disabling tiered storage needs `remote.log.delete.on.disable`. The deletion continues if that key is removed
    /// later, because the trash delays it.
    #[must_use]
    pub fn after(self, history: TopicHistory, layers: BrokerLayers<'_>) -> Self {
        let was_disabled = self == RemoteLogMode::Disabled && history.tiering_changed_at.get() > 0;
        match was_disabled && Effective::broker(layers).bool("remote.log.storage.system.enable") {
            true => RemoteLogMode::Deleting,
            false => self,
        }
    }

    /// Whether clients can read records that are only in the object store.
    pub const fn is_readable(self) -> bool {
        matches!(self, RemoteLogMode::Enabled | RemoteLogMode::ReadOnly)
    }
}

/// The overrides of a topic as they apply. A tiered topic does not inherit `compact`, which would hide its records in the
/// object store. Validation alone cannot prevent that, because it does not see the defaults of every broker.
pub(crate) fn applied_overrides<'a>(own: &'a ConfigMap, layers: BrokerLayers<'_>) -> Cow<'a, ConfigMap> {
    let from = Effective::topic(own, layers);
    let mut applied = Cow::Borrowed(own);
    if from.bool("remote.storage.enable") && inherits_compact(&from) {
        applied
            .to_mut()
            .insert("cleanup.policy".to_owned(), tiered_default_policy(layers));
    }
    applied
}

/// The `cleanup.policy` that a tiered topic inherits.
pub fn tiered_default_policy(layers: BrokerLayers<'_>) -> String {
    let mut policies = Effective::broker(layers).list("log.cleanup.policy");
    policies.retain(|policy| policy != "compact");
    policies.join(",")
}

/// Whether these broker configs make `compact` the default of topics.
pub fn compacts_by_default(layers: BrokerLayers<'_>) -> bool {
    inherits_compact(&Effective::topic(&ConfigMap::new(), layers))
}

/// Whether the topic has no `cleanup.policy` of its own, and the default contains `compact`.
pub(crate) fn inherits_compact(from: &Effective<'_>) -> bool {
    match from.value("cleanup.policy") {
        Some((Value::List(policies), source)) => {
            source != Source::Topic && policies.iter().any(|policy| policy == "compact")
        }
        _ => false,
    }
}

/// A broker's settings for tiered storage. Most can change at runtime.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TieredStorageConfig {
    /// `remote.log.storage.system.enable`.
    pub enabled: bool,
    /// `remote.fetch.max.wait.ms`.
    pub fetch_wait_max: Duration,
    /// `remote.list.offsets.request.timeout.ms`.
    pub list_offsets_timeout: Duration,
    /// `remote.log.manager.copier.thread.pool.size`: the number of segments that are uploaded at the same time.
    pub uploads_max: usize,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub upload_bytes_per_second: u64,
    /// `remote.log.reader.threads`: the number of requests that read at the same time.
    pub reads_max: usize,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub read_bytes_per_second: u64,
    /// `remote.log.manager.task.interval.ms`.
    pub task_interval: Duration,
    /// `strom.remote.lost.before.ms`.
    pub lost_before_ms: i64,
}

impl TieredStorageConfig {
    pub fn resolve(layers: BrokerLayers<'_>) -> Self {
        let from = Effective::broker(layers);
        let count = |name| usize::try_from(from.positive(name)).unwrap_or(usize::MAX);
        TieredStorageConfig {
            enabled: from.bool("remote.log.storage.system.enable"),
            fetch_wait_max: from.millis("remote.fetch.max.wait.ms"),
            list_offsets_timeout: from.millis("remote.list.offsets.request.timeout.ms"),
            uploads_max: count("remote.log.manager.copier.thread.pool.size"),
            upload_bytes_per_second: from.positive("remote.log.manager.copy.max.bytes.per.second"),
            reads_max: count("remote.log.reader.threads"),
            read_bytes_per_second: from.positive("remote.log.manager.fetch.max.bytes.per.second"),
            task_interval: from.millis("remote.log.manager.task.interval.ms"),
            lost_before_ms: from.int("strom.remote.lost.before.ms"),
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_types::MetadataOffset;

    use super::*;

    #[test]
    fn objects_are_deleted_once_tiering_was_disabled() {
        use RemoteLogMode::{Deleting, Disabled, Enabled};
        let file = ConfigMap::from([("remote.log.storage.system.enable".to_owned(), "true".to_owned())]);
        let layers = BrokerLayers {
            static_broker: &file,
            ..BrokerLayers::default()
        };
        let changed = TopicHistory {
            tiering_changed_at: MetadataOffset(7),
            ..TopicHistory::default()
        };
        assert_eq!(Disabled.after(changed, layers), Deleting);
        assert_eq!(Enabled.after(changed, layers), Enabled);
        assert_eq!(Disabled.after(TopicHistory::default(), layers), Disabled);
        assert_eq!(Disabled.after(changed, BrokerLayers::default()), Disabled);
    }
}
