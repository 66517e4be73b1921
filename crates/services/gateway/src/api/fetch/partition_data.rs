//! Builds one partition of a fetch reply from the broker's answer or an error.

use bytes::Bytes;
use strom_kafka_codec::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, PartitionData,
};
use strom_proto::convert::error_code;
use strom_proto::v1::FetchPartitionReply;
use strom_types::ErrorCode;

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
    let hint = answer.current_leader.unwrap_or_default();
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
        current_leader: match code {
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch => LeaderIdAndEpoch {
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
