//! Skips damaged records that no replica has. Only Strom has this request.

use std::ops::Range;

use strom_kafka_codec::messages::skip_damage_request::ConfirmedOffsets;
use strom_kafka_codec::messages::{SkipDamageRequest, SkipDamageResponse};
use strom_types::{ErrorCode, Offset};

use super::cluster::supports_level;
use crate::{Client, Deadline, KafkaError, Target};

const SKIP_DAMAGE_LEVEL: i16 = 10;

/// Returns the damaged offsets of the partition's first damaged segment. They are skipped if `confirmed` has the same.
pub async fn skip_damage(
    client: &Client,
    topic: &str,
    partition: i32,
    confirmed: &[Range<Offset>],
) -> Result<Vec<Range<Offset>>, KafkaError> {
    let subject = format!("partition {topic}-{partition}");
    if !supports_level(client, SKIP_DAMAGE_LEVEL, &subject).await? {
        return Err(KafkaError::Server {
            subject,
            code: ErrorCode::UnsupportedVersion,
            message: Some("Skipping damage needs Strom 0.5 or later.".to_owned()),
        });
    }
    let offsets = |range: &Range<Offset>| ConfirmedOffsets {
        start_offset: range.start,
        end_offset: range.end,
    };
    let build = |_: i16, _: Deadline| SkipDamageRequest {
        topic: topic.to_owned().into(),
        partition,
        confirmed: confirmed.iter().map(offsets).collect(),
    };
    let failure = |response: &SkipDamageResponse| {
        KafkaError::from_code(&subject, response.error_code, response.error_message.as_deref())
    };
    let response = client.request_ok(Target::Any, &subject, build, failure).await?;
    Ok(response
        .ranges
        .iter()
        .map(|range| range.start_offset..range.end_offset)
        .collect())
}
