//! The broker's start configuration.

use std::path::PathBuf;
use std::time::Duration;

use strom_config::{BalancerConfig, BrokerLayers, ConfigMap, RemoteLimits, Scope, registry, vote_of};
use strom_metadata::Image;
use strom_settings::{Settings, memory_limit};
use strom_types::datetime::parse;
use strom_types::{BrokerId, ProcessMutant, Role, WallMs};
use thiserror::Error;

const MIB: u64 = 1024 * 1024;
/// Several directories share the buffers of one. Each gets at least a quarter of them.
const SHARES_MAX: usize = 4;

/// Sizes are bytes. See docs/reference/configuration.md for the keys.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// The static configuration. The cluster's dynamic configs override it.
    pub settings: Settings,
    /// The part of `settings` with which this broker votes on the cluster settings.
    pub setting_vote: ConfigMap,
    /// The log filter of the process, which `RUST_LOG` may have set. `None` = that of the settings.
    pub log_filter: Option<String>,
    pub broker_id: BrokerId,
    /// Id of the expected cluster. `None` = any.
    pub cluster_id: Option<String>,
    pub rack: Option<String>,
    /// The advertised endpoint for other services: host:port, unix:///path, or local:name within one process.
    pub endpoint: String,
    /// Whether a gateway runs in this process. Only that one can send ranges of files.
    pub has_local_gateway: bool,
    /// One folder in each of `log.dirs`.
    pub data_dirs: Vec<PathBuf>,
    pub disk_reserve_bytes: u64,
    /// `strom.disk.timeout.ms`. Zero = no timeout.
    pub disk_timeout: Duration,
    /// `strom.log.wal.bytes`, for each directory.
    pub wal_bytes_max: u64,
    /// Bytes that may wait in one directory's write-ahead log, and so in memory, if many logs are busy.
    pub wal_release_bytes_max: u64,
    /// `strom.log.writer.threads`. `None` = by the number of cores.
    pub writer_threads: Option<usize>,
    /// Bytes of appended records that may be queued for one disk.
    pub write_queue_bytes_max: usize,
    /// Bytes of recently appended records that each directory keeps in memory for readers.
    pub tail_cache_bytes_max: usize,
    /// Bytes of recently written segments that each directory keeps in the page cache.
    pub page_cache_bytes_max: u64,
    /// Memory for the earlier producer states of each directory, which shorten truncations.
    pub recent_producers_bytes_max: usize,
    /// Memory for produce requests and fetch replies.
    pub request_bytes_max: usize,
    /// The default of `strom.reassignment.rate`. It may grow once the disks are open.
    pub default_reassignment_rate: u64,
    /// `replica.lag.time.max.ms`.
    pub replica_lag_time_max: Duration,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub checkpoint_interval: Duration,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// Time limit for the controlled shutdown, after which the broker stops anyway.
    pub controlled_shutdown_max: Duration,
}

impl BrokerConfig {
    pub fn from_settings(
        settings: &Settings,
        broker_id: BrokerId,
        endpoint: String,
        data_dirs: Vec<PathBuf>,
    ) -> Self {
        let shares = data_dirs.len().clamp(1, SHARES_MAX);
        BrokerConfig {
            settings: settings.clone(),
            setting_vote: vote_of(Role::Broker, settings.static_layer()),
            log_filter: None,
            broker_id,
            cluster_id: settings.text("strom.cluster.id"),
            rack: settings.text("broker.rack"),
            endpoint,
            has_local_gateway: false,
            data_dirs,
            disk_reserve_bytes: u64::try_from(settings.int("strom.disk.reserve.bytes")).unwrap_or(0),
            disk_timeout: settings.millis("strom.disk.timeout.ms").unwrap_or_default(),
            wal_bytes_max: u64::try_from(settings.int("strom.log.wal.bytes")).unwrap_or(0),
            wal_release_bytes_max: memory_limit() / 32 / shares as u64,
            writer_threads: settings
                .opt_int("strom.log.writer.threads")
                .and_then(|threads| usize::try_from(threads).ok()),
            write_queue_bytes_max: buffer_bytes(memory_limit() / 16, 32 * MIB, 64 * MIB) / shares,
            tail_cache_bytes_max: tail_cache_bytes(memory_limit()) / shares,
            // The rest is for the process, and for consumers that read old segments.
            page_cache_bytes_max: memory_limit() / 4 / shares as u64,
            recent_producers_bytes_max: buffer_bytes(memory_limit() / 64, MIB, u64::MAX) / shares,
            request_bytes_max: buffer_bytes(memory_limit() / 8, 32 * MIB, 1024 * MIB),
            default_reassignment_rate: BalancerConfig::DEFAULT_RATE_MIN,
            replica_lag_time_max: settings
                .millis("replica.lag.time.max.ms")
                .unwrap_or(Duration::from_secs(10)),
            checkpoint_interval: settings
                .millis("replica.high.watermark.checkpoint.interval.ms")
                .unwrap_or(Duration::from_secs(5)),
            retention_check_interval: settings
                .millis("log.retention.check.interval.ms")
                .unwrap_or(Duration::from_secs(300)),
            controlled_shutdown_max: settings
                .millis("strom.shutdown.timeout.ms")
                .unwrap_or(Duration::from_secs(5))
                // The process gives its broker two thirds of the timeout, which must also suffice to close the logs.
                .mul_f64(0.2),
        }
    }

