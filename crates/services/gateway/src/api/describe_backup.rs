//! DescribeBackup (key 20002, only in Strom): the times and the deleted topics that the cluster's backup can restore.

use strom_kafka_codec::messages::describe_backup_response::{BackupGap, DeletedTopic, IncompleteSpan};
use strom_kafka_codec::messages::{DescribeBackupRequest, DescribeBackupResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_types::ErrorCode;

use super::admin::ApiError;
use super::call::unary;
use super::{Call, Start};
use crate::backup_report::describe_backup;

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeBackupRequest) -> DescribeBackupResponse {
    let error = match describe_backup(&call.gateway).await {
        Some(Ok(backup)) => return response(&call, &request, backup),
        Some(Err(error)) => ApiError::of_call(&error),
        None => ApiError::refused(ErrorCode::RequestTimedOut, "No broker is available."),
    };
    DescribeBackupResponse {
        error_code: error.code(),
        error_message: error.message,
        ..Default::default()
    }
}

/// The request may restrict the deleted topics to some names.
fn response(
    call: &Call,
    request: &DescribeBackupRequest,
    backup: v1::DescribeBackupReply,
) -> DescribeBackupResponse {
    let gaps = backup.gaps.iter().map(|gap| BackupGap {
        from_ms: gap.from_ms,
        until_ms: gap.until_ms,
    });
    let incomplete = backup.incomplete_times.iter().map(|span| IncompleteSpan {
        from_ms: span.from_ms,
        until_ms: span.until_ms.unwrap_or(-1),
    });
    let is_wanted = |topic: &v1::RemovedTopicRecord| {
        let names = request.topics.as_ref();
        names.is_none_or(|names| names.iter().any(|name| name.as_str() == topic.name))
    };
    let deleted = backup.deleted_topics.into_iter().filter(is_wanted);
    let deleted = deleted.map(|topic| DeletedTopic {
        name: ByteStr::from(topic.name),
        partitions: topic.partitions,
        deleted_ms: topic.removed_ms,
    });
    DescribeBackupResponse {
        cluster_id: ByteStr::from(call.gateway.metadata().image().cluster_id().to_owned()),
        is_enabled: backup.enabled,
        restore_points: backup.restore_points,
        first_ms: backup.first_ms,
        last_ms: backup.last_ms,
        interval_ms: backup.interval_ms,
        gaps: gaps.collect(),
        incomplete_times: incomplete.collect(),
        deleted_topics: deleted.collect(),
        ..Default::default()
    }
}
