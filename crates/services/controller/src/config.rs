//! Configuration of a controller.

use std::path::PathBuf;
use std::time::Duration;

use strom_metadata::{ControllerSettings, CoreConfig, FeatureRange, SUPPORTED_FEATURES};
use strom_settings::Settings;
use strom_types::NodeId;

/// Brokers that have lost their controllers try again several times a second.
const FIRST_BROKER_DELAY: Duration = Duration::from_secs(2);

/// Settings of one controller. `docs/reference/configuration.md` lists the keys.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    pub node_id: NodeId,
    /// Generated at the first start if unset. Required if there are several controllers.
    pub cluster_id: Option<String>,
    pub data_dir: PathBuf,
    /// Address of this controller for other controllers and brokers.
    pub endpoint: String,
    /// The first voters of the quorum and their addresses. A controller that is not among them joins their quorum.
    pub voters: Vec<(NodeId, String)>,
    /// Levels of `strom.version` that this controller reports as supported.
    pub features: FeatureRange,
    /// Bytes of the metadata log between two snapshots.
    pub snapshot_every_bytes: u64,
    /// How long the first broker of the cluster waits for intact brokers of an earlier one with the same id.
    pub first_broker_delay: Duration,
    pub core: CoreConfig,
}

impl ControllerConfig {
    /// Without `voters` this controller is the only one.
    pub fn from_settings(
        settings: &Settings,
        node_id: NodeId,
        endpoint: String,
        data_dir: PathBuf,
        voters: Vec<(NodeId, String)>,
    ) -> Self {
        let voters = if voters.is_empty() {
            vec![(node_id, endpoint.clone())]
        } else {
            voters
        };
        let own = voters.iter().find(|(node, _)| *node == node_id);
        let endpoint = own.map_or(endpoint, |(_, named)| named.clone());
        let cluster_id = settings.text("strom.cluster.id").filter(|id| !id.is_empty());
        // No other broker knows a generated id, or reaches a controller without an address.
        let may_have_brokers = cluster_id.is_some() && !endpoint.starts_with("local:");
        ControllerConfig {
            node_id,
            cluster_id,
            first_broker_delay: if may_have_brokers {
                FIRST_BROKER_DELAY
            } else {
                Duration::ZERO
            },
            data_dir,
            endpoint,
            voters,
            features: SUPPORTED_FEATURES,
            snapshot_every_bytes: settings
                .int("metadata.log.max.record.bytes.between.snapshots")
                .unsigned_abs(),
            core: core_config(settings),
        }
    }
}

fn core_config(settings: &Settings) -> CoreConfig {
    let defaults = CoreConfig::default();
    let interval = u64::try_from(settings.int("leader.imbalance.check.interval.seconds")).ok();
    CoreConfig {
        settings: ControllerSettings {
            static_configs: settings.static_layer().clone(),
            ..ControllerSettings::default()
        },
        session_timeout: settings
            .millis("strom.broker.session.timeout.ms")
            .unwrap_or(defaults.session_timeout),
        rebalance_interval: interval
            .map(Duration::from_secs)
            .filter(|_| settings.bool("auto.leader.rebalance.enable")),
        ..defaults
    }
}
