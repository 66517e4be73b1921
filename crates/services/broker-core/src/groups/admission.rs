//! Decides when a group may begin on this cluster, and when its offsets may be changed.

use futures::future::BoxFuture;
use strom_groups::TopicPartition;
use strom_types::ErrorCode;

/// Commits offsets when it is awaited, and returns an error code for each partition.
pub type UnsentCommit<'a> = BoxFuture<'a, Result<Vec<ErrorCode>, ErrorCode>>;
/// Whether a request deletes the offset in this topic and partition.
pub type DeletedOffsets<'a> = &'a (dyn Fn(&str, i32) -> bool + Sync);

#[tonic::async_trait]
pub trait GroupAdmission: Send + Sync {
    /// Call this when a member wants to join a group. After COORDINATOR_LOAD_IN_PROGRESS, the member tries again.
    /// `is_consumer` is false for other protocol types, such as that of Connect's workers.
    async fn admit(&self, group: &str, member: &str, is_consumer: bool) -> Result<(), ErrorCode>;

    /// Whether members are refused because the group may run in another cluster.
    fn is_locked_out(&self, _group: &str) -> bool {
        false
    }

    /// Runs the commit of a client outside the group, such as a reset. NON_EMPTY_GROUP = it runs in another cluster.
    async fn commit_anonymously(
        &self,
        _group: &str,
        _partitions: &[TopicPartition],
        commit: UnsentCommit<'_>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        commit.await
    }

    /// Fails with NON_EMPTY_GROUP if the offsets would return from another cluster.
    async fn check_deletion(&self, _group: &str, _deleted: DeletedOffsets<'_>) -> Result<(), ErrorCode> {
        Ok(())
    }
}
