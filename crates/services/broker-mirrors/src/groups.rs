//! Copies the committed offsets of groups that this broker coordinates. A group that wants to begin here is admitted
//! once it has no members at the source, and its last offsets are copied.

mod admission;
mod local_groups;
mod offset_copy;
mod source_group;
mod without_source;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_broker_core::broker::Broker;
use strom_broker_core::end_offsets::{EndOffsets, EndRequest};
use strom_groups::{Event, OffsetCommit, OffsetCommitPartition, Reply};
use strom_kafka_client::groups::{ListedGroup, list_groups};
use strom_kafka_client::stable_offsets::{CommittedOffset, StableOffsets};
use strom_kafka_client::{Client, TopicPartition};
use strom_metadata::{Image, MirrorPartitionState, MirrorTopicImage};
use strom_types::{ErrorCode, GROUP_METADATA_TOPIC, LeaderEpoch, Mono, Offset, TopicId};
use tokio::time::{sleep, timeout};

use crate::problems::Reporter;
use crate::state::MirrorState;
pub(crate) use local_groups::LocalGroup;
use offset_copy::{CopiedOffset, OffsetPair};

const INTERVAL: Duration = Duration::from_secs(5);
/// Time limit for the list of the source's groups.
const LIST_MAX: Duration = Duration::from_secs(5);
/// Time limit for the state of one group at the source.
const GROUP_MAX: Duration = Duration::from_secs(3);
/// Number of groups whose state is requested at the same time.
const CONCURRENT_MAX: usize = 16;

/// The name of a group that does not exist.
const PROBED_GROUP: &str = "strom-mirror";

/// Protocol types of groups that have offsets. That of a simple consumer is empty.
const CONSUMER_TYPES: [&str; 2] = ["", "consumer"];

pub(crate) struct GroupCopier {
    mirror: Arc<MirrorState>,
    broker: Broker,
    ends: EndOffsets,
    /// The offsets that this broker has copied, by group.
    copied: HashMap<String, HashMap<TopicPartition, CopiedOffset>>,
    copied_at: Option<Mono>,
    /// The last complete list of the source's groups.
    listed: Option<HashSet<String>>,
}

/// An offset that may have to be committed here.
struct Candidate<'a> {
    key: &'a TopicPartition,
    committed: &'a CommittedOffset,
    pair: OffsetPair,
    /// The partition still follows the source.
    is_copying: bool,
}

impl GroupCopier {
    pub(crate) fn new(mirror: Arc<MirrorState>, broker: Broker, ends: EndOffsets) -> Self {
        GroupCopier {
            mirror,
            broker,
            ends,
            copied: HashMap::new(),
            copied_at: None,
            listed: None,
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            self.admit_groups().await;
            let is_due = self.copied_at.is_none_or(|at| self.now().since(at) >= INTERVAL);
            if is_due {
                let problems = match self.copy_groups().await {
                    Ok(problems) => problems,
                    Err(problem) => vec![(String::new(), problem)],
                };
                self.mirror
                    .problems
                    .set(&self.mirror.settings.name, Reporter::Groups, problems);
                self.copied_at = Some(self.now());
            }
            tokio::select! {
                () = self.mirror.gate.asked() => {}
                () = sleep(INTERVAL) => {}
            }
        }
    }

    fn now(&self) -> Mono {
        self.broker.clock().mono()
    }

