//! The requests for the trash, and the survey of all brokers on which they are based.

pub(super) mod describe;
pub(super) mod purge;
pub(super) mod restore;
pub(super) mod retention;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_config::ConfigMap;
use strom_metadata::{ConfigResource, Image, TRASH_LEVEL, TopicImage};
use strom_proto::convert::{partition_key, topic_id_bytes};
use strom_proto::v1;
use strom_trash::deletions::{TopicLayout, TrashInventory};
use strom_types::{BrokerId, ErrorCode, GROUP_METADATA_TOPIC, Offset, TopicId, TopicIdPartition};
use tokio::time::sleep;

use super::Call;
use super::admin::{ApiError, Deadline};
use super::concurrent::join_all;
use super::fan_out::fan_out;
use super::restored_topics::RESTORE_TOPIC;
use crate::brokers::Broker;
use crate::error_codes::read_call_code;

/// Brokers may have to read from the object store.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// A new leader of a tiered partition first reads its log start from the object store.
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);
const TOPIC_NAME_BYTES_MAX: usize = 249;
/// The timestamp with which ListOffsets returns the log start.
const EARLIEST: i64 = -2;

/// What the brokers and the metadata know of the trash.
struct TrashSurvey {
    image: Arc<Image>,
    inventory: TrashInventory,
    /// By running broker, without the copies. An error is the reason why it has not answered.
    replies: BTreeMap<i32, Result<v1::ListTrashReply, String>>,
}

impl TrashSurvey {
    /// Covers the topics that have had this name, or all topics.
    async fn take(call: &Call, name: Option<&str>) -> Result<Self, ApiError> {
        let image = call.gateway.metadata().image();
        if image.feature_level() < TRASH_LEVEL {
            let message = format!(
                "The trash needs strom.version {TRASH_LEVEL}, and the cluster has {}. Run `strom features upgrade`.",
                image.feature_level()
            );
            return Err(ApiError::refused(ErrorCode::UnsupportedVersion, message));
        }
        // For brokers, an empty name means all topics.
        if name.is_some_and(|name| name.is_empty() || name.len() > TOPIC_NAME_BYTES_MAX) {
            let message = "The topic's name is empty or too long.";
            return Err(ApiError::refused(ErrorCode::InvalidRequest, message));
        }
        let offsets = Box::pin(tiered_log_starts(call, name)).await;
        let image = call.gateway.metadata().image();
        let starts = by_replica(&image, &offsets);
        let mut replies = list_trash(call, &image, name.unwrap_or_default(), starts, LIST_TIMEOUT).await;
        // The brokers may have been ahead of this gateway.
        let image = call.gateway.metadata().image();
        let mut inventory = TrashInventory {
            silent_brokers: image.brokers().map(|broker| broker.id.get()).collect(),
            unknown_starts: unknown_starts(&image, name, &offsets).into_iter().collect(),
            ..Default::default()
        };
        for (id, reply) in &mut replies {
            let Ok(reply) = reply else { continue };
            inventory.copies.append(&mut reply.copies);
            if reply.problems.is_empty() {
                inventory.silent_brokers.remove(id);
            }
        }
        let trashed = image
            .trashed_topics()
            .filter(|topic| name.is_none_or(|name| topic.name == name));
        let listed = inventory.copies.iter().map(|copy| &copy.topic_id);
        let ids = listed.chain(trashed.map(|topic| &topic.topic_id));
        let live = name
            .and_then(|name| image.topic_by_name(name))
            .map(|topic| topic.id);
        let ids: BTreeSet<TopicId> = ids.filter_map(|id| TopicId::from_slice(id)).chain(live).collect();
        let topics = ids.into_iter().filter_map(|id| Some((id, layout(&image, id)?)));
        inventory.topics = topics.collect();
        Ok(TrashSurvey {
            image,
            inventory,
            replies,
        })
    }

    fn stopped_brokers(&self) -> Vec<i32> {
        let ids = self.image.brokers().map(|broker| broker.id.get());
        ids.filter(|id| !self.replies.contains_key(id)).collect()
    }

