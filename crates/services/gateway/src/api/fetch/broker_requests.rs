//! Splits a fetch by partition leader, and merges the replies.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_metadata::{BrokerImage, Image, TopicImage};
use strom_proto::convert::topic_id_bytes;
use strom_proto::local_channel::{FileRange, FileRanges};
use strom_proto::splice::SplicedMessage;
use strom_proto::v1::{FetchHead, FetchPartition, FetchQuery};
use strom_security::acl::Operation;
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};

use super::partition_data::{failed, partition_data, redirected};
use super::{Call, FetchAnswers, FetchParams, PREFERRED_REPLICA_SINCE_VERSION, is_urgent};
use crate::api::nodes::{addresses, direct_address};
use crate::brokers::Broker;
use crate::fetch_sessions::{NamedPartition, RequestedPartition, SessionFetch, TOPIC_IDS_SINCE_VERSION};
use crate::nearest_replica::{follower_in_rack, returns_to_leader};

/// The partitions of a fetch that one broker serves. `indexes` are their positions in the fetch.
pub(super) struct BrokerRequest {
    pub(super) broker: Broker,
    pub(super) query: FetchQuery,
    pub(super) indexes: Vec<usize>,
}

/// Finds the broker for each partition. A partition without one gets an error at once. The queries have no wait time
/// yet.
pub(super) fn split(
    call: &Call,
    image: &Image,
    fetch: &SessionFetch,
    params: &FetchParams,
) -> (Vec<BrokerRequest>, FetchAnswers) {
    let mut broker_requests: BTreeMap<BrokerId, BrokerRequest> = BTreeMap::new();
    let mut answers = FetchAnswers::empty(fetch);
    // The partitions of a topic usually follow each other, so its lookup and authorization are reused.
    let mut last: Option<(&NamedPartition, Result<&TopicImage, ErrorCode>)> = None;
    for (index, (wanted, reply)) in fetch.requested.iter().zip(&mut answers.replies).enumerate() {
        let key = &wanted.key;
        let topic = match last {
            _ if params.claims_replica_id => Err(ErrorCode::TopicAuthorizationFailed),
            Some((last, topic)) if last.topic_id == key.topic_id && last.topic == key.topic => topic,
            _ if call.version >= TOPIC_IDS_SINCE_VERSION => {
                call.topic_by_id(image, key.topic_id, Operation::Read)
            }
            _ => call.topic_by_name(image, &key.topic, Operation::Read),
        };
        last = Some((key, topic));
        let found = topic.and_then(|topic| replica_of(call, image, topic, wanted, params));
        match found {
            Ok((key, follower, false)) if redirects(call, image, key, follower.id) => {
                *reply = Some(redirected(key.partition, follower.id));
                answers.redirected.push(key);
            }
            Ok((key, broker, is_leader)) => {
                let broker_request = broker_requests.entry(broker.id).or_insert_with(|| BrokerRequest {
                    broker,
                    query: FetchQuery {
                        read_committed: params.read_committed,
                        ..Default::default()
                    },
                    indexes: Vec::new(),
                });
                broker_request.query.any_replica |= !is_leader;
                broker_request.query.partitions.push(query_partition(key, wanted));
                broker_request.indexes.push(index);
            }
            Err(code) => *reply = Some(failed(wanted.key.partition, code)),
        }
    }
    let count = u32::try_from(broker_requests.len()).unwrap_or(u32::MAX).max(1);
    let mut broker_requests: Vec<BrokerRequest> = broker_requests.into_values().collect();
    for broker_request in &mut broker_requests {
        broker_request.query.max_bytes = (params.max_bytes / count).max(1);
        // A broker that leads some partitions of such a query may have become their follower.
        if broker_request.query.any_replica {
            answers.from_followers.extend(&broker_request.indexes);
            let client_rack = params.client_rack.as_deref();
            if client_rack.is_none() || client_rack != broker_request.broker.rack.as_deref() {
                let partitions = broker_request.query.partitions.iter().cloned();
                let indexes = broker_request.indexes.iter().copied();
                answers.unconfirmed.extend(indexes.zip(partitions));
            }
        }
    }
    (broker_requests, answers)
}

