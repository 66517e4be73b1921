//! The loggers of the resource BROKER_LOGGER (KIP-412), and the log filter that their levels stand for.
//!
//! A level is stored as the dynamic config `strom.logger.<logger>` of a broker. It is not in the table of keys, and
//! descriptions of the broker leave it out.

use crate::describe::Entry;
use crate::error::ConfigError;
use crate::kind::Kind;
use crate::layers::{ConfigMap, Source};

pub const LOGGER_PREFIX: &str = "strom.logger.";

/// Log4j's levels and those of a log filter, the least detailed first.
const LEVELS: [(&str, &str); 7] = [
    ("OFF", "off"),
    ("FATAL", "error"),
    ("ERROR", "error"),
    ("WARN", "warn"),
    ("INFO", "info"),
    ("DEBUG", "debug"),
    ("TRACE", "trace"),
];

/// Kafka's loggers, and the modules that do the same job. If two loggers have the same module, the later one applies.
const KAFKA_LOGGERS: &[(&[&str], &[&str])] = &[
    (&["root"], &[""]),
    (&["org.apache.kafka", "kafka"], &["strom"]),
    (
        &["kafka.server", "kafka.server.BrokerServer"],
        &["strom_broker", "strom_gateway"],
    ),
    (
        &["kafka.server.BrokerLifecycleManager"],
        &["strom_broker::lifecycle"],
    ),
    (
        &[
            "kafka.server.metadata.BrokerMetadataPublisher",
            "org.apache.kafka.image.loader.MetadataLoader",
        ],
        &["strom_grpc_client::metadata"],
    ),
    (
        &["kafka.server.ReplicaManager"],
        &[
            "strom_broker_core::partition",
            "strom_broker_core::data",
            "strom_broker_core::replication",
        ],
    ),
    (
        &["kafka.cluster", "kafka.cluster.Partition", "state.change.logger"],
        &["strom_broker_core::partition"],
    ),
    (
        &[
            "kafka.server.ReplicaFetcherManager",
            "kafka.server.ReplicaFetcherThread",
        ],
        &["strom_broker_core::replication"],
    ),
    (
        &[
            "kafka.server.KafkaApis",
            "kafka.server.KafkaRequestHandler",
            "kafka.request.logger",
        ],
        &["strom_gateway::api"],
    ),
    (
        &[
            "kafka.network",
            "kafka.network.SocketServer",
            "kafka.network.Processor",
            "kafka.network.RequestChannel$",
            "org.apache.kafka.common.network.Selector",
        ],
        &["strom_gateway::server", "strom_gateway::net"],
    ),
    (
        &[
            "org.apache.kafka.common.security",
            "org.apache.kafka.common.security.authenticator.SaslServerAuthenticator",
        ],
        &["strom_gateway::login"],
    ),
    (
        &["org.apache.kafka.common.network.SslTransportLayer"],
        &["strom_gateway::tls", "rustls"],
    ),
    (
        &[
            "kafka.authorizer.logger",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ],
        &["strom_gateway::api::access"],
    ),
    (&["kafka.server.ClientQuotaManager"], &["strom_gateway::quota"]),
    (
        &[
            "kafka.controller",
            "kafka.server.ControllerServer",
            "org.apache.kafka.controller",
            "org.apache.kafka.controller.QuorumController",
        ],
        &["strom_controller"],
    ),
    (
        &["org.apache.kafka.raft", "org.apache.kafka.raft.KafkaRaftClient"],
        &["strom_raft_node"],
    ),
    (
        &[
            "kafka.log",
            "kafka.log.LogManager",
            "kafka.log.UnifiedLog",
            "org.apache.kafka.storage.internals.log.UnifiedLog",
        ],
        &["strom_log", "strom_broker::tasks::retention"],
    ),
    (
        &[
            "kafka.log.LogCleaner",
            "org.apache.kafka.storage.internals.log.LogCleaner",
        ],
        &["strom_broker::tasks::compaction", "strom_log::compaction"],
    ),
    (
        &[
            "kafka.log.remote.RemoteLogManager",
            "org.apache.kafka.server.log.remote.storage.RemoteLogManager",
        ],
        &[
            "strom_broker::tiering",
            "strom_broker_core::remote_log",
            "strom_object_store",
        ],
    ),
    (
        &[
            "kafka.coordinator.group",
            "kafka.coordinator.group.GroupCoordinator",
            "org.apache.kafka.coordinator.group",
            "org.apache.kafka.coordinator.group.GroupCoordinatorService",
            "org.apache.kafka.coordinator.group.GroupMetadataManager",
        ],
        &["strom_broker_core::groups", "strom_broker_core::coordinator"],
    ),
    (
        &[
            "kafka.coordinator.transaction",
            "kafka.coordinator.transaction.TransactionCoordinator",
            "kafka.coordinator.transaction.TransactionStateManager",
        ],
        &["strom_broker_core::transactions"],
    ),
    (
        &[
            "kafka.server.share.SharePartitionManager",
            "kafka.server.share.SharePartition",
        ],
        &["strom_broker_core::share"],
    ),
];

/// Strom's crates are loggers, too.
const CRATES: &[&str] = &[
    "strom",
    "strom_broker",
    "strom_broker_backups",
    "strom_broker_core",
    "strom_broker_mirrors",
    "strom_controller",
    "strom_gateway",
    "strom_grpc_client",
    "strom_log",
    "strom_node",
    "strom_object_store",
    "strom_raft_node",
];

/// One logger for the crates that every process uses. Its own name comes first, because log filters accept it too.
const RUNTIME: (&str, &[&str]) = (
    "strom_runtime",
    &[
        "strom_runtime",
        "strom_settings",
        "strom_tasks",
        "strom_telemetry",
        "strom_transport",
    ],
);