    /// Why the trash may have more.
    fn problems(&self) -> Vec<String> {
        let stopped = self.stopped_brokers().into_iter();
        let mut problems: Vec<String> = stopped.map(|id| format!("broker {id} is not running")).collect();
        for (id, reply) in &self.replies {
            match reply {
                Ok(reply) => {
                    problems.extend(reply.problems.iter().map(|text| format!("broker {id}: {text}")));
                }
                Err(error) => problems.push(format!("broker {id} has not answered: {error}")),
            }
        }
        // One is enough, and keeps the list short.
        problems.extend(self.inventory.unknown_starts.iter().find_map(|key| {
            let (name, partition) = (&self.image.topic(key.topic_id)?.name, key.partition);
            Some(format!("the log start of {name}-{partition} is unknown"))
        }));
        problems
    }

    /// Whether some group coordinator has not listed its groups.
    fn lacks_groups(&self) -> bool {
        let offsets = self.image.topic_by_name(GROUP_METADATA_TOPIC);
        offsets
            .into_iter()
            .flat_map(|topic| topic.partitions.values())
            .any(|state| {
                let reply = state
                    .leader
                    .and_then(|id| self.replies.get(&id.get())?.as_ref().ok());
                reply.is_none_or(|reply| reply.lacks_groups)
            })
    }

    /// The own configs of a live or deleted topic.
    fn configs(&self, topic: TopicId) -> ConfigMap {
        match self.image.trashed_topic(topic) {
            Some(trashed) => trashed.configs.clone(),
            None => self.image.config_map(&ConfigResource::Topic(topic)),
        }
    }
}

fn layout(image: &Image, id: TopicId) -> Option<TopicLayout> {
    let Some(topic) = image.topic(id) else {
        let trashed = image.trashed_topic(id)?;
        let restored = TopicId::from_slice(&trashed.restored_topic_id);
        return Some(TopicLayout {
            name: trashed.name.clone(),
            deleted_ms: Some(trashed.deleted_ms),
            is_restored: restored.is_some_and(|id| image.topic(id).is_some()),
            partitions: trashed.partitions.clone(),
            ..Default::default()
        });
    };
    let partitions = topic.partitions.values().map(|state| v1::TrashedPartition {
        leader_epoch: state.leader_epoch.get(),
        replicas: state.target_replicas().map(|id| id.get()).collect(),
        complete_replicas: state.isr.iter().chain(&state.elr).map(|id| id.get()).collect(),
    });
    Some(TopicLayout {
        name: topic.name.to_string(),
        partitions: partitions.collect(),
        ..Default::default()
    })
}

/// The topics that still wait for records from the trash of topics with this name, each with the id of its entry.
fn running_restores<'a>(image: &'a Image, name: &str) -> Vec<(&'a TopicImage, &'a str)> {
    let running = image.topic_restores().filter_map(|(id, restore)| {
        let (trash, copy) = (restore.trash.as_ref()?, image.topic(id)?);
        let configs = image.config_map(&ConfigResource::Topic(id));
        let (source, _) = configs.get(RESTORE_TOPIC)?.split_once('@')?;
        let is_waiting = copy.partitions.values().any(|state| state.restoring);
        (source == name && is_waiting).then_some((copy, trash.entry.as_str()))
    });
    running.collect()
}

fn running_brokers(call: &Call, image: &Image) -> Vec<Broker> {
    let ids = image.live_brokers().map(|broker| broker.id);
    ids.filter_map(|id| call.gateway.brokers().get(image, id))
        .collect()
}

/// For each broker, the log starts of its in-sync replicas of tiered partitions, if records were deleted.
type LogStarts = BTreeMap<BrokerId, Vec<v1::TieredLogStart>>;

