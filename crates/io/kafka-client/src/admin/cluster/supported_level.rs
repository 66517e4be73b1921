//! Whether a server has the requests that a level of `strom.version` has added.

use strom_kafka_codec::messages::{ApiVersionsRequest, ApiVersionsResponse};

use crate::{Client, Deadline, KafkaError, STROM_VERSION, Target};

/// A server that supports the level has its requests, at any finalized level. Other servers would close the connection.
pub async fn supports_level(client: &Client, level: i16, subject: &str) -> Result<bool, KafkaError> {
    let versions = api_versions(client, subject).await?;
    let mut features = versions.supported_features.iter();
    Ok(features.any(|one| &*one.name == STROM_VERSION && one.max_version >= level))
}

pub(super) async fn api_versions(client: &Client, subject: &str) -> Result<ApiVersionsResponse, KafkaError> {
    let build = |_: i16, _: Deadline| ApiVersionsRequest {
        client_software_name: "strom".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let failure = |response: &ApiVersionsResponse| KafkaError::from_code(subject, response.error_code, None);
    client.request_ok(Target::Any, subject, build, failure).await
}