/// Returns the broker to read from, and whether it is the leader.
fn replica_of(
    call: &Call,
    image: &Image,
    topic: &TopicImage,
    wanted: &RequestedPartition,
    params: &FetchParams,
) -> Result<(TopicIdPartition, Broker, bool), ErrorCode> {
    let state = topic
        .partitions
        .get(&wanted.key.partition)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let key = TopicIdPartition::new(topic.id, wanted.key.partition);
    let brokers = call.gateway.brokers();
    let config = call.gateway.config();
    let is_from_own_rack = || {
        image
            .is_read_from_own_rack(topic.id)
            .unwrap_or(config.reads_from_own_rack)
    };
    let own_rack = config.rack.as_deref().filter(|_| is_from_own_rack());
    let rack = own_rack
        .or(params.client_rack.as_deref())
        .filter(|_| params.may_ask_followers);
    let near = rack.and_then(|rack| follower_in_rack(image, state, rack));
    match near.and_then(|id| brokers.get(image, id)) {
        Some(follower) => Ok((key, follower, false)),
        None => Ok((key, brokers.leader(image, state)?, true)),
    }
}

/// Whether the consumer is sent to the gateway in the follower's process, which needs no copies.
fn redirects(call: &Call, image: &Image, partition: TopicIdPartition, follower: BrokerId) -> bool {
    let connection = &call.connection;
    // As in Kafka, only the leader redirects.
    let is_leader = |id| {
        image
            .partition(partition)
            .is_some_and(|state| state.leader == Some(id))
    };
    let is_elsewhere = |broker: &Arc<BrokerImage>| {
        let addresses = addresses(call, image);
        direct_address(call, &addresses, broker)
            .is_some_and(|direct| connection.listener.direct.as_ref() != Some(direct))
    };
    let software = connection.software.name().zip(connection.software.version());
    call.version >= PREFERRED_REPLICA_SINCE_VERSION
        && software.is_some_and(|(name, version)| returns_to_leader(name, version))
        && connection.broker.is_none_or(is_leader)
        && image.broker(follower).is_some_and(is_elsewhere)
        && connection
            .redirects
            .allows(call.gateway.clock().mono(), partition)
}

fn query_partition(key: TopicIdPartition, wanted: &RequestedPartition) -> FetchPartition {
    FetchPartition {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
        fetch_offset: wanted.fetch.fetch_offset,
        max_bytes: u32::try_from(wanted.fetch.partition_max_bytes).unwrap_or(0),
        current_leader_epoch: wanted.fetch.current_leader_epoch,
        last_fetched_epoch: wanted.fetch.last_fetched_epoch,
    }
}

impl FetchAnswers {
    pub(super) fn is_urgent(&self) -> bool {
        self.replies.iter().flatten().any(is_urgent)
    }

    pub(super) fn fail(&mut self, fetch: &SessionFetch, indexes: &[usize], code: ErrorCode) {
        for &index in indexes {
            if let (Some(slot), Some(wanted)) = (self.replies.get_mut(index), fetch.requested.get(index)) {
                *slot = Some(failed(wanted.key.partition, code));
            }
        }
    }

    /// Merges one broker's reply. The records are slices of its payload, not copies.
    pub(super) fn merge(
        &mut self,
        fetch: &SessionFetch,
        params: &FetchParams,
        indexes: &[usize],
        reply: SplicedMessage<FetchHead>,
        mut ranges: FileRanges,
    ) {
        let SplicedMessage { head, mut payload } = reply;
        self.bytes += payload.len();
        let left_out = indexes.get(head.partitions.len()..).unwrap_or_default();
        self.fail(fetch, left_out, ErrorCode::NotLeaderOrFollower);
        for (at, (&index, answer)) in indexes.iter().zip(head.partitions).enumerate() {
            let (Some(slot), Some(wanted)) = (self.replies.get_mut(index), fetch.requested.get(index)) else {
                continue;
            };
            let length = usize::try_from(answer.length).unwrap_or(usize::MAX);
            let range = ranges.remove(&at);
            let missing = range.as_ref().map_or(0, FileRange::remaining);
            *slot = Some(match payload.take_bytes(length.saturating_sub(missing)) {
                Ok(records) => {
                    self.bytes += missing;
                    self.ranges.extend(range.map(|range| (index, range)));
                    partition_data(wanted.key.partition, answer, records, params.read_committed)
                }
                Err(_) => failed(wanted.key.partition, ErrorCode::UnknownServerError),
            });
        }
    }
}
