//! Sends Java clients back to their bootstrap servers, on the connections of a gateway that has stepped aside (KIP-1102).
//!
//! They go there by themselves only if all their addresses have failed within one reconnect backoff. A consumer that looks for
//! its coordinator tries one address a second, so it would stay for five minutes.

use strom_kafka_codec::messages::metadata_request::MetadataRequestTopic;
use strom_kafka_codec::messages::metadata_response::MetadataResponseTopic;
use strom_kafka_codec::messages::{MetadataRequest, MetadataResponse};
use strom_kafka_codec::{ApiKey, Decoder};
use strom_types::ErrorCode;

use super::call::decode;
use super::{Api, Call, Handler, Start};
use crate::client_software::{ClientSoftware, JAVA_CLIENT};
use crate::error_codes::kafka;
use crate::login::FOR_LOGIN;
use crate::net::RequestFailure;

const ERROR_CODE_SINCE_VERSION: i16 = 13;

/// Other requests close the connection.
pub(super) fn handler(api: &Api, version: i16, software: &ClientSoftware) -> Result<Handler, RequestFailure> {
    match api.key {
        key if FOR_LOGIN.contains(&key) => Ok(api.start),
        ApiKey::Metadata if version >= ERROR_CODE_SINCE_VERSION && software.name() == Some(JAVA_CLIENT) => {
            Ok(start)
        }
        _ => Err(RequestFailure::SteppedAside),
    }
}

/// Calls such as `partitionsFor` and `listTopics` ignore the error of the whole reply, and must not conclude that a topic is
/// missing. So each topic has an error too, and a request for all topics gets no reply.
fn start(call: Call, body: Decoder) -> Start {
    Start::Now(Box::pin(async move {
        let request = decode::<MetadataRequest>(&call, body)?;
        let topics = request.topics.ok_or(RequestFailure::SteppedAside)?;
        let unavailable = |topic: MetadataRequestTopic| MetadataResponseTopic {
            error_code: kafka(ErrorCode::LeaderNotAvailable),
            name: topic.name,
            topic_id: topic.topic_id,
            ..Default::default()
        };
        call.frame(&mut MetadataResponse {
            error_code: kafka(ErrorCode::RebootstrapRequired),
            topics: topics.into_iter().map(unavailable).collect(),
            ..Default::default()
        })
    }))
}
