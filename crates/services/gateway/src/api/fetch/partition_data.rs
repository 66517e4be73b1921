//! Builds one partition of a fetch reply from the broker's answer or an error.

use bytes::Bytes;
use strom_kafka_codec::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, PartitionData,
};
use strom_proto::convert::error_code;
use strom_proto::v1::FetchPartitionReply;
use strom_types::{BrokerId, ErrorCode};

use crate::error_codes::{client_code, kafka};

pub(super) fn partition_data(
    partition_index: i32,
    answer: FetchPartitionReply,
    records: Bytes,
    read_committed: bool,
) -> PartitionData {
    let aborted = answer.aborted.into_iter().map(|aborted| AbortedTransaction {
        producer_id: aborted.producer_id,
        first_offset: aborted.first_offset,
    });
    // librdkafka reads uninitialized memory if one hint names no leader and another in the same reply does.
    let hint = answer.current_leader.filter(|hint| hint.leader_id >= 0);
    let code = client_code(error_code(answer.error));
    PartitionData {
        partition_index,
        error_code: kafka(code),
        high_watermark: answer.high_watermark,
        last_stable_offset: answer.last_stable_offset,
        log_start_offset: answer.log_start_offset,
        diverging_epoch: answer
            .diverging_epoch
            .map_or_else(EpochEndOffset::default, |end| EpochEndOffset {
                epoch: end.epoch,
                end_offset: end.end_offset,
            }),
        current_leader: match (code, hint) {
            (ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch, Some(hint)) => LeaderIdAndEpoch {
                leader_id: hint.leader_id,
                leader_epoch: hint.leader_epoch,
            },
            _ => LeaderIdAndEpoch::default(),
        },
        aborted_transactions: read_committed.then(|| aborted.collect()),
        preferred_read_replica: answer.preferred_read_replica,
        records: Some(records),
        ..Default::default()
    }
}

pub(super) fn failed(partition_index: i32, code: ErrorCode) -> PartitionData {
    PartitionData {
        partition_index,
        error_code: kafka(code),
        high_watermark: -1,
        records: Some(Bytes::new()),
        ..Default::default()
    }
}

/// No records and no changes: the client fetches again.
pub(super) fn unchanged(partition_index: i32) -> PartitionData {
    failed(partition_index, ErrorCode::None)
}

/// No records: the client fetches from another replica (KIP-392).
pub(super) fn redirected(partition_index: i32, replica: BrokerId) -> PartitionData {
    PartitionData {
        preferred_read_replica: replica.get(),
        ..unchanged(partition_index)
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::LeaderHint;

    use super::*;

    #[test]
    fn only_a_hint_that_names_a_leader_is_sent() {
        let sent = |leader: Option<i32>| {
            let answer = FetchPartitionReply {
                error: ErrorCode::NotLeaderOrFollower as i32,
                current_leader: leader.map(|leader_id| LeaderHint {
                    leader_id,
                    leader_epoch: 7,
                }),
                ..Default::default()
            };
            let hint = partition_data(0, answer, Bytes::new(), false).current_leader;
            (hint.leader_id, hint.leader_epoch)
        };
        assert_eq!([Some(0), Some(-1), None].map(sent), [(0, 7), (-1, -1), (-1, -1)]);
    }
}