/// The name and the modules of each logger.
fn loggers() -> impl Iterator<Item = (&'static str, &'static [&'static str])> {
    let of_kafka = KAFKA_LOGGERS
        .iter()
        .flat_map(|&(names, modules)| names.iter().map(move |name| (*name, modules)));
    let of_crates = CRATES.iter().map(|name| (*name, std::slice::from_ref(name)));
    of_kafka.chain(of_crates).chain([RUNTIME])
}

/// Checks the name of a logger, and its new level unless the level is removed. The messages are Kafka's.
pub fn validate_logger(logger: &str, level: Option<&str>) -> Result<(), ConfigError> {
    if !loggers().any(|(name, _)| name == logger) {
        return Err(ConfigError::Conflict(format!("Logger {logger} does not exist!")));
    }
    let levels = LEVELS.map(|(name, _)| name);
    match level {
        Some(level) if !levels.contains(&level) => Err(ConfigError::Conflict(format!(
            "Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid log levels are {}",
            levels.join(", ")
        ))),
        _ => Ok(()),
    }
}

/// The directives to append to a log filter, each after a comma. `brokers` has dynamic configs of brokers. If several
/// have a level for a logger, the most detailed one applies.
pub fn log_directives(brokers: &[ConfigMap]) -> String {
    let mut directives = String::new();
    for (logger, modules) in loggers() {
        let Some((_, level)) = level_set(brokers, logger) else {
            continue;
        };
        for &module in modules {
            let separator = if module.is_empty() { "" } else { "=" };
            directives.extend([",", module, separator, level]);
        }
    }
    directives
}

fn level_set(brokers: &[ConfigMap], logger: &str) -> Option<(&'static str, &'static str)> {
    let key = format!("{LOGGER_PREFIX}{logger}");
    let is_set = |level: &str| {
        brokers
            .iter()
            .any(|own| own.get(&key).is_some_and(|set| set == level))
    };
    LEVELS.into_iter().rfind(|(level, _)| is_set(level))
}

/// All loggers of a broker with their levels. `filter` is the log filter that the broker was started with, and `own`
/// has its dynamic configs.
pub fn describe_loggers(filter: &str, own: &ConfigMap) -> Vec<Entry> {
    let own = std::slice::from_ref(own);
    let filter = format!("{filter}{}", log_directives(own));
    let entries = loggers().map(|(logger, modules)| {
        let inherited = || level_in(&filter, modules.first().copied().unwrap_or_default());
        let level = level_set(own, logger).map_or_else(inherited, |(level, _)| level);
        Entry {
            name: logger.to_owned(),
            value: Some(level.to_owned()),
            source: Source::BrokerLogger,
            sensitive: false,
            read_only: false,
            synonyms: Vec::new(),
            kind: Kind::String,
            doc: "The log level until the broker restarts.",
        }
    });
    entries.collect()
}

/// The level of a module in a filter with the syntax of `RUST_LOG`. The longest prefix applies, and of those the last.
fn level_in(filter: &str, module: &str) -> &'static str {
    let level = |text: &str| {
        let mut levels = LEVELS.into_iter().map(|(level, _)| level);
        levels.find(|level| level.eq_ignore_ascii_case(text))
    };
    let directives = filter.split(',').map(str::trim).filter(|text| !text.is_empty());
    let applying = directives.filter_map(|text| {
        let (prefix, level) = match (text.split_once('='), level(text)) {
            (Some((prefix, text)), _) => (prefix, level(text)?),
            (None, Some(level)) => ("", level),
            (None, None) => (text, "TRACE"),
        };
        module.starts_with(prefix).then_some((prefix.len(), level))
    });
    applying
        .max_by_key(|(length, _)| *length)
        .map_or("OFF", |(_, level)| level)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(levels: &[(&str, &str)]) -> ConfigMap {
        let configs = levels
            .iter()
            .map(|(logger, level)| (format!("{LOGGER_PREFIX}{logger}"), (*level).to_owned()));
        configs.collect()
    }

    #[test]
    fn the_most_detailed_level_of_all_brokers_applies() {
        let one = stored(&[("root", "FATAL"), ("kafka.controller", "TRACE")]);
        let two = stored(&[("kafka.controller", "WARN"), ("strom_log", "DEBUG")]);
        assert_eq!(log_directives(&[]), "");
        assert_eq!(
            log_directives(&[one, two]),
            ",error,strom_controller=trace,strom_log=debug"
        );
    }

    #[test]
    fn the_runtime_logger_stands_for_several_crates() {
        let directives = log_directives(&[stored(&[("strom_runtime", "DEBUG")])]);
        for name in ["settings", "tasks", "telemetry", "transport"] {
            assert_eq!(level_in(&directives, &format!("strom_{name}")), "DEBUG", "{name}");
        }
    }

    #[test]
    fn loggers_without_a_level_inherit_one() {
        let own = stored(&[
            ("root", "ERROR"),
            ("kafka.server", "DEBUG"),
            ("kafka.cluster", "FATAL"),
        ]);
        let entries = describe_loggers("info, strom_log=warn,strom_raft_node", &own);
        for (logger, level) in [
            ("root", "ERROR"),
            ("kafka.controller", "ERROR"),
            ("kafka.server.KafkaApis", "DEBUG"),
            ("kafka.cluster", "FATAL"),
            ("kafka.log", "WARN"),
            ("org.apache.kafka.raft", "TRACE"),
        ] {
            let entry = entries.iter().find(|entry| entry.name == logger).unwrap();
            assert_eq!(entry.value.as_deref(), Some(level), "{logger}");
        }
    }
}
