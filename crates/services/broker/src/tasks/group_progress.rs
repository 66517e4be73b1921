//! Samples the offsets of the groups that this broker coordinates, and returns their recent progress to gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_broker_core::end_offsets::{EndOffsets, EndRequest};
use strom_config::{CleanupPolicy, ConfigMap, TopicConfig};
use strom_groups::{Coordinator, Departure, DepartureCause, GroupSnapshot};
use strom_history::{DepartureSample, GroupHistory, GroupSample, Ownership, PartitionSample, RESTART_MS_MAX};
use strom_locks::Mutex;
use strom_metadata::{ConfigResource, HEALTH_LEVEL, Image, TopicImage};
use strom_proto::v1;
use strom_proto::v1::broker_group_progress_server::BrokerGroupProgress;
use strom_proto::v1::member_departure::Cause;
use strom_tasks::Shutdown;
use strom_types::{Mono, Offset, TopicIdPartition, TopicPartition, WallMs};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tonic::{Request, Response, Status};

use crate::exposition::read_groups;

const INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Keeps the share of the processor time constant for large groups.
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(200);
/// For all groups together. Groups that do not fit are only counted.
const PARTITIONS_MAX: usize = 200_000;
/// The partitions of a group are only returned if one has a stall or a delay of this length, or has lost its owner.
const LATE_MS: u64 = 4_000;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct GroupSampler {
    broker: Broker,
    ends: EndOffsets,
    history: Arc<Mutex<GroupHistory>>,
    /// Of the last sample, with its time. Requests do not wait for the next one to be recorded.
    progress: Arc<Mutex<(Mono, Arc<v1::DescribeGroupProgressReply>)>>,
}

impl GroupSampler {
    pub(crate) fn new(broker: Broker, ends: EndOffsets) -> Self {
        GroupSampler {
            broker,
            ends,
            history: Arc::default(),
            progress: Arc::default(),
        }
    }

    pub(crate) async fn run(self, stop: Shutdown) {
        let samples = async {
            let mut unread = BTreeSet::new();
            loop {
                let is_wanted = self.broker.metadata().peek().feature_level() >= HEALTH_LEVEL;
                let partitions = if is_wanted {
                    self.sample(&mut unread).await
                } else {
                    0
                };
                sleep(INTERVAL_MIN.max(INTERVAL_PER_PARTITION * partitions)).await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = samples => {}
        }
    }

    /// Returns the number of partitions. `unread` are those whose start offsets are needed, and is updated.
    async fn sample(&self, unread: &mut BTreeSet<TopicPartition>) -> u32 {
        let starts = fetch_offsets(&self.ends.clone().earliest(), std::mem::take(unread)).await;
        let groups = read_groups(self.broker.coordinators(), Coordinator::snapshots).await;
        let sampler = self.clone();
        let prepare = move || {
            let (image, now) = (sampler.broker.metadata().image(), sampler.broker.clock().mono());
            let groups = groups
                .into_iter()
                .map(|group| SampledGroup::new(&image, group, now));
            let mut groups = Vec::from_iter(groups);
            let unsampled = retain_fitting(&mut groups, |one| {
                (one.group.progress.committed.is_empty(), one.partitions())
            });
            let defaults = sampler.broker.partitions().with_layers(&image, |layers| {
                TopicConfig::resolve(&ConfigMap::default(), layers)
            });
            let history = sampler.history.lock();
            let wall = sampler.broker.clock().wall();
            let sample = |group: &SampledGroup<'_>| group.sample(&image, &defaults, &history, now, wall);
            let samples = Vec::from_iter(groups.iter().map(sample));
            let partitions = samples.iter().flat_map(|sample| &sample.partitions);
            let keys = BTreeSet::from_iter(partitions.map(|partition| partition.key.clone()));
            (samples, keys, unsampled)
        };
        let Ok((mut samples, keys, unsampled)) = spawn_blocking(prepare).await else {
            return 0;
        };
        let count: usize = samples.iter().map(|sample| sample.partitions.len()).sum();
        let ends = fetch_offsets(&self.ends, keys).await;
        let (sampler, now) = (self.clone(), self.broker.clock().mono());
        let record = move || {
            for partition in samples.iter_mut().flat_map(|sample| &mut sample.partitions) {
                partition.end = ends.get(&partition.key).copied();
                partition.start = starts.get(&partition.key).copied();
            }
            let mut history = sampler.history.lock();
            for skip in history.record(now, samples) {
                sampler.broker.context().history().record_skip(&skip);
            }
            let progress = Arc::new(v1::DescribeGroupProgressReply {
                groups: history.progress().map(only_if_late).collect(),
                unsampled_groups: u32::try_from(unsampled).unwrap_or(u32::MAX),
            });
            *sampler.progress.lock() = (now, progress);
            history.unread_partitions()
        };
        // It only fails when the runtime stops.
        *unread = spawn_blocking(record).await.unwrap_or_default();
        u32::try_from(count).unwrap_or(u32::MAX)
    }
}

/// Prefers groups with commits, and then small groups. `rank` returns whether a group lacks commits, and its number of
/// partitions. Returns the number of groups that were removed.
fn retain_fitting<T>(groups: &mut Vec<T>, rank: impl Fn(&T) -> (bool, usize)) -> usize {
    let (all, mut room) = (groups.len(), PARTITIONS_MAX);
    groups.sort_by_cached_key(&rank);
    groups.retain(|group| {
        let (_, partitions) = rank(group);
        let fits = partitions <= room;
        if fits {
            room -= partitions;
        }
        fits
    });
    all - groups.len()
}

/// Leaves out the partitions whose leaders do not answer.
async fn fetch_offsets(
    leaders: &EndOffsets,
    keys: BTreeSet<TopicPartition>,
) -> BTreeMap<TopicPartition, Offset> {
    let requests = Vec::from_iter(keys.iter().map(|key| EndRequest {
        topic: &key.topic,
        partition: key.partition,
        read_from: None,
    }));
    let replies = BTreeMap::from_iter(leaders.fetch(&requests).await);
    let offsets = keys.into_iter().enumerate().filter_map(|(index, key)| {
        let reply = replies.get(&index).filter(|reply| reply.error == 0)?;
        Some((key, reply.offset))
    });
    offsets.collect()
}

/// A group with the topics that it has committed offsets for, subscribes to, or has just been reading.
struct SampledGroup<'a> {
    group: GroupSnapshot,
    subscribed: Option<BTreeSet<Arc<str>>>,
    topics: Vec<&'a TopicImage>,
}

