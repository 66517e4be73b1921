//! Both sides of `ReadRange`, with which a broker gets the intact batches at some offsets from another replica.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_log::{DamagedRange, LogDir};
use strom_metadata::{BrokerImage, SAFE_MODE_LEVEL};
use strom_proto::convert::topic_id_bytes;
use strom_proto::splice::{self, Payload, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{ReadRangeHead, ReadRangeReplyHead};
use strom_records::BatchIter;
use strom_tasks::join;
use strom_types::{Offset, TopicIdPartition};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::{FOLLOWER_QUEUE_BYTES, LEADER_MESSAGE_BYTES_MAX, MESSAGE_BYTES, ReplicationParts, wire};
use crate::partition::check_records;
use crate::partitions::Partitions;

pub(super) const METHOD: &str = "ReadRange";
const PATH: &str = "/strom.v1.Replication/ReadRange";
/// A range is held in memory until all of it is checked.
const RANGE_BYTES_MAX: u64 = 64 << 20;
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// All batches that a replica has at the offsets of a damaged range. They are empty if compaction has removed them. `None` if
/// it has more bytes than can be written there, or if it runs a release before 0.5, which serves only whole logs.
type RangeCopy = Option<Bytes>;

/// The error says why the source has no intact copy, or has not answered.
pub(super) async fn fetch(
    parts: &ReplicationParts,
    source: &BrokerImage,
    key: TopicIdPartition,
    range: &DamagedRange,
) -> Result<RangeCopy, String> {
    let request = ReadRangeHead {
        cluster_id: (parts.images)().cluster_id().to_owned(),
        broker_id: source.id.get(),
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
        start_offset: range.offsets.start,
        end_offset: range.offsets.end,
    };
    let bytes_max = RANGE_BYTES_MAX.min(range.bytes.end - range.bytes.start);
    let call = async {
        let transport = parts
            .peers
            .data(source.id, &source.endpoint)
            .map_err(|error| error.to_string())?;
        let (sender, body) = splice::channel(FOLLOWER_QUEUE_BYTES);
        let sent = sender.send(SplicedMessage::new(request, Payload::new())).await;
        sent.map_err(|error| error.to_string())?;
        match splice::open(
            transport,
            PATH,
            MetadataMap::new(),
            body,
            LEADER_MESSAGE_BYTES_MAX,
        )
        .await
        {
            Ok(replies) => collect(replies, bytes_max).await,
            Err(status) => refused(&status, source.features.max),
        }
    };
    timeout(CALL_TIMEOUT, call)
        .await
        .map_err(|_| "timed out".to_owned())?
}

/// A broker that is starting returns UNIMPLEMENTED, too. So only the levels that it has registered show an old release.
fn refused(status: &Status, level_max: i32) -> Result<RangeCopy, String> {
    match status.code() {
        Code::Unimplemented if level_max < SAFE_MODE_LEVEL => Ok(None),
        _ => Err(status.to_string()),
    }
}

async fn collect(
    mut replies: SplicedStream<ReadRangeReplyHead>,
    bytes_max: u64,
) -> Result<RangeCopy, String> {
    let mut records = Vec::new();
    while let Some(reply) = replies.next().await {
        let SplicedMessage { head, mut payload } = reply.map_err(|error| error.to_string())?;
        let len = payload.len();
        if !head.error.is_empty() {
            return Err(head.error);
        } else if len == 0 {
            return Ok(Some(records.into()));
        } else if (records.len() + len) as u64 > bytes_max {
            return Ok(None);
        }
        records.extend_from_slice(&payload.take_bytes(len).map_err(|error| error.to_string())?);
    }
    Err("the reply is incomplete".to_owned())
}

pub(super) async fn serve(
    parts: Arc<ReplicationParts>,
    mut requests: SplicedStream<ReadRangeHead>,
    replies: SplicedSender<ReadRangeReplyHead>,
) {
    let served = async {
        let Some(Ok(request)) = requests.next().await else {
            return;
        };
        let error = send_records(&parts, &request.head, &replies).await.err();
        let head = ReadRangeReplyHead {
            error: error.unwrap_or_default(),
        };
        // The caller may be gone.
        let _ = replies.send(SplicedMessage::new(head, Payload::new())).await;
    };
    let _ = timeout(CALL_TIMEOUT, served).await;
}

async fn send_records(
    parts: &ReplicationParts,
    request: &ReadRangeHead,
    replies: &SplicedSender<ReadRangeReplyHead>,
) -> Result<(), String> {
    if request.broker_id != parts.id.get() || request.cluster_id != (parts.images)().cluster_id() {
        return Err("this is another broker".to_owned());
    }
    let key = wire::key(&request.topic_id, request.partition).map_err(|error| error.to_string())?;
    let mut offsets = request.start_offset..request.end_offset;
    while !offsets.is_empty() {
        let (partitions, rest) = (parts.partitions.clone(), offsets.clone());
        let records = join(
            parts
                .threads
                .spawn_blocking(move || read(&partitions, key, &rest)),
        )
        .await?;
        let Some(Ok(last)) = BatchIter::new(records.clone()).last() else {
            break;
        };
        offsets.start = last.header.next_offset();
        let sent = replies.send(SplicedMessage::new(ReadRangeReplyHead::default(), records));
        sent.await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Reads the next batches from the replica's log, or else from a log that it replaces.
fn read(partitions: &Partitions, key: TopicIdPartition, offsets: &Range<Offset>) -> Result<Bytes, String> {
    read_replica(partitions, key, offsets).or_else(|reason| {
        let from_dir = |dir: &Arc<LogDir>| {
            let mut logs = dir
                .damaged()
                .set_aside_logs()
                .into_iter()
                .filter(|log| log.id == key);
            logs.find_map(|log| dir.damaged().read(&log, offsets.clone()).ok())
        };
        partitions.dirs().online().find_map(from_dir).ok_or(reason)
    })
}

fn read_replica(
    partitions: &Partitions,
    key: TopicIdPartition,
    offsets: &Range<Offset>,
) -> Result<Bytes, String> {
    let log = partitions.get(key).ok_or("it has no such replica")?.log();
    if let Some(dir) = partitions
        .dirs()
        .by_path(log.data_dir())
        .filter(|_| log.quarantined().is_some())
    {
        let records = dir.damaged().read_quarantined(key, offsets.clone());
        return records.map_err(|error| error.to_string());
    }
    if log.log_end_offset() < offsets.end {
        return Err("its log ends earlier".to_owned());
    }
    match log.read(offsets.start, MESSAGE_BYTES, offsets.end, true) {
        Ok(chunk) if chunk.records.is_empty() || check_records(&chunk.records).is_some() => Ok(chunk.records),
        Ok(_) => {
            partitions.suspect_damage(key, offsets.start);
            Err("its copy is damaged, too".to_owned())
        }
        // A log that begins later is no copy: the caller may have the only one of the records before it.
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_does_not_serve_yet_is_no_copy() {
        let status = Status::unimplemented("");
        assert!(refused(&status, SAFE_MODE_LEVEL).is_err());
        assert_eq!(refused(&status, SAFE_MODE_LEVEL - 1), Ok(None));
    }
}
