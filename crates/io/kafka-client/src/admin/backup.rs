//! The backup of a cluster. Only Strom has this request.

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::{DescribeBackupRequest, DescribeBackupResponse};

use super::cluster::supports_level;
use crate::{Client, Deadline, KafkaError, Target};

const DESCRIBE_BACKUP_LEVEL: i16 = 9;
/// Part of the error of a cluster without an object store. An unreadable backup has the same error code.
pub const NO_BACKUP: &str = "has no backup";

/// The times that can be restored, and the deleted topics: those with the name `topic`, or all. `None` if the
/// server does not have this request.
pub async fn describe_backup(
    client: &Client,
    topic: Option<&str>,
) -> Result<Option<DescribeBackupResponse>, KafkaError> {
    let subject = "describing the backup";
    if !supports_level(client, DESCRIBE_BACKUP_LEVEL, subject).await? {
        return Ok(None);
    }
    let build = |_: i16, _: Deadline| DescribeBackupRequest {
        topics: topic.map(|name| vec![ByteStr::from(name.to_owned())]),
    };
    let failure = |response: &DescribeBackupResponse| {
        KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
    };
    client
        .request_ok(Target::Any, subject, build, failure)
        .await
        .map(Some)
}
