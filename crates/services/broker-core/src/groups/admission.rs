//! Decides when a group may begin on this cluster.

use strom_types::ErrorCode;

#[tonic::async_trait]
pub trait GroupAdmission: Send + Sync {
    /// Call this when a member wants to join a group. After COORDINATOR_LOAD_IN_PROGRESS, the member tries again.
    /// `is_consumer` is false for other protocol types, such as that of Connect's workers.
    async fn admit(&self, group: &str, member: &str, is_consumer: bool) -> Result<(), ErrorCode>;
}
