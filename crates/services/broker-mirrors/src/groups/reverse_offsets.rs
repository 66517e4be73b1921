//! Commits the offsets of groups that run here to the source, so that their applications can go back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use strom_groups::Event;
use strom_kafka_client::admin::groups::SHARE;
use strom_kafka_client::admin::share_groups::store_offsets;
use strom_kafka_client::consume::offsets::Offsets;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_mirror::GroupAtTarget;
use strom_types::{ErrorCode, GroupSide, Mono, quantity};
use tokio::time::sleep;

use super::local_groups::LocalGroup;
use super::source_group::{SourceGroup, in_time, is_missing};
use super::topic_roles::TopicRoles;
use super::{CONCURRENT_MAX, GroupCopier};
use crate::problems::Reporter;

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause for a group after the source has not taken its offsets.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// When and why the source has not taken the offsets of a group, by group. `None` = the group runs at the source.
type Failures = BTreeMap<String, (Mono, Option<String>)>;

impl GroupCopier {
    /// Ends at once if the mirror does not forward writes.
    pub(super) async fn copy_back(&self) {
        if !self.mirror.settings.forwards_writes {
            return;
        }
        let mut failures = Failures::new();
        loop {
            sleep(INTERVAL).await;
            failures.retain(|_, (at, _)| self.now().since(*at) < RETRY_AFTER);
            // The periodic copy reports a missing connection.
            if let Ok(client) = self.mirror.source.client() {
                Box::pin(self.commit_all(&client, &mut failures)).await;
            }
            let problems = failures.iter();
            let problems = problems.filter_map(|(name, (_, problem))| Some((name.clone(), problem.clone()?)));
            let name = &self.mirror.settings.name;
            self.mirror
                .problems
                .set(name, Reporter::ReverseOffsets, problems.collect());
        }
    }

    /// Skips a group if the source already has its offsets. The other groups share one request for the source's end offsets.
    async fn commit_all(&self, client: &Client, failures: &mut Failures) {
        let (coordinators, roles) = (self.broker.coordinators(), self.roles());
        let mut names = LocalGroup::names(coordinators).await;
        names.retain(|name| self.mirror.group_filter.selects(name) && !failures.contains_key(name));
        let (mut changed, mut partitions) = (Vec::new(), BTreeSet::new());
        for (name, local) in LocalGroup::read_all(coordinators, names).await {
            let followed = self.followed.lock().entry(name.clone()).or_default().clone();
            // A group that is being compared must not delay the other groups.
            let keys = match followed.try_lock() {
                Ok(followed) => followed.tracker.changed(&copied_back(&roles, &local)),
                Err(_) => Vec::new(),
            };
            changed.extend((!keys.is_empty()).then_some(name));
            partitions.extend(keys);
        }
        // The periodic copy reports a source that does not answer.
        let topics = Vec::from_iter(BTreeSet::from_iter(
            partitions.iter().map(|key| key.topic.to_string()),
        ));
        let Ok(topics) = client.existing_topics(&topics).await else {
            return;
        };
        let source_ends = client.available_end_offsets(&topics).await;
        let shared_ends = self.shared_ends(&Vec::from_iter(partitions)).await.into_iter();
        let ends = shared_ends.filter_map(|(key, end)| Some((end.min(*source_ends.get(&key)?), key)));
        let ends = Offsets::from_iter(ends.map(|(end, key)| (key, end)));
        for names in changed.chunks(CONCURRENT_MAX) {
            let commits = names
                .iter()
                .map(|name| self.commit_back(client, &roles, name, &ends));
            let outcomes = join_all(commits).await;
            for (name, outcome) in names.iter().zip(outcomes) {
                let problem = match outcome {
                    Ok(()) => continue,
                    // The periodic copy hands such a group back, or reports it.
                    Err(error) if has_members(&error) => None,
                    Err(error) => Some(format!("its offsets cannot be committed at the source: {error}")),
                };
                failures.insert(name.clone(), (self.now(), problem));
            }
        }
    }

    async fn commit_back(
        &self,
        client: &Client,
        roles: &TopicRoles<'_>,
        name: &str,
        ends: &Offsets,
    ) -> Result<(), KafkaError> {
        let mut followed = self.lock(name).await;
        let Ok(local) = LocalGroup::read(self.broker.coordinators(), name).await else {
            return Ok(());
        };
        let unsent = followed.tracker.unsent(&copied_back(roles, &local), ends);
        if unsent.is_empty() {
            return Ok(());
        }
        let kind = if local.is_share { SHARE } else { "consumer" };
        let source = match local.is_share {
            true => {
                in_time(Box::pin(SourceGroup::request_share_offsets(
                    client,
                    name,
                    &followed.tracker,
                )))
                .await
            }
            false => in_time(Box::pin(client.committed(name))).await,
        };
        let source = match source {
            Err(error) if is_missing(&error) => Offsets::new(),
            source => source?,
        };
        let source = roles.of_commits(source);
        let Some(commits) = followed.tracker.reverse_commits(&local.here, &unsent, &source) else {
            self.broker.coordinators().notify(name, Event::HandBack);
            return Ok(());
        };
        if !commits.is_empty() {
            in_time(Box::pin(store_offsets(client, name, kind, &commits))).await?;
        }
        followed
            .tracker
            .record_sent(&local.here, &unsent, commits, &source);
        Ok(())
    }
}

/// The group with only those offsets that have a meaning at the source.
fn copied_back(roles: &TopicRoles<'_>, group: &LocalGroup) -> GroupAtTarget<TopicPartition> {
    let mut here = group.here.clone();
    here.offsets
        .retain(|key, _| roles.of_partition(key).shares_offsets());
    here
}

/// A message if a share group would receive finished records again at the source, which accepts only start offsets.
/// A running group nearly always has some, and it has to stop before it goes back.
pub(super) fn repeated_at_source(roles: &TopicRoles<'_>, group: &LocalGroup) -> Option<String> {
    let finished = group
        .finished
        .iter()
        .filter(|(key, _)| roles.of_partition(key).shares_offsets());
    let count = finished.fold(0, |sum: i64, (_, count)| sum.saturating_add(*count));
    (count > 0 && group.here.side == GroupSide::Here && !group.here.has_members).then(|| {
        format!(
            "if it goes back to the source, it receives {} again. To avoid that, let it finish the earlier records here",
            quantity(count, "finished record")
        )
    })
}

/// Whether the source has refused offsets because the group has members there.
fn has_members(error: &KafkaError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup)
    )
}
