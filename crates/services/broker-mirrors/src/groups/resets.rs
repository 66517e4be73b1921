//! Checks resets and deletions of offsets against the source, so that the mirror does not undo them.

use strom_broker_core::groups::{DeletedOffsets, UnsentCommit};
use strom_kafka_client::TopicPartition;
use strom_mirror::{GroupFacts, PartitionRole};
use strom_types::ErrorCode;

use super::local_groups::LocalGroup;
use super::source_group::{SourceGroup, in_time};
use super::{FollowedGroup, GroupCopier};

/// Clients try again after this error.
const SOURCE_IS_SILENT: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

impl GroupCopier {
    /// Only the first commit in a partition asks the source, so a consumer with `assign()` does not depend on it.
    pub(crate) async fn commit_anonymously(
        &self,
        name: &str,
        partitions: &[strom_groups::TopicPartition],
        commit: UnsentCommit<'_>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let roles = self.roles();
        let mut keys = Vec::from_iter(
            partitions
                .iter()
                .map(|one| TopicPartition::new(&one.topic, one.partition))
                .enumerate(),
        );
        keys.retain(|(_, key)| roles.of_partition(key) != PartitionRole::Outside);
        if keys.is_empty() {
            return commit.await;
        }
        let mut followed = self.lock(name).await;
        if keys.iter().all(|(_, key)| followed.tracker.is_superseded(key)) {
            drop(followed);
            return commit.await;
        }
        let local = LocalGroup::read(self.broker.coordinators(), name).await?;
        if local.here.has_members {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let facts = self.request_facts(name, &local, &followed).await;
        match &facts {
            Some(facts) => facts.check_commit(self.observe(name, &mut followed.tracker, facts))?,
            None if followed.tracker.has_run_here_last(&local.here) => {}
            None => return Err(SOURCE_IS_SILENT),
        }
        followed.snapshot = None;
        keys.retain(|(_, key)| followed.tracker.supersede(key, facts.as_ref()));
        // These records precede the commit in the coordinator's log, unless the commit creates the group.
        self.store_handled_offsets(name, &mut followed);
        let errors = commit.await;
        for (index, key) in &keys {
            if !errors
                .as_ref()
                .is_ok_and(|errors| errors.get(*index) == Some(&ErrorCode::None))
            {
                followed.tracker.reinstate(key);
            }
        }
        self.store_handled_offsets(name, &mut followed);
        errors
    }

    pub(crate) async fn check_deletion(
        &self,
        name: &str,
        deleted: DeletedOffsets<'_>,
    ) -> Result<(), ErrorCode> {
        let (roles, local) = (
            self.roles(),
            LocalGroup::read(self.broker.coordinators(), name).await?,
        );
        let mut keys = Vec::from_iter(local.here.offsets.keys().cloned());
        keys.retain(|key| {
            deleted(&key.topic, key.partition) && roles.of_partition(key) != PartitionRole::Outside
        });
        if !keys.is_empty() {
            let mut followed = self.lock(name).await;
            let facts = self.request_facts(name, &local, &followed).await;
            facts.ok_or(SOURCE_IS_SILENT)?.check_deletion(&keys)?;
            followed.snapshot = None;
        }
        Ok(())
    }

    /// `None` if the source does not answer, which the periodic copy reports.
    async fn request_facts(
        &self,
        name: &str,
        local: &LocalGroup,
        followed: &FollowedGroup,
    ) -> Option<GroupFacts<TopicPartition>> {
        let client = self.mirror.source.client().ok()?;
        let source = in_time(Box::pin(SourceGroup::request(&client, name)))
            .await
            .ok()?;
        Some(self.facts(&self.roles(), local, &source, &followed.tracker))
    }
}
