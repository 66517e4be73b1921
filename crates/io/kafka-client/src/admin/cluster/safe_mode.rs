//! Begins and ends safe mode. Only Strom has this request.

use strom_kafka_codec::messages::{AlterSafeModeRequest, AlterSafeModeResponse};
use strom_types::ErrorCode;

use super::supports_level;
use crate::{Client, Deadline, KafkaError, Target};

const SAFE_MODE_LEVEL: i16 = 10;

pub async fn alter_safe_mode(client: &Client, enabled: bool) -> Result<(), KafkaError> {
    let subject = "safe mode";
    if !supports_level(client, SAFE_MODE_LEVEL, subject).await? {
        return Err(KafkaError::Server {
            subject: subject.to_owned(),
            code: ErrorCode::UnsupportedVersion,
            message: Some("Safe mode needs Strom 0.5 or later.".to_owned()),
        });
    }
    let build = |_: i16, _: Deadline| AlterSafeModeRequest { enabled };
    let failure = |response: &AlterSafeModeResponse| {
        KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
    };
    client.request_ok(Target::Any, subject, build, failure).await?;
    Ok(())
}