/// A follower needs them to offer its deleted records, which the leader may never have had.
async fn tiered_log_starts(call: &Call, name: Option<&str>) -> BTreeMap<TopicIdPartition, Offset> {
    let (deadline, mut offsets) = (Deadline::after(LOOKUP_TIMEOUT), BTreeMap::new());
    loop {
        let image = call.gateway.metadata().image();
        let unknown = unknown_starts(&image, name, &offsets);
        offsets.extend(leader_offsets(call, &image, &unknown, EARLIEST).await);
        let image = call.gateway.metadata().image();
        if unknown_starts(&image, name, &offsets).is_empty() || deadline.left() < LOOKUP_PAUSE {
            return offsets;
        }
        sleep(LOOKUP_PAUSE).await;
    }
}

/// Only tiered partitions with a leader. The complete replicas of the others are stopped, or wait for a restore.
fn unknown_starts(
    image: &Image,
    name: Option<&str>,
    known: &BTreeMap<TopicIdPartition, Offset>,
) -> Vec<TopicIdPartition> {
    let is_listed =
        |topic: &&TopicImage| topic.may_have_remote_data && name.is_none_or(|name| *topic.name == *name);
    let keys = image.topics().filter(is_listed).flat_map(|topic| {
        let partitions = topic.partitions.iter();
        let led = partitions.filter(|(_, state)| state.leader.is_some() && !state.restoring);
        led.map(|(number, _)| TopicIdPartition::new(topic.id, *number))
    });
    keys.filter(|key| !known.contains_key(key)).collect()
}

fn by_replica(image: &Image, offsets: &BTreeMap<TopicIdPartition, Offset>) -> LogStarts {
    let mut starts = LogStarts::new();
    for (&key, &offset) in offsets.iter().filter(|(_, offset)| **offset > 0) {
        for id in image.partition(key).into_iter().flat_map(|state| &state.isr) {
            starts.entry(*id).or_default().push(v1::TieredLogStart {
                topic_id: topic_id_bytes(key.topic_id),
                partition: key.partition,
                offset,
            });
        }
    }
    starts
}

/// The brokers first apply the metadata of `image`, so they list a topic that a client has just deleted.
async fn list_trash(
    call: &Call,
    image: &Image,
    topic: &str,
    mut starts: LogStarts,
    limit: Duration,
) -> BTreeMap<i32, Result<v1::ListTrashReply, String>> {
    let replies = running_brokers(call, image).into_iter().map(|broker| {
        let request = v1::ListTrashRequest {
            topic: topic.to_owned(),
            metadata_offset: image.index.get(),
            log_starts: starts.remove(&broker.id).unwrap_or_default(),
        };
        async move {
            let reply = broker.control(limit, |mut stub| async move { stub.list_trash(request).await });
            (broker.id.get(), reply.await.map_err(|error| error.to_string()))
        }
    });
    join_all(replies).await.into_iter().collect()
}

/// The offsets that a `read_uncommitted` consumer gets from ListOffsets, as far as the leaders answer.
async fn leader_offsets(
    call: &Call,
    image: &Image,
    keys: &[TopicIdPartition],
    timestamp: i64,
) -> BTreeMap<TopicIdPartition, Offset> {
    let mut requested = Vec::new();
    for key in keys {
        let state = image.partition(*key).ok_or(ErrorCode::UnknownTopicOrPartition);
        let leader = state.and_then(|state| call.gateway.brokers().leader(image, state));
        let query = v1::ListOffsetsPartition {
            key: Some(partition_key(*key)),
            current_leader_epoch: -1,
            timestamp,
            read_from: None,
        };
        requested.push(leader.map(|leader| (leader, query)));
    }
    let send = |broker: Broker, partitions| async move {
        let request = v1::ListOffsetsRequest {
            read_committed: false,
            partitions,
            ..Default::default()
        };
        let reply = broker.control(LOOKUP_TIMEOUT, |mut stub| async move {
            stub.list_offsets(request).await
        });
        Ok(reply.await?.partitions)
    };
    let answers = fan_out(requested, read_call_code, send).await;
    let offsets = keys.iter().zip(answers).filter_map(|(key, answer)| {
        let answer: v1::ListOffsetsPartitionReply = answer.ok()?;
        (answer.error == 0).then_some((*key, answer.offset))
    });
    offsets.collect()
}