    /// Copies all offsets that have changed. Returns the groups whose offsets cannot be copied, with the reasons.
    async fn copy_groups(&mut self) -> Result<Vec<(String, String)>, String> {
        let client = self.mirror.source.client()?;
        if self
            .broker
            .metadata()
            .image()
            .topic_by_name(GROUP_METADATA_TOPIC)
            .is_none()
        {
            return Err(format!("there is no topic {GROUP_METADATA_TOPIC} yet"));
        }
        let listed = timeout(LIST_MAX, list_groups(&client)).await;
        let listed = listed.map_err(|_| "the source does not list its groups in time".to_owned())?;
        let mut listed = listed.map_err(|error| error.to_string())?;
        let incomplete = check_permission(&client).await.err();
        if incomplete.is_none() {
            self.listed = Some(listed.iter().map(|group| group.group.clone()).collect());
        }
        listed.retain(|group| self.is_copied(group));
        let local = self.local_groups(&listed).await;
        let here = local
            .iter()
            .map(|(name, group)| (name.clone(), group.has_had_members));
        *self.mirror.groups.lock() = here.collect();
        listed.retain(|group| {
            local
                .get(&group.group)
                .is_some_and(|local| !local.has_had_members)
        });
        let following: BTreeSet<&str> = listed.iter().map(|group| group.group.as_str()).collect();
        self.copied.retain(|group, _| following.contains(group.as_str()));
        let mut problems = Vec::from_iter(incomplete.map(|problem| (String::new(), problem)));
        for groups in listed.chunks(CONCURRENT_MAX) {
            let requests = groups.iter().map(|group| request_offsets(&client, group));
            let offsets = join_all(requests).await;
            // A group may have begun here meanwhile. Its offsets must not change any more.
            let local = self.local_groups(groups).await;
            for (group, offsets) in groups.iter().zip(offsets) {
                let name = &group.group;
                let is_admitted = self.mirror.gate.is_admitted(name, self.now());
                let local = local
                    .get(name)
                    .filter(|local| !local.has_had_members && !is_admitted);
                let copied = match (local, offsets) {
                    (None, _) => continue,
                    (Some(local), Ok(offsets)) => self.copy(name, &offsets, local, false).await,
                    (Some(_), Err(problem)) => Err(problem),
                };
                problems.extend(copied.err().map(|problem| (name.clone(), problem)));
            }
            self.admit_groups().await;
        }
        Ok(problems)
    }

    async fn local_groups(&self, groups: &[ListedGroup]) -> HashMap<String, LocalGroup> {
        let names = groups.iter().map(|group| group.group.clone());
        LocalGroup::read_all(self.broker.coordinators(), names).await
    }

    fn is_copied(&self, group: &ListedGroup) -> bool {
        CONSUMER_TYPES.contains(&group.protocol_type.as_str())
            && self.mirror.group_filter.selects(&group.group)
    }

    /// Commits the offsets that differ from those here. Returns whether the group can begin with them: `false` if the
    /// copy of a partition still ends before the group's offset.
    async fn copy(
        &mut self,
        group: &str,
        source: &StableOffsets,
        local: &LocalGroup,
        is_last: bool,
    ) -> Result<bool, String> {
        let (now, image) = (self.now(), self.broker.metadata().image());
        let candidates = self.candidates(&image, group, source, local);
        let requests = candidates.iter().map(|candidate| EndRequest {
            topic: &candidate.key.topic,
            partition: candidate.key.partition,
            read_from: None,
        });
        let ends = self.ends.fetch(&Vec::from_iter(requests)).await;
        let ends = ends.into_iter().filter(|(_, end)| end.error == 0);
        let (mut commits, mut copied, mut known) = (Vec::new(), Vec::new(), 0);
        let mut is_complete = true;
        for (index, end) in ends {
            let Some(candidate) = candidates.get(index) else {
                continue;
            };
            known += 1;
            is_complete &= !candidate.is_copying || candidate.committed.offset <= end.offset;
            if let Some(offset) = candidate.pair.next_commit(now, end.offset, is_last) {
                commits.push(commit(&image, candidate, offset));
                let source = candidate.pair.source;
                copied.push((candidate.key.clone(), CopiedOffset { source, at: now }));
            }
        }
        if is_last && known < candidates.len() {
            return Err("the leaders of its partitions do not answer".to_owned());
        }
        self.commit(group, commits).await?;
        self.copied.entry(group.to_owned()).or_default().extend(copied);
        Ok(is_complete)
    }