impl<'a> SampledGroup<'a> {
    fn new(image: &'a Image, group: GroupSnapshot, now: Mono) -> Self {
        let subscribed = group.subscribed_topics();
        let mut abandoned = BTreeSet::new();
        for departure in recent_departures(&group, now) {
            let by_topic = departure.partitions.chunk_by(|a, b| a.topic_id == b.topic_id);
            abandoned.extend(by_topic.filter_map(|keys| Some(keys.first()?.topic_id)));
        }
        let abandoned = abandoned.into_iter().filter_map(|id| image.topic(id));
        let mut names = BTreeSet::from_iter(group.progress.committed.iter().map(|(name, ..)| name));
        names.extend(subscribed.iter().flatten());
        names.extend(abandoned.map(|topic| &topic.name));
        let topics = Vec::from_iter(names.into_iter().filter_map(|name| image.topic_by_name(name)));
        SampledGroup {
            group,
            subscribed,
            topics,
        }
    }

    fn partitions(&self) -> usize {
        self.topics.iter().map(|topic| topic.partitions.len()).sum()
    }

    /// Has all partitions of the topics, and the departures that the history lacks.
    fn sample(
        &self,
        image: &Image,
        defaults: &TopicConfig,
        history: &GroupHistory,
        now: Mono,
        wall: WallMs,
    ) -> GroupSample {
        let (progress, assigned) = (&self.group.progress, self.group.assigned_partitions());
        let subscribed = self.subscribed.as_ref().filter(|_| progress.members > 0);
        let committed = progress.committed.iter();
        let committed =
            BTreeMap::from_iter(committed.map(|(name, partition, offset)| ((name, *partition), *offset)));
        let mut partitions = Vec::new();
        for topic in &self.topics {
            // Resolving the whole config of each topic would cost more than the rest of the sample.
            let own = image.config_map(&ConfigResource::Topic(topic.id));
            let policy = own.get("cleanup.policy").map(|text| CleanupPolicy::parse(text));
            let is_compacted = policy.unwrap_or(defaults.cleanup_policy).compact;
            partitions.extend(topic.partitions.keys().map(|&partition| {
                let key = TopicPartition {
                    topic: topic.name.clone(),
                    partition,
                };
                let offset = committed.get(&(&topic.name, partition)).copied();
                PartitionSample {
                    topic_id: Some(topic.id),
                    is_compacted,
                    ownership: ownership(subscribed, assigned.as_ref(), topic, partition),
                    ..PartitionSample::new(key, offset.filter(|offset| *offset >= 0), None)
                }
            }));
        }
        let recorded = history.last_departure(&progress.group_id);
        let departures = recent_departures(&self.group, now).filter(|one| Some(one.at) > recorded);
        let commit_age = self.group.last_commit.map(|at| wall.since(at));
        GroupSample {
            id: progress.group_id.clone(),
            is_share_group: progress.is_share_group,
            members: u32::try_from(progress.members).unwrap_or(u32::MAX),
            epoch: progress.epoch,
            last_commit_ms_ago: commit_age.and_then(|age| age.as_millis().try_into().ok()),
            partitions,
            departures: departures.map(|one| departure_of(image, one)).collect(),
        }
    }
}

