//! Configures a cluster from Kafka's own keys: its services find each other at the addresses of Kafka's controllers.

use strom_node::ConfigError;
use strom_settings::{HostPort, Listeners, Settings};

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
/// Port for the other services on a node that is not a controller.
const SERVICES_PORT: u16 = 9190;

/// Strom's settings that correspond to Kafka's.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct QuorumSettings {
    pub(crate) presets: Vec<(String, String)>,
    /// Adds the gateway to a broker, since Kafka's brokers serve clients themselves.
    pub(crate) roles: Option<String>,
}

/// Returns `None` for a node that is the only controller.
pub(crate) fn translate(settings: &Settings) -> Result<Option<QuorumSettings>, ConfigError> {
    let roles = settings.list("process.roles");
    let is_controller = roles.is_empty() || roles.iter().any(|role| role == "controller");
    let controllers = match settings.list(VOTERS) {
        // A controller needs the ids of the others to form a quorum, and this key does not have them.
        voters if voters.is_empty() && !is_controller => settings.list(BOOTSTRAP_SERVERS),
        voters => voters,
    };
    if controllers.is_empty() || (is_controller && controllers.len() == 1) {
        return Ok(None);
    }
    let listeners = Listeners::from_settings(settings)?;
    let own = listeners.controllers.first().filter(|_| is_controller);
    let (bound, advertised) = match own {
        Some(listener) => (listener.bind.clone(), own_address(settings, &controllers)),
        None => {
            let bound = HostPort {
                host: String::new(),
                port: SERVICES_PORT,
            };
            let advertised = HostPort {
                host: host_between_brokers(settings, &listeners),
                port: SERVICES_PORT,
            };
            (bound, Some(advertised.or_machine().to_string()))
        }
    };
    let mut presets = vec![
        ("strom.controller.bootstrap", controllers.join(",")),
        ("strom.grpc.listener", bound.to_string()),
    ];
    presets.extend(advertised.map(|address| ("strom.grpc.advertised", address)));
    // The controller listener is plaintext, or it would have been rejected. Traffic between services gets the same
    // protection that Kafka would give it.
    if settings.setting("strom.grpc.tls.certificate.file").is_none() {
        presets.push(("strom.grpc.security.protocol", "PLAINTEXT".to_owned()));
    }
    let presets = presets.into_iter();
    Ok(Some(QuorumSettings {
        presets: presets.map(|(key, value)| (key.to_owned(), value)).collect(),
        roles: (roles == ["broker"]).then(|| "broker,gateway".to_owned()),
    }))
}

/// The address at which other nodes reach this controller.
fn own_address(settings: &Settings, controllers: &[String]) -> Option<String> {
    let id = settings.node_id()?.to_string();
    let mut voters = controllers.iter().filter_map(|voter| voter.split_once('@'));
    voters.find_map(|(voter, address)| (voter.trim() == id).then(|| address.to_owned()))
}

fn host_between_brokers(settings: &Settings, listeners: &Listeners) -> String {
    let name = settings.text("inter.broker.listener.name").unwrap_or_default();
    let of_brokers = listeners
        .clients
        .iter()
        .find(|listener| listener.name.eq_ignore_ascii_case(&name));
    let listener = of_brokers.or(listeners.clients.first());
    let advertised = listener.and_then(|listener| listener.advertised.as_ref());
    advertised.map_or_else(String::new, |address| address.host.clone())
}

#[cfg(test)]
mod tests {
    use strom_settings::{Sources, load};

    use super::*;

    /// `set` has `key=value` pairs, separated by spaces.
    fn translated(set: &str) -> Option<String> {
        let flags = set.split_whitespace().filter_map(|pair| pair.split_once('='));
        let sources = Sources {
            flags: flags
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            ..Sources::default()
        };
        let settings = load(&sources).expect("settings");
        let QuorumSettings { presets, roles } = translate(&settings).expect("good listeners")?;
        let presets = presets.iter().map(|(key, value)| format!("{key}={value}"));
        Some(presets.chain(roles).collect::<Vec<_>>().join(" "))
    }

    const MAP: &str = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT \
                       controller.listener.names=CONTROLLER controller.quorum.voters";

    #[test]
    fn a_controller_uses_the_addresses_of_the_quorum() {
        let node = format!(
            "node.id=1 listeners=PLAINTEXT://:9092,CONTROLLER://:9093 process.roles=controller,broker \
             {MAP}=0@kafka-0:9093,1@kafka-1:9093"
        );
        assert_eq!(
            translated(&node).as_deref(),
            Some(
                "strom.controller.bootstrap=0@kafka-0:9093,1@kafka-1:9093 strom.grpc.listener=:9093 \
                 strom.grpc.advertised=kafka-1:9093 strom.grpc.security.protocol=PLAINTEXT"
            )
        );
    }

    #[test]
    fn a_broker_also_runs_a_gateway_and_advertises_its_own_host() {
        let node = format!(
            "node.id=4 listeners=PLAINTEXT://:9092 advertised.listeners=PLAINTEXT://broker-4:9092 process.roles=broker \
             {MAP}=1@controller:9093"
        );
        assert_eq!(
            translated(&node).as_deref(),
            Some(
                "strom.controller.bootstrap=1@controller:9093 strom.grpc.listener=:9190 \
                 strom.grpc.advertised=broker-4:9190 strom.grpc.security.protocol=PLAINTEXT broker,gateway"
            )
        );
    }

    #[test]
    fn a_single_node_needs_no_translation() {
        let node = "node.id=0 listeners=PLAINTEXT://:9092,CONTROLLER://:9093 process.roles=controller,broker";
        assert_eq!(translated(node), None);
        assert_eq!(translated(&format!("{node} {MAP}=0@kafka:9093")), None);
    }
}
