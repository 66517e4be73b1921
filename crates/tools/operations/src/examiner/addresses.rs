//! Tries the addresses that clients connect to.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::{StreamExt, stream};
use strom_diagnosis::{AddressFault, Facts};
use strom_kafka_client::{Address, Client, Connection, Deadline, KafkaError, Options};
use strom_kafka_codec::messages::{ApiVersionsRequest, DescribeClusterResponse};
use strom_proto::v1::DescribeNodesReply;
use strom_proto::v1::node_description::State;
use strom_types::ErrorCode;

use crate::health::health_report;

const CONCURRENT_DIALS: usize = 64;
/// From this version of ApiVersions on, a client can name the cluster and the broker that it expects (KIP-1242).
const EXPECTS_SINCE_VERSION: i16 = 5;
/// Gateways report every two seconds.
const REPORT_AGE_MS_MAX: u64 = 2_500;

/// Addresses, and the broker that each belongs to.
type Addresses = BTreeMap<Address, Option<i32>>;

/// The advertised addresses of the brokers that are up, unless they are bootstrap servers.
pub(super) fn of_brokers(cluster: &DescribeClusterResponse, options: &Options) -> Addresses {
    let up = cluster.brokers.iter().filter(|broker| !broker.is_fenced);
    let addresses = up.filter_map(|broker| {
        let (host, port) = (broker.host.to_string(), u16::try_from(broker.port).ok()?);
        Some((Address { host, port }, Some(broker.broker_id)))
    });
    addresses
        .filter(|(address, _)| !options.bootstrap.0.contains(address))
        .collect()
}

/// The bootstrap servers that have none of these faults.
pub(super) fn answering(options: &Options, faults: &[AddressFault]) -> Vec<String> {
    let all = options.bootstrap.0.iter().map(ToString::to_string);
    all.filter(|address| faults.iter().all(|fault| fault.address != *address))
        .collect()
}

/// `cluster_id` is that of the brokers.
pub(super) async fn faults(
    options: &Options,
    addresses: Addresses,
    cluster_id: Option<&str>,
    limit: Duration,
) -> Vec<AddressFault> {
    let errors = dial(options, addresses.clone(), cluster_id, limit).await;
    let faults = errors.into_iter().map(|(address, error)| AddressFault {
        address: address.to_string(),
        broker: addresses.get(&address).copied().flatten(),
        hangs: error.is_timeout(),
        is_closed: matches!(
            error,
            KafkaError::Lost { .. } | KafkaError::Tls { fault: None, .. }
        ),
        error: error.to_string(),
    });
    faults.collect()
}

/// Asks each server for its API versions, which needs no login. Returns the errors.
async fn dial(
    options: &Options,
    addresses: Addresses,
    cluster_id: Option<&str>,
    limit: Duration,
) -> Vec<(Address, KafkaError)> {
    let security = &options.security.without_login();
    let dials = stream::iter(addresses).map(|(address, broker)| async move {
        let deadline = Deadline::after(limit);
        let outcome = match Connection::open(&address, &options.client_id, security, deadline).await {
            Ok(connection) => check_cluster(&connection, options, cluster_id.zip(broker), deadline).await,
            Err(error) => Err(error),
        };
        outcome.err().map(|error| (address, error))
    });
    let outcomes: Vec<_> = dials.buffered(CONCURRENT_DIALS).collect().await;
    outcomes.into_iter().flatten().collect()
}

/// Fails only if the server says that it lacks this cluster id or broker. Older servers cannot say that without a login.
async fn check_cluster(
    connection: &Connection,
    options: &Options,
    expected: Option<(&str, i32)>,
    deadline: Deadline,
) -> Result<(), KafkaError> {
    // Kafka closes a connection that repeats ApiVersions before its login.
    let can_ask = connection.is_strom()
        && connection
            .version::<ApiVersionsRequest>()
            .is_ok_and(|version| version >= EXPECTS_SINCE_VERSION);
    let Some((cluster_id, node_id)) = expected.filter(|_| can_ask) else {
        return Ok(());
    };
    let request = |_| ApiVersionsRequest {
        client_software_name: options.client_id.to_string().into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        cluster_id: Some(cluster_id.to_owned().into()),
        node_id,
    };
    match connection.call(deadline, request).await {
        Ok(reply) if i32::from(reply.error_code) == ErrorCode::RebootstrapRequired as i32 => {
            Err(KafkaError::Connect {
                address: connection.address().to_string(),
                reason: format!("it belongs to another cluster, or does not serve broker {node_id}"),
            })
        }
        _ => Ok(()),
    }
}