    /// The offsets of this mirror's topics that may differ here.
    fn candidates<'a>(
        &self,
        image: &Image,
        group: &str,
        source: &'a StableOffsets,
        local: &LocalGroup,
    ) -> Vec<Candidate<'a>> {
        let (now, copied) = (self.now(), self.copied.get(group));
        let candidates = source.offsets.iter().filter_map(|(key, committed)| {
            let mirrored = followed_topic(image, &self.mirror.settings.name, &key.topic)?;
            let pair = OffsetPair {
                source: match mirrored.partition(key.partition) {
                    // The source has other records from there on.
                    MirrorPartitionState::Diverged(offset, _) => committed.offset.min(*offset),
                    _ => committed.offset,
                },
                here: local.offsets.get(key).copied(),
                copied: copied.and_then(|copied| copied.get(key).copied()),
            };
            pair.may_change(now).then_some(Candidate {
                key,
                committed,
                pair,
                is_copying: !mirrored.partition(key.partition).is_promoted(),
            })
        });
        candidates.collect()
    }

    async fn commit(&self, group: &str, partitions: Vec<OffsetCommitPartition>) -> Result<(), String> {
        if partitions.is_empty() {
            return Ok(());
        }
        let commit = OffsetCommit {
            group_id: group.to_owned(),
            member_id: String::new(),
            group_instance_id: None,
            generation: -1,
            partitions,
            retention_ms: -1,
        };
        let coordinators = self.broker.coordinators();
        let key = coordinators
            .partition_of(group)
            .map_err(|error| error.to_string())?;
        let reply = coordinators.request(key, move |id| Event::OffsetCommit(id, commit));
        let errors = match reply.await {
            Ok(Reply::OffsetCommit(errors)) => errors,
            Ok(_) => vec![ErrorCode::UnknownServerError],
            Err(error) => vec![error],
        };
        match errors.into_iter().find(|error| *error != ErrorCode::None) {
            None => Ok(()),
            Some(error) => Err(format!("cannot commit its offsets here: {error}")),
        }
    }
}

async fn request_offsets(client: &Client, group: &ListedGroup) -> Result<StableOffsets, String> {
    let request = client.stable_offsets(&group.group, group.coordinator);
    match timeout(GROUP_MAX, request).await {
        Ok(offsets) => offsets.map_err(|error| error.to_string()),
        Err(_) => Err("the source does not return its offsets in time".to_owned()),
    }
}

/// Kafka leaves out groups that the mirror's user may not describe. Finding the coordinator of any group needs the same
/// permission.
async fn check_permission(client: &Client) -> Result<(), String> {
    let incomplete = |reason: String| format!("the source's list of groups may be incomplete: {reason}");
    match timeout(GROUP_MAX, client.coordinator(PROBED_GROUP)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(incomplete(error.to_string())),
        Err(_) => Err(incomplete("no coordinator in time".to_owned())),
    }
}

/// The topic with this name, if the mirror copies or has copied it.
fn mirrored_topic<'a>(image: &'a Image, mirror: &str, topic: &str) -> Option<&'a MirrorTopicImage> {
    let topic = image.topic_by_name(topic)?;
    let mirrored = image.mirrors().topic(topic.id)?;
    (*mirrored.mirror == *mirror).then(|| &**mirrored)
}

/// The same for a topic in which groups continue where they were at the source.
pub(crate) fn followed_topic<'a>(
    image: &'a Image,
    mirror: &str,
    topic: &str,
) -> Option<&'a MirrorTopicImage> {
    mirrored_topic(image, mirror, topic).filter(|topic| !topic.is_failed_over)
}

/// The source's leader epochs are unknown here.
fn commit(image: &Image, candidate: &Candidate<'_>, offset: Offset) -> OffsetCommitPartition {
    let topic = image.topic_by_name(&candidate.key.topic);
    OffsetCommitPartition {
        topic: candidate.key.topic.to_string(),
        topic_id: topic.map_or(TopicId::ZERO, |topic| topic.id),
        partition: candidate.key.partition,
        offset,
        leader_epoch: LeaderEpoch::NONE,
        metadata: candidate.committed.metadata.clone(),
    }
}
