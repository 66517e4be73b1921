//! The status of the nodes and the progress of the groups. Only Strom has this request.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use prost::Message;
use strom_kafka_codec::messages::{DescribeHealthRequest, DescribeHealthResponse};
use strom_proto::v1::HealthReport;
use strom_proto::v1::node_description::State;
use strom_types::ErrorCode;

use crate::supported_level::supports_level;
use crate::{Address, Client, Deadline, KafkaError, Target};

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
    let addresses = alive.filter_map(|node| {
        let bound: SocketAddr = node.status?.admin_address.parse().ok()?;
        // A gateway in the controller's process has no address for the controller to fill in.
        let host = match bound.ip().is_unspecified() {
            true => client.options().bootstrap.0.first()?.host.clone(),
            false => bound.ip().to_string(),
        };
        Some(Address {
            host,
            port: bound.port(),
        })
    });
    Ok(Vec::from_iter(BTreeSet::from_iter(addresses)))
}