/// What the running gateways advertise on one listener. Other listeners may be meant for other networks.
fn advertised(nodes: &DescribeNodesReply, listener: &str) -> BTreeMap<String, Address> {
    let running = nodes
        .nodes
        .iter()
        .filter(|node| node.state() == State::Running && node.reported_ms_ago < REPORT_AGE_MS_MAX);
    let serving = running
        .flat_map(|node| &node.status)
        .filter(|status| !status.has_stepped_aside);
    let all = serving.flat_map(|status| status.listeners.iter().zip(&status.addresses));
    let own = all.filter(|(name, _)| *name == listener);
    own.filter_map(|(_, address)| Some((address.clone(), address.parse().ok()?)))
        .collect()
}

/// Returns [`Facts::gateway_addresses`] for the listener that `client` uses.
pub(super) async fn of_gateways(
    client: &Client,
    facts: &Facts,
    listener: &str,
    cluster_id: &str,
    limit: Duration,
) -> BTreeMap<String, Option<String>> {
    let mut all = advertised(&facts.nodes, listener);
    // Such a gateway returns the address at which a client has reached it. That was tried as the brokers' address.
    let is_wildcard = |address: &Address| address.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    if facts.address_faults.iter().any(|fault| fault.broker.is_some()) {
        all.retain(|_, address| !is_wildcard(address));
    }
    let is_untried = |(text, address): &(&String, &Address)| {
        !is_wildcard(address) && !facts.answering_addresses.contains(text)
    };
    // A gateway serves all brokers.
    let broker = facts
        .brokers
        .iter()
        .find(|(_, broker)| broker.is_up)
        .map(|(id, _)| *id);
    let untried = all
        .iter()
        .filter(is_untried)
        .map(|(_, address)| (address.clone(), broker));
    let mut errors =
        BTreeMap::from_iter(dial(client.options(), untried.collect(), Some(cluster_id), limit).await);
    // A gateway that closes the connection was reached.
    errors.retain(|_, error| !matches!(error, KafkaError::Lost { .. }));
    if !errors.is_empty() {
        // The gateway may have stopped since its report.
        let nodes = health_report(client)
            .await
            .ok()
            .flatten()
            .and_then(|report| report.nodes);
        let still = advertised(&nodes.unwrap_or_default(), listener);
        all.retain(|text, _| still.contains_key(text));
    }
    let outcomes = all
        .into_iter()
        .map(|(text, address)| (text, errors.get(&address).map(ToString::to_string)));
    outcomes.collect()
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::{NodeDescription, NodeStatus};

    use super::*;

    #[test]
    fn only_running_gateways_are_tried_and_only_on_the_listener_of_the_tool() {
        let gateway = |host: &str, listeners: &[&str], state: State| NodeDescription {
            status: Some(NodeStatus {
                addresses: vec![format!("{host}:9092"), format!("{host}:9093")],
                listeners: listeners.iter().map(ToString::to_string).collect(),
                ..NodeStatus::default()
            }),
            state: state.into(),
            ..NodeDescription::default()
        };
        let nodes = DescribeNodesReply {
            nodes: vec![
                gateway("a", &["INSIDE", "OUTSIDE"], State::Running),
                gateway("stopped", &["INSIDE", "OUTSIDE"], State::Stopped),
                gateway("older", &[], State::Running),
            ],
            ..DescribeNodesReply::default()
        };
        assert_eq!(
            Vec::from_iter(advertised(&nodes, "OUTSIDE").into_keys()),
            ["a:9093"]
        );
        assert!(advertised(&nodes, "").is_empty());
    }
}
