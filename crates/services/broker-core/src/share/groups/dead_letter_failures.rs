//! `strom.v1.ShareLeader`: returns why the dead letters of share partitions cannot be written.

use strom_proto::convert::topic_id_partition;
use strom_proto::v1::{self, share_leader_server::ShareLeader};
use tonic::{Request, Response, Status};

use super::ShareGroups;

#[tonic::async_trait]
impl ShareLeader for ShareGroups {
    async fn describe_dead_letters(
        &self,
        request: Request<v1::DescribeDeadLettersRequest>,
    ) -> Result<Response<v1::DescribeDeadLettersReply>, Status> {
        let request = request.into_inner();
        let mut groups = self.open.all().into_iter();
        let group = groups.find(|group| **group.id() == *request.group_id);
        let failure = |key: &v1::PartitionKey| {
            let key = topic_id_partition(&key.topic_id, key.partition).ok()?;
            group.as_ref()?.dead_letter_failure(key)
        };
        let failures = request.partitions.iter().map(failure);
        let failures = failures.map(Option::unwrap_or_default).collect();
        Ok(Response::new(v1::DescribeDeadLettersReply { failures }))
    }
}
