//! The status of the nodes and the progress of the groups. Only Strom has this request.

use std::iter::once;
use std::net::{IpAddr, SocketAddr};

use prost::Message;
use strom_kafka_client::admin::cluster::supports_level;
use strom_kafka_client::{Address, Client, Deadline, KafkaError, Target};
use strom_kafka_codec::messages::{DescribeHealthRequest, DescribeHealthResponse};
use strom_proto::v1::node_description::State;
use strom_proto::v1::{HealthReport, NodeStatus};
use strom_types::ErrorCode;

const DESCRIBE_HEALTH_LEVEL: i16 = 9;

/// `None` if the cluster does not have this request, or not at its feature level.
pub async fn health_report(client: &Client) -> Result<Option<HealthReport>, KafkaError> {
    let subject = "describing the health of the cluster";
    if !supports_level(client, DESCRIBE_HEALTH_LEVEL, subject).await? {
        return Ok(None);
    }
    let build = |_: i16, _: Deadline| DescribeHealthRequest::default();
    let failure =
        |response: &DescribeHealthResponse| KafkaError::from_code(subject, response.error_code, None);
    let response = match client.request_ok(Target::Any, subject, build, failure).await {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => return Ok(None),
        response => response?,
    };
    let report = HealthReport::decode(response.report).map_err(|error| KafkaError::Server {
        subject: subject.to_owned(),
        code: ErrorCode::UnknownServerError,
        message: Some(error.to_string()),
    });
    report.map(Some)
}

/// The admin servers of the gateways that have not ended. Empty if the cluster does not report them to this client.
pub async fn admin_addresses(client: &Client) -> Result<Vec<Address>, KafkaError> {
    let nodes = health_report(client).await?.and_then(|report| report.nodes);
    let nodes = nodes.unwrap_or_default().nodes.into_iter();
    let alive = nodes.filter(|node| matches!(node.state(), State::Running | State::Silent));
    let bootstrap = &client.options().bootstrap.0;
    Ok(alive
        .filter_map(|node| admin_address(&node.status?, bootstrap))
        .collect())
}

fn admin_address(status: &NodeStatus, bootstrap: &[Address]) -> Option<Address> {
    let bound: SocketAddr = status.admin_address.parse().ok()?;
    // The controller cannot fill in the address of a gateway in its own process.
    let listeners = status.addresses.iter().filter_map(|address| address.parse().ok());
    let hosts = listeners
        .chain(bootstrap.iter().cloned())
        .map(|address: Address| address.host);
    let mut hosts = once(bound.ip().to_string()).chain(hosts);
    let host = hosts.find(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()))?;
    Some(Address {
        host,
        port: bound.port(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_replaced_by_the_host_of_a_listener_or_of_the_bootstrap_server() {
        for (admin, listener, expected) in [
            ("10.0.0.7:9644", "kafka-1:9092", "10.0.0.7:9644"),
            ("0.0.0.0:9644", "kafka-1:9092", "kafka-1:9644"),
            ("[::]:9644", "0.0.0.0:9092", "kafka-0:9644"),
        ] {
            let status = NodeStatus {
                admin_address: admin.to_owned(),
                addresses: vec![listener.to_owned()],
                ..NodeStatus::default()
            };
            assert_eq!(
                admin_address(&status, &["kafka-0:9092".parse().unwrap()]),
                expected.parse().ok()
            );
        }
    }
}
