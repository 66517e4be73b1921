//! Log filters name modules. This keeps a filter working if it names a module as an earlier release did.

/// The earlier and the current name.
const MOVED: &[(&str, &str)] = &[
    ("strom_client", "strom_grpc_client"),
    ("strom_broker::remote", "strom_broker::tiering"),
    ("strom_broker::mirror", "strom_broker_mirrors"),
    ("strom_broker::backup", "strom_broker_backups::backup"),
    ("strom_broker::restore", "strom_broker_backups::restore"),
    (
        "strom_broker::share::dead_letters",
        "strom_broker_core::share::group::dead_letters",
    ),
    (
        "strom_broker::share::delivery_state",
        "strom_broker_core::share::group::delivery_state",
    ),
    // A filter matches every name that begins like it, so `strom_broker` alone covers all crates of the broker.
    ("strom_broker::", "strom_broker_core::"),
    (
        "strom_gateway::schema_topic",
        "strom_gateway::schema_registry::topic",
    ),
    ("strom_runtime", "strom_settings"),
    ("strom_runtime", "strom_tasks"),
    ("strom_runtime", "strom_telemetry"),
    ("strom_runtime", "strom_transport"),
    ("strom_runtime::config", "strom_settings::settings"),
    ("strom_runtime::config::settings", "strom_settings::settings"),
    ("strom_runtime::telemetry", "strom_telemetry::subscriber"),
];

/// Repeats the directives for moved modules with their current names. The filter's own directives come last, so that
/// they take precedence.
pub(super) fn with_current_names(filter: &str) -> String {
    let renamed = filter.split(',').flat_map(|directive| {
        let rename = move |(earlier, current): &(&str, &str)| {
            Some(format!("{current}{},", directive.trim().strip_prefix(earlier)?))
        };
        MOVED.iter().filter_map(rename)
    });
    renamed.chain([filter.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn earlier_names_select_the_moved_modules() {
        for (earlier, current) in [
            ("strom_client", "strom_grpc_client::metadata"),
            ("strom_broker", "strom_broker_mirrors::copier"),
            ("strom_broker::app", "strom_broker::app"),
            ("strom_broker::remote", "strom_broker::tiering::upload"),
            ("strom_broker::remote_log", "strom_broker_core::remote_log"),
            ("strom_broker::mirror::copier", "strom_broker_mirrors::copier"),
            ("strom_broker::restore", "strom_broker_backups::restore::cluster"),
            ("strom_broker::partition", "strom_broker_core::partition::produce"),
            (
                "strom_gateway::schema_topic",
                "strom_gateway::schema_registry::topic::reader",
            ),
            ("strom_runtime", "strom_settings::settings"),
            ("strom_runtime", "strom_tasks::shutdown"),
            ("strom_runtime::admin", "strom_telemetry::admin"),
            ("strom_runtime::tls", "strom_transport::tls"),
            ("strom_runtime::config", "strom_settings::settings"),
            ("strom_runtime::config::settings", "strom_settings::settings"),
            (
                "strom_runtime::telemetry",
                "strom_telemetry::subscriber::log_filter",
            ),
        ] {
            let filter = with_current_names(&format!("info,{earlier}=debug"));
            let targets: Targets = filter.parse().unwrap();
            assert!(targets.would_enable(current, &Level::DEBUG), "{filter}");
            assert!(!targets.would_enable("strom_log", &Level::DEBUG), "{filter}");
        }
        assert_eq!(with_current_names("info"), "info");
    }
}
