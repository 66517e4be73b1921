//! The backup of a cluster. Only Strom has this request.

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeBackupRequest, DescribeBackupResponse,
};

use super::{Client, Deadline, KafkaError, Target};

/// Servers that support this level of `strom.version` have the request, at any finalized level. Other servers would
/// close the connection.
const DESCRIBE_BACKUP_LEVEL: i16 = 9;

impl Client {
    /// The times that can be restored, and the deleted topics: those with the name `topic`, or all. `None` if the
    /// server does not have this request.
    pub async fn describe_backup(
        &self,
        topic: Option<&str>,
    ) -> Result<Option<DescribeBackupResponse>, KafkaError> {
        let subject = "describing the backup";
        let build = |_: i16, _: Deadline| ApiVersionsRequest {
            client_software_name: "strom".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
        };
        let failure =
            |response: &ApiVersionsResponse| KafkaError::from_code(subject, response.error_code, None);
        let versions = self.request_ok(Target::Any, subject, build, failure).await?;
        let mut features = versions.supported_features.iter();
        if !features.any(|one| &*one.name == "strom.version" && one.max_version >= DESCRIBE_BACKUP_LEVEL) {
            return Ok(None);
        }
        let build = |_: i16, _: Deadline| DescribeBackupRequest {
            topics: topic.map(|name| vec![ByteStr::from(name.to_owned())]),
        };
        let failure = |response: &DescribeBackupResponse| {
            KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
        };
        self.request_ok(Target::Any, subject, build, failure)
            .await
            .map(Some)
    }
}
