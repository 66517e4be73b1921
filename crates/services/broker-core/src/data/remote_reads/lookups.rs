//! Lookups by time in the object store, for ListOffsets.

use std::ops::Range;
use std::time::Duration;

use strom_remote_log::RemoteSegment;
use strom_types::{ErrorCode, Offset};
use tokio::time::timeout;

use super::segment_reader::object_of;
use super::{RemoteReads, StreamReader, find};
use crate::partition::{OffsetLookup, Partition};

/// A timestamp, and the offset of the first record that has it.
type TimedOffset = (i64, Offset);

impl RemoteReads {
    /// Looks up an offset by time among the records that only the object store has. Pass the result to
    /// [`Partition::list_offset`]. Fails after `limit`. The default is `remote.list.offsets.request.timeout.ms`.
    pub async fn look_up(
        &self,
        partition: &Partition,
        lookup: &OffsetLookup,
        limit: Option<Duration>,
    ) -> Result<Option<TimedOffset>, ErrorCode> {
        if self.shared.is_none() || !lookup.is_by_time() {
            return Ok(None);
        }
        // Other replicas do not know what the object store has.
        partition.admit_read(lookup.leader_epoch, None)?;
        let remote = partition.unified_log().log_start_offset()?..partition.log().log_start_offset();
        let Some(reader) = self.of_stream().reader.filter(|_| !remote.is_empty()) else {
            return Ok(None);
        };
        let limit = limit.unwrap_or_else(|| reader.shared.settings().list_offsets_timeout);
        let found = timeout(limit, async {
            match lookup.timestamp >= 0 {
                true => reader.first_reaching(partition, lookup.timestamp, remote).await,
                false => reader.newest(partition, remote).await,
            }
        });
        found.await.unwrap_or(Err(ErrorCode::KafkaStorageError))
    }

    /// The time at which the record at `offset` was written, if only the object store has it. Fetches nothing. So the
    /// precision is that of the segment's index if consumers are reading there, and otherwise the segment.
    pub fn timestamp_at(&self, partition: &Partition, offset: Offset) -> Option<i64> {
        let shared = self.shared.as_ref()?;
        let segment = find(partition, offset).ok()??;
        let object = object_of(&shared.folder(partition), &segment);
        let footer = shared.footers.get(&object.name);
        let indexed = footer.map(|footer| footer.timestamp_at(offset));
        Some(indexed.filter(|at| *at >= 0).unwrap_or(segment.newest_ms))
    }
}

impl StreamReader {
    /// The first record with this timestamp or a later one.
    async fn first_reaching(
        &self,
        partition: &Partition,
        timestamp: i64,
        remote: Range<Offset>,
    ) -> Result<Option<TimedOffset>, ErrorCode> {
        let mut from = remote.start;
        loop {
            let segment = partition
                .remote()
                .query(|log| log.find_timestamp(timestamp, from))?;
            // The local log has the records of later segments.
            let Some(segment) = segment.flatten().filter(|next| next.id.base_offset < remote.end) else {
                return Ok(None);
            };
            let found = self.search(partition, segment, timestamp, remote.start).await?;
            if found.is_some() {
                return Ok(found);
            }
            from = segment.end_offset;
        }
    }

    /// The first record with the largest timestamp.
    async fn newest(
        &self,
        partition: &Partition,
        remote: Range<Offset>,
    ) -> Result<Option<TimedOffset>, ErrorCode> {
        let newest = partition.remote().query(|log| {
            let segments = log.segments().iter().rev();
            let only_remote = segments
                .filter(|segment| segment.id.base_offset < remote.end && segment.end_offset > remote.start);
            // Of equal timestamps, `max_by_key` returns the last one.
            only_remote.max_by_key(|segment| segment.newest_ms).copied()
        })?;
        match newest.flatten() {
            Some(segment) => {
                self.search(partition, segment, segment.newest_ms, remote.start)
                    .await
            }
            None => Ok(None),
        }
    }

    async fn search(
        &self,
        partition: &Partition,
        segment: RemoteSegment,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<TimedOffset>, ErrorCode> {
        let found = async {
            let segment = self.open(partition, segment).await?;
            segment.find_timestamp(timestamp, from).await
        };
        found.await.map_err(|error| self.shared.failed(partition, &error))
    }
}