    /// Whether the cluster settings were decided without this broker's current file.
    pub fn has_to_vote(&self, image: &Image) -> bool {
        image.lacks_vote(Role::Broker, self.broker_id.get(), &self.setting_vote)
    }

    pub fn remote_limits(&self) -> RemoteLimits {
        RemoteLimits::resolve(BrokerLayers {
            static_broker: self.settings.static_layer(),
            ..BrokerLayers::default()
        })
    }

    /// The static configuration without secrets, for DescribeConfigs. It has the broker's id under both names.
    pub fn shown_static_values(&self) -> ConfigMap {
        let mut values = self.settings.static_layer().clone();
        for (name, value) in &mut values {
            let key = registry().get(Scope::Broker, name);
            if key.is_none_or(|key| key.is_sensitive()) {
                value.clear();
            }
        }
        if let Some(filter) = &self.log_filter
            && self.log_filter != self.settings.text("strom.log.level")
        {
            values.insert("strom.log.level".to_owned(), filter.clone());
        }
        for name in ["node.id", "broker.id"] {
            values.insert(name.to_owned(), self.broker_id.to_string());
        }
        values
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("strom.restore.time must be a time such as 2026-12-22T14:03:00Z, not {0:?}")]
pub struct InvalidRestoreTime(String);

/// `strom.restore.time`. `None` = the newest restore point.
pub fn restore_time(settings: &Settings) -> Result<Option<WallMs>, InvalidRestoreTime> {
    let Some(text) = settings.text("strom.restore.time") else {
        return Ok(None);
    };
    match parse(&text) {
        Some(time) => Ok(Some(WallMs(time))),
        None => Err(InvalidRestoreTime(text)),
    }
}

/// Whether nothing is deleted automatically. Only its key protects a cluster that was restored below feature level 10.
pub(crate) fn pauses_deletion(settings: &Settings, image: &Image) -> bool {
    image.safeguards().is_safe_mode() && !ProcessMutant::NoSafeMode.is_active()
        || image.is_paused_by_restore_key() && settings.text("strom.restore.from").is_some()
}

/// The cache also drops records by age, so only a high write rate fills a large one.
fn tail_cache_bytes(memory_limit: u64) -> usize {
    buffer_bytes(memory_limit / 32, MIB, u64::MAX)
}

/// Buffers shrink with the container's memory, but one record must always fit.
fn buffer_bytes(share: u64, least: u64, most: u64) -> usize {
    usize::try_from(share.clamp(least, most)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use strom_settings::{Sources, load};

    use super::*;

    #[test]
    fn a_restored_cluster_keeps_its_data() {
        let settings = |flags: &[(&str, &str)]| {
            let flags = flags
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let settings = load(&Sources {
                flags: flags.collect(),
                ..Sources::default()
            });
            settings.unwrap()
        };
        assert!(!pauses_deletion(&settings(&[]), &Image::empty()));
        assert_eq!(restore_time(&settings(&[])), Ok(None));
        let restored = [
            ("strom.restore.from", "file:///backup"),
            ("strom.restore.time", "1970-01-01T00:00:02Z"),
        ];
        assert!(pauses_deletion(&settings(&restored), &Image::empty()));
        assert_eq!(restore_time(&settings(&restored)), Ok(Some(WallMs(2_000))));
        let error = restore_time(&settings(&[("strom.restore.time", "14:03")])).unwrap_err();
        assert!(error.to_string().ends_with("not \"14:03\""), "{error}");
    }

    #[test]
    fn the_tail_cache_grows_with_the_memory() {
        let sizes = [16 * MIB, 1024 * MIB, 32 * 1024 * MIB].map(tail_cache_bytes);
        assert_eq!(sizes, [1 << 20, 32 << 20, 1 << 30]);
    }

    #[test]
    fn secrets_are_not_shown() {
        let set = [("broker.rack", "r1"), ("ssl.keystore.password", "hunter2")];
        let flags = set.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = load(&Sources {
            flags: flags.into(),
            ..Sources::default()
        });
        let config = BrokerConfig::from_settings(
            &settings.unwrap(),
            BrokerId(7),
            "local:broker".into(),
            vec!["data".into()],
        );
        let shown = config.shown_static_values();
        let value = |name| shown.get(name).map(String::as_str);
        assert_eq!(value("broker.rack"), Some("r1"));
        assert_eq!(
            value("ssl.keystore.password"),
            Some(""),
            "it shows that the key is set, but not the value"
        );
        assert_eq!((value("node.id"), value("broker.id")), (Some("7"), Some("7")));
    }
}
