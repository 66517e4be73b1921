//! Whether the nodes ping each other.

use strom_diagnosis::{Facts, QuorumFacts};
use strom_kafka_client::{Client, Deadline, KafkaError, STROM_VERSION, Target};
use strom_kafka_codec::messages::{ApiVersionsRequest, ApiVersionsResponse};
use strom_proto::v1::node_description::State;

const PINGS_LEVEL: i16 = 10;

/// `false` if that is unknown, or if no node is missing, because it then does not matter.
pub(super) async fn are_sent(client: &Client, facts: &Facts) -> bool {
    let lacks_voter = matches!(&facts.quorum, QuorumFacts::Active { silent, .. } if !silent.is_empty());
    if !lacks_voter
        && facts
            .nodes
            .nodes
            .iter()
            .all(|node| node.state() != State::Crashed)
    {
        return false;
    }
    let subject = "describing features";
    let build = |_: i16, _: Deadline| ApiVersionsRequest {
        client_software_name: "strom".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let failure = |response: &ApiVersionsResponse| KafkaError::from_code(subject, response.error_code, None);
    let Ok(versions) = client.request_ok(Target::Any, subject, build, failure).await else {
        return false;
    };
    let mut features = versions.finalized_features.iter();
    features.any(|one| &*one.name == STROM_VERSION && one.max_version_level >= PINGS_LEVEL)
}
