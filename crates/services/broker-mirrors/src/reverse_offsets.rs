//! Commits the offsets of groups that have begun here to the source, so that their applications can go back.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use strom_broker_core::broker::Broker;
use strom_groups::{Coordinator, GroupFilter};
use strom_kafka_client::offsets::Offsets;
use strom_kafka_client::{Client, KafkaError};
use strom_metadata::MirrorPartitionState::Diverged;
use strom_types::ErrorCode;
use tokio::time::sleep;

use crate::groups::{LocalGroup, followed_topic};
use crate::problems::Reporter;
use crate::state::MirrorState;

const INTERVAL: Duration = Duration::from_secs(1);
/// After this many rounds, all offsets are compared again. Those of idle groups may have expired at the source.
const ROUNDS_MAX: u32 = 3_600;
/// Number of groups whose offsets are committed at the same time.
const CONCURRENT_MAX: usize = 16;

pub(crate) struct ReverseOffsets {
    mirror: Arc<MirrorState>,
    broker: Broker,
}

impl ReverseOffsets {
    pub(crate) fn new(mirror: Arc<MirrorState>, broker: Broker) -> Self {
        ReverseOffsets { mirror, broker }
    }

    /// Runs until it is dropped. Ends at once if the mirror does not forward writes.
    pub(crate) async fn run(self) {
        if !self.mirror.settings.forwards_writes {
            return;
        }
        loop {
            for _ in 0..ROUNDS_MAX {
                sleep(INTERVAL).await;
                let problems = self.commit_all().await;
                let name = &self.mirror.settings.name;
                self.mirror.problems.set(name, Reporter::ReverseOffsets, problems);
            }
            self.mirror.agreed.compare_again();
        }
    }

    /// Returns the groups whose offsets cannot be committed, with the reasons.
    async fn commit_all(&self) -> Vec<(String, String)> {
        let groups = self.begun_groups().await;
        self.mirror.agreed.retain(|group| groups.contains_key(group));
        // The other tasks report a missing connection.
        let Ok(client) = self.mirror.source.client() else {
            return Vec::new();
        };
        let client = &client;
        let commits = futures::stream::iter(groups).map(|(name, group)| async move {
            if group.has_members {
                // Once it is empty again, it has to be admitted again.
                self.mirror.gate.forget(&name);
            }
            let problem = match self.commit(client, &name, group).await.err()? {
                error if error.code() == Some(ErrorCode::UnknownMemberId) => {
                    "it also has members at the source, so records may be read twice".to_owned()
                }
                error => format!("its offsets cannot be committed at the source: {error}"),
            };
            Some((name, problem))
        });
        let problems: Vec<_> = commits.buffer_unordered(CONCURRENT_MAX).collect().await;
        problems.into_iter().flatten().collect()
    }

    /// The groups of the mirror that this broker coordinates, and that have had members here.
    async fn begun_groups(&self) -> HashMap<String, LocalGroup> {
        let coordinators = self.broker.coordinators();
        let list = |core: &Coordinator| core.list(&GroupFilter::default());
        let lists = coordinators
            .led()
            .into_iter()
            .map(|key| coordinators.read_state(key, list));
        let listed = join_all(lists).await.into_iter().flatten().flatten();
        let names = listed.map(|group| group.group_id.to_string());
        let names: Vec<String> = names
            .filter(|name| self.mirror.group_filter.selects(name))
            .collect();
        let mut groups = LocalGroup::read_all(coordinators, names.into_iter()).await;
        groups.retain(|_, group| group.has_had_members);
        groups
    }

    async fn commit(&self, client: &Client, name: &str, group: LocalGroup) -> Result<(), KafkaError> {
        let (image, agreed) = (self.broker.metadata().image(), &self.mirror.agreed);
        let mut here = Offsets::from_iter(group.offsets);
        here.retain(|key, _| {
            let topic = followed_topic(&image, &self.mirror.settings.name, &key.topic);
            topic.is_some_and(|topic| !matches!(topic.partition(key.partition), Diverged(..)))
        });
        if here.is_empty() {
            return Ok(());
        }
        if agreed.changed(name, &here).is_none() {
            let source = match client.committed(name).await {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Offsets::new(),
                source => source?,
            };
            agreed.compare(name, &here, &source);
        }
        let changed = agreed.changed(name, &here).unwrap_or_default();
        match client.commit(name, None, &changed).await {
            // The group has gone back already. These offsets would later replace its newer ones.
            Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) && !group.has_members => {}
            committed => committed?,
        }
        agreed.agree(name, changed);
        Ok(())
    }
}
