//! ListPartitionReassignments (key 46): lists partitions whose replicas are being moved.

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use strom_kafka_codec::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use strom_metadata::{PartitionState, TopicImage};

use super::call::unary;
use super::nodes::{ids, text};
use super::{Call, Start};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(
    call: Call,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let image = call.gateway.metadata().image();
    let mut topics: Vec<OngoingTopicReassignment> = match request.topics {
        None => image.topics().map(|topic| ongoing(topic, |_| true)).collect(),
        Some(named) => {
            let known = named
                .iter()
                .filter_map(|named| Some((named, image.topic_by_name(&named.name)?)));
            known
                .map(|(named, topic)| ongoing(topic, |index| named.partition_indexes.contains(&index)))
                .collect()
        }
    };
    topics.retain(|topic| !topic.partitions.is_empty());
    ListPartitionReassignmentsResponse {
        topics,
        ..Default::default()
    }
}

fn ongoing(topic: &TopicImage, is_requested: impl Fn(i32) -> bool) -> OngoingTopicReassignment {
    let partitions = topic.partitions.iter();
    let moving = partitions.filter(|(index, state)| state.is_reassigning() && is_requested(**index));
    OngoingTopicReassignment {
        name: text(&topic.name),
        partitions: moving.map(|(index, state)| partition(*index, state)).collect(),
    }
}

fn partition(partition_index: i32, state: &PartitionState) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment {
        partition_index,
        replicas: ids(&state.replicas),
        adding_replicas: ids(&state.adding),
        removing_replicas: ids(&state.removing),
    }
}
