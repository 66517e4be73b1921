//! Builds one partition of a produce reply from the broker's answer or an error.

use strom_kafka_codec::messages::ProduceResponse;
use strom_kafka_codec::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, PartitionProduceResponse,
};
use strom_metadata::Image;
use strom_proto::convert::error_code;
use strom_proto::v1::ProducePartitionReply;
use strom_types::{ErrorCode, TopicId};

use crate::error_codes::{client_code, error_text, kafka};

/// The position of a partition in the reply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    pub(super) topic: usize,
    pub(super) partition: usize,
}

pub(super) fn failed(index: i32, code: ErrorCode) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: kafka(code),
        base_offset: -1,
        ..Default::default()
    }
}

pub(super) fn set_error(response: &mut ProduceResponse, slot: Slot, code: ErrorCode) {
    if let Some(reply) = slot_mut(response, slot) {
        *reply = failed(reply.index, code);
    }
}

pub(super) fn slot_mut(response: &mut ProduceResponse, slot: Slot) -> Option<&mut PartitionProduceResponse> {
    response
        .responses
        .get_mut(slot.topic)?
        .partition_responses
        .get_mut(slot.partition)
}

/// Returns `topic-partition`, unless the topic has been deleted.
pub(super) fn partition_name(image: &Image, response: &ProduceResponse, slot: Slot) -> Option<String> {
    let topic = response.responses.get(slot.topic)?;
    let index = topic.partition_responses.get(slot.partition)?.index;
    let name = match topic.name.as_str() {
        "" => &*image.topic(TopicId(topic.topic_id))?.name,
        name => name,
    };
    Some(format!("{name}-{index}"))
}

pub(super) fn partition_reply(index: i32, answer: ProducePartitionReply) -> PartitionProduceResponse {
    let code = match error_code(answer.error) {
        // The records were not written, and the client can retry. librdkafka would give up after Kafka's code for
        // quotas.
        ErrorCode::Overloaded => ErrorCode::NotEnoughReplicas,
        // Producers send no leader epoch, and librdkafka gives up after these codes.
        ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => ErrorCode::NotLeaderOrFollower,
        code => client_code(code),
    };
    let hint = answer.current_leader.unwrap_or_default();
    PartitionProduceResponse {
        index,
        error_code: kafka(code),
        base_offset: if code.is_none() { answer.base_offset } else { -1 },
        log_append_time_ms: answer.log_append_time_ms,
        log_start_offset: answer.log_start_offset,
        record_errors: answer
            .record_errors
            .into_iter()
            .map(|error| BatchIndexAndErrorMessage {
                batch_index: error.batch_index,
                batch_index_error_message: Some(error_text(error.message)),
            })
            .collect(),
        error_message: (!answer.error_message.is_empty()).then(|| error_text(answer.error_message)),
        current_leader: match code {
            ErrorCode::NotLeaderOrFollower
                if hint.leader_id >= 0 && (hint.leader_epoch > 0 || hint.leader_id > 0) =>
            {
                LeaderIdAndEpoch {
                    leader_id: hint.leader_id,
                    leader_epoch: hint.leader_epoch,
                }
            }
            _ => LeaderIdAndEpoch::default(),
        },
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::LeaderHint;

    use super::*;

    #[test]
    fn a_producer_gets_no_error_about_leader_epochs() {
        for code in [ErrorCode::FencedLeaderEpoch, ErrorCode::UnknownLeaderEpoch] {
            let answer = ProducePartitionReply {
                error: code as i32,
                ..Default::default()
            };
            assert_eq!(
                partition_reply(0, answer).error_code,
                kafka(ErrorCode::NotLeaderOrFollower)
            );
        }
    }

    #[test]
    fn only_a_hint_that_names_a_leader_is_sent() {
        let sent = |leader_id: i32| {
            let answer = ProducePartitionReply {
                error: ErrorCode::NotLeaderOrFollower as i32,
                current_leader: Some(LeaderHint {
                    leader_id,
                    leader_epoch: 7,
                }),
                ..Default::default()
            };
            let hint = partition_reply(0, answer).current_leader;
            (hint.leader_id, hint.leader_epoch)
        };
        assert_eq!([0, -1].map(sent), [(0, 7), (-1, -1)]);
    }
}
