//! Describes a broker's log directories.

use std::time::Duration;

use strom_kafka_codec::messages::describe_log_dirs_request::DescribableLogDirTopic;
use strom_kafka_codec::messages::describe_log_dirs_response::DescribeLogDirsResult;
use strom_kafka_codec::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::{Client, KafkaError};

/// How long a broker may take to describe its log directories. One that is down must not delay the answers of the
/// others.
pub const LOG_DIRS_TIMEOUT: Duration = Duration::from_secs(10);

impl Client {
    /// The broker's directories with the replicas in them.
    pub async fn log_dirs(&self, broker: i32) -> Result<Vec<DescribeLogDirsResult>, KafkaError> {
        self.log_dirs_with(broker, None).await
    }

    /// Like [`log_dirs`](Self::log_dirs), with only the replicas of these partitions. `None` means all.
    pub async fn log_dirs_with(
        &self,
        broker: i32,
        topics: Option<Vec<DescribableLogDirTopic>>,
    ) -> Result<Vec<DescribeLogDirsResult>, KafkaError> {
        let deadline = self.deadline().within(LOG_DIRS_TIMEOUT);
        let connection = self.broker(broker, deadline).await?;
        let response: DescribeLogDirsResponse = connection
            .call(deadline, |_| DescribeLogDirsRequest { topics })
            .await?;
        KafkaError::check("log directories", response.error_code, None)?;
        let mut results = response.results;
        // A gateway that answers for several brokers returns the directories of all.
        results.retain(|result| owner(result.log_dir.as_str()).is_none_or(|owner| owner == broker));
        Ok(results)
    }
}

/// Strom's gateways put the broker in front of the path if they answer for several: `broker-1:/var/lib/strom`.
fn owner(path: &str) -> Option<i32> {
    path.strip_prefix("broker-")?.split_once(':')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_is_read_from_the_path() {
        assert_eq!(owner("broker-12:/var/lib/strom"), Some(12));
        assert_eq!(owner("/var/lib/broker-1:2"), None);
        assert_eq!(owner("broker-x:/"), None);
    }
}
