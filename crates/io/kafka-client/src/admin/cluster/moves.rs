//! The drains and rebalances that the controller carries out. Only Strom has these requests.

use strom_kafka_codec::messages::{
    AlterMovesRequest, AlterMovesResponse, DescribeMovesRequest, DescribeMovesResponse,
};

use super::supported_level::api_versions;
use crate::{Client, Deadline, KafkaError, STROM_VERSION, Target};

const MOVES_LEVEL: i16 = 10;
const SUBJECT: &str = "drains and rebalances";

/// Whether the cluster accepts [`alter_moves`] and [`describe_moves`].
pub async fn has_controller_moves(client: &Client) -> Result<bool, KafkaError> {
    let versions = api_versions(client, SUBJECT).await?;
    let mut features = versions.finalized_features.iter();
    Ok(features.any(|one| &*one.name == STROM_VERSION && one.max_version_level >= MOVES_LEVEL))
}

pub async fn alter_moves(client: &Client, request: &AlterMovesRequest) -> Result<(), KafkaError> {
    let build = |_: i16, _: Deadline| request.clone();
    let failure = |response: &AlterMovesResponse| {
        KafkaError::from_code(SUBJECT, response.error_code, response.error_message.as_deref())
    };
    client.request_ok(Target::Any, SUBJECT, build, failure).await?;
    Ok(())
}

pub async fn describe_moves(client: &Client) -> Result<DescribeMovesResponse, KafkaError> {
    let build = |_: i16, _: Deadline| DescribeMovesRequest::default();
    let failure = |response: &DescribeMovesResponse| {
        KafkaError::from_code(SUBJECT, response.error_code, response.error_message.as_deref())
    };
    client.request_ok(Target::Any, SUBJECT, build, failure).await
}
