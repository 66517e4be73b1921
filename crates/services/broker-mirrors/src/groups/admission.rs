//! Checks the groups whose members wait at the gate.

use futures::future::join_all;
use strom_kafka_client::Client;
use strom_kafka_client::consume::offsets::{LATEST, OffsetSpecs};
use strom_mirror::{GroupStep, GroupWait, TopicRole};
use tracing::info;

use super::local_groups::LocalGroup;
use super::offset_copy::CopyScope;
use super::source_group::{Ranges, SourceGroup, in_time};
use super::{FollowedGroup, GroupCopier};

/// Number of groups that are checked at the same time. If the source hangs, each such round takes seconds.
const CHECKS_MAX: usize = 64;

impl GroupCopier {
    pub(super) async fn admit_groups(&self) {
        loop {
            let names = self.mirror.gate.due(self.now());
            for names in names.chunks(CHECKS_MAX) {
                join_all(names.iter().map(|name| self.admit(name))).await;
            }
            self.mirror.gate.asked().await;
        }
    }

    async fn admit(&self, name: &str) {
        let mut followed = self.lock(name).await;
        let admission = Box::pin(self.check(name, &mut followed)).await;
        if admission.is_ok() {
            self.store_handled_offsets(name, &mut followed);
        }
        self.mirror.gate.decide(name, self.now(), admission);
    }

    async fn check(&self, name: &str, followed: &mut FollowedGroup) -> Result<(), GroupWait> {
        let local = LocalGroup::read(self.broker.coordinators(), name).await;
        let local = local.map_err(|_| GroupWait::Coordinator)?;
        let (side, topics) = (local.here.side, self.roles().of_group(&local, None));
        if topics.has_lost_source(side) {
            return Ok(());
        }
        let reason = match self.mirror.source.client() {
            Ok(client) => match in_time(Box::pin(SourceGroup::request(&client, name))).await {
                Ok(source) => return self.check_with(&client, name, followed, &local, &source).await,
                Err(error) => error.to_string(),
            },
            Err(problem) => problem,
        };
        followed
            .tracker
            .admit_without_source(self.mode(), &local.here, topics, reason)?;
        info!(mirror = %self.mirror.settings.name, group = name, "members join a group without an answer of the source");
        Ok(())
    }

    async fn check_with(
        &self,
        client: &Client,
        name: &str,
        followed: &mut FollowedGroup,
        local: &LocalGroup,
        source: &SourceGroup,
    ) -> Result<(), GroupWait> {
        let facts = self.facts(&self.roles(), local, source, &followed.tracker);
        let step = self.observe(name, &mut followed.tracker, &facts);
        followed.tracker.admit(self.now(), &facts)?;
        match step {
            GroupStep::HandBack | GroupStep::RemoveMembers => return Err(GroupWait::Coordinator),
            GroupStep::Copy if facts.scope.role != TopicRole::FailedOver => {}
            GroupStep::Copy | GroupStep::Keep => return Ok(()),
        }
        // Members at the source are admissible only if they read other topics. They belong to another application.
        if source.members == 0 {
            Box::pin(self.check_written_topics(client, name, &mut followed.tracker, &facts)).await?;
        }
        followed.snapshot = None;
        let copy = self.copy_offsets(name, &mut followed.tracker, &facts, source, CopyScope::Last);
        let copy = copy.await.map_err(GroupWait::Offsets)?;
        if copy.lacks_ends {
            return Err(GroupWait::Offsets(
                "the leaders of its partitions do not answer".to_owned(),
            ));
        }
        if !copy.uncopied.is_empty() {
            let wanted = OffsetSpecs::from_iter(copy.uncopied.iter().map(|key| (key.clone(), LATEST)));
            let ends = in_time(Box::pin(client.list_offsets(&wanted, false))).await;
            let offsets = copy.out_of_range(&facts, &ends.unwrap_or_default());
            let offsets = offsets.map_err(|key| GroupWait::Records(key.to_string()))?;
            let written = self.write(name, &offsets, &Ranges::new(), source).await;
            written.map_err(|error| GroupWait::Offsets(error.to_string()))?;
        }
        match self
            .copy_configs(client, name, &mut followed.configs, source.is_share)
            .await
        {
            // Only the configs of a share group decide which records it reads.
            Err(problem) if source.is_share => Err(GroupWait::Configs(problem)),
            _ => Ok(()),
        }
    }
}
