//! Finds coordinators. A group's coordinator is the leader of its partition of `__consumer_offsets`. A transactional
//! id's coordinator is the leader of its partition of `__transaction_state`.

use std::time::Duration;

use strom_grpc_client::CallError;
use strom_metadata::Image;
use strom_proto::convert::error_code;
use strom_types::{
    BrokerId, ErrorCode, GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC, coordinator_partition,
};

use super::Call;
use super::nodes::is_live;
use super::transactions::check_level;
use crate::brokers::Broker;
use crate::error_codes::{coordinator_call_code, coordinator_code};

/// For requests that the coordinator answers at once.
pub(super) const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);
/// For requests that wait for other members. The coordinator ends the wait, so this only applies if the coordinator
/// hangs.
pub(super) const PARKED_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

/// The broker that leads the partition of `key` in `topic`.
pub(super) fn coordinator_id(image: &Image, topic: &str, key: &str) -> Result<BrokerId, ErrorCode> {
    let unavailable = ErrorCode::CoordinatorNotAvailable;
    let topic = image.topic_by_name(topic).ok_or(unavailable)?;
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let partition = coordinator_partition(key, partitions);
    let state = topic.partitions.get(&partition).ok_or(unavailable)?;
    let leader = state.leader.ok_or(unavailable)?;
    if is_live(image, leader) {
        Ok(leader)
    } else {
        Err(unavailable)
    }
}

/// Fails below the feature level that a kind of group needs. Some brokers may then be unable to read its records.
pub(super) fn require_level(image: &Image, level: i32) -> Result<(), ErrorCode> {
    match image.feature_level() >= level {
        true => Ok(()),
        false => Err(ErrorCode::UnsupportedVersion),
    }
}

pub(super) fn coordinator(call: &Call, image: &Image, group: &str) -> Result<Broker, ErrorCode> {
    let id = coordinator_id(image, GROUP_METADATA_TOPIC, group)?;
    broker(call, image, id)
}

/// Fails if the cluster's feature level does not support transactions.
pub(super) fn transaction_coordinator(
    call: &Call,
    image: &Image,
    transactional_id: &str,
) -> Result<Broker, ErrorCode> {
    check_level(image)?;
    let id = coordinator_id(image, TRANSACTION_STATE_TOPIC, transactional_id)?;
    broker(call, image, id)
}

fn broker(call: &Call, image: &Image, id: BrokerId) -> Result<Broker, ErrorCode> {
    let broker = call.gateway.brokers().get(image, id);
    broker.ok_or(ErrorCode::CoordinatorNotAvailable)
}

/// Returns one code for each of the `count` partitions of a request. If the coordinator left one out, its result is
/// unknown.
pub(super) fn partition_codes(errors: Result<Vec<i32>, CallError>, count: usize) -> Vec<ErrorCode> {
    let mut codes: Vec<ErrorCode> = match errors {
        Ok(errors) => errors
            .into_iter()
            .map(|code| coordinator_code(error_code(code)))
            .collect(),
        Err(error) => vec![coordinator_call_code(&error); count],
    };
    codes.resize(count, ErrorCode::CoordinatorNotAvailable);
    codes
}

/// The client's address in the format of group descriptions.
pub(super) fn client_host(call: &Call) -> String {
    // Java prints an `InetAddress` without a host name like this.
    format!("/{}", call.connection.peer.ip())
}