fn recent_departures(group: &GroupSnapshot, now: Mono) -> impl Iterator<Item = &Arc<Departure>> {
    let departures = group.departures.iter();
    departures.filter(move |one| now.ms_since(one.at) < RESTART_MS_MAX)
}

fn ownership(
    subscribed: Option<&BTreeSet<Arc<str>>>,
    assigned: Option<&BTreeSet<TopicIdPartition>>,
    topic: &TopicImage,
    partition: i32,
) -> Ownership {
    let key = TopicIdPartition::new(topic.id, partition);
    match (subscribed, assigned) {
        (_, Some(assigned)) if assigned.contains(&key) => Ownership::Assigned,
        (Some(topics), _) if !topics.contains(&topic.name) => Ownership::Unsubscribed,
        (Some(_), Some(_)) => Ownership::Unassigned,
        _ => Ownership::Unknown,
    }
}

fn departure_of(image: &Image, departure: &Departure) -> DepartureSample {
    let cause = match departure.cause {
        DepartureCause::Left => Cause::Left,
        DepartureCause::SessionTimeout => Cause::SessionTimeout,
        DepartureCause::RebalanceTimeout => Cause::RebalanceTimeout,
        DepartureCause::Fenced => Cause::Fenced,
    };
    let partitions = departure.partitions.iter().filter_map(|key| {
        Some(TopicPartition {
            topic: image.topic(key.topic_id)?.name.clone(),
            partition: key.partition,
        })
    });
    DepartureSample {
        at: departure.at,
        member: v1::MemberDeparture {
            cause: cause.into(),
            reason: departure.reason.clone(),
            client_id: departure.client_id.clone(),
            host: departure.host.clone(),
            ms_ago: 0,
        },
        partitions: partitions.collect(),
    }
}

fn only_if_late(mut group: v1::GroupProgress) -> v1::GroupProgress {
    let is_late = |one: &v1::PartitionProgress| {
        one.stalled_ms.max(one.delay_ms) >= LATE_MS || one.ended_runs.is_some() || one.unassigned_ms.is_some()
    };
    if !group.partitions.iter().any(is_late) {
        group.partitions = Vec::new();
        if group.rebalances == 0 {
            group.departures = Vec::new();
        }
    }
    group
}

#[tonic::async_trait]
impl BrokerGroupProgress for GroupSampler {
    async fn describe_group_progress(
        &self,
        _: Request<v1::DescribeGroupProgressRequest>,
    ) -> Result<Response<v1::DescribeGroupProgressReply>, Status> {
        let (sampled, progress) = self.progress.lock().clone();
        let mut progress = Arc::unwrap_or_clone(progress);
        let sampled_ms_ago = self.broker.clock().mono().ms_since(sampled);
        for group in &mut progress.groups {
            group.sampled_ms_ago = sampled_ms_ago;
        }
        Ok(Response::new(progress))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_groups_do_not_hide_other_groups() {
        let half = PARTITIONS_MAX / 2;
        let mut groups = vec![(true, half), (false, half), (false, half), (true, 2), (false, 3)];
        assert_eq!(retain_fitting(&mut groups, |group| *group), 2);
        assert_eq!(groups, [(false, 3), (false, half), (true, 2)]);
    }
}
