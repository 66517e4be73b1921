//! Requests about offsets: ListOffsets and OffsetsForLeaderEpoch.

use strom_replication::EpochEnd;
use strom_types::{ErrorCode, LeaderEpoch, Offset};

use super::Partition;

/// Kafka's special timestamps (`ListOffsetsRequest`).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A request for one offset of a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OffsetLookup {
    /// In milliseconds, or one of Kafka's special timestamps.
    pub timestamp: i64,
    /// `None` = the client does not send it.
    pub leader_epoch: Option<LeaderEpoch>,
    pub read_committed: bool,
}

impl OffsetLookup {
    /// Whether the answer depends on the timestamps of records.
    pub(crate) fn is_by_time(&self) -> bool {
        self.timestamp >= 0 || self.timestamp == MAX_TIMESTAMP
    }
}

/// An offset with its timestamp and leader epoch. `-1` = none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ListedOffset {
    pub offset: Offset,
    pub timestamp: i64,
    pub leader_epoch: LeaderEpoch,
}

impl ListedOffset {
    const NONE: ListedOffset = ListedOffset {
        offset: -1,
        timestamp: -1,
        leader_epoch: LeaderEpoch::NONE,
    };
}

impl OffsetLookup {
    /// Finds the offset in the partition. May read from disk. `tiering` is the timestamp and offset that the object store has
    /// for a lookup by time.
    pub(crate) fn find(
        &self,
        partition: &Partition,
        remote: Option<(i64, Offset)>,
    ) -> Result<ListedOffset, ErrorCode> {
        let at = partition.context.now_with_lease();
        let bounds = partition
            .inner
            .lock()
            .replica
            .admit_fetch(at, self.leader_epoch)?;
        let without_timestamp = |offset| ListedOffset {
            offset,
            timestamp: -1,
            leader_epoch: partition.epoch_at(offset),
        };
        let with_timestamp = |found: Option<(i64, Offset)>| {
            found.map_or(ListedOffset::NONE, |(timestamp, offset)| ListedOffset {
                timestamp,
                ..without_timestamp(offset)
            })
        };
        match self.timestamp {
            EARLIEST => Ok(without_timestamp(partition.remote().log_start(bounds.log_start)?)),
            EARLIEST_LOCAL => Ok(without_timestamp(bounds.log_start)),
            LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
                let offset = self.upload_progress(partition, bounds.log_start)?;
                Ok(offset.map_or(ListedOffset::NONE, without_timestamp))
            }
            LATEST => Ok(ListedOffset {
                offset: self.latest(partition)?,
                timestamp: -1,
                leader_epoch: partition.log.load().latest_epoch(),
            }),
            MAX_TIMESTAMP => {
                let local = partition.log.load().max_timestamp_offset(self.latest(partition)?);
                let local = local.map_err(|e| e.code())?;
                // Of equal timestamps, the first record counts.
                let is_newer = |(timestamp, _): &(i64, Offset)| remote.is_none_or(|(at, _)| *timestamp > at);
                Ok(with_timestamp(local.filter(is_newer).or(remote)))
            }
            time if time >= 0 => {
                // `latest` fails until the start of this leadership is committed (KIP-207). After that the result is
                // final.
                let latest = self.latest(partition)?;
                if remote.is_some() {
                    return Ok(with_timestamp(remote));
                }
                let found = partition.log.load().offset_for_timestamp(time, latest);
                Ok(with_timestamp(found.map_err(|e| e.code())?))
            }
            _ => Err(ErrorCode::UnsupportedVersion),
        }
    }

    /// The last offset that is uploaded, or the first one that is not (KIP-1005, KIP-1023). `None` if nothing is
    /// uploaded or the topic is not tiered.
    fn upload_progress(
        &self,
        partition: &Partition,
        local_start: Offset,
    ) -> Result<Option<Offset>, ErrorCode> {
        let remote = partition
            .remote()
            .query(|remote| (remote.remote_end(), remote.log_start(local_start)))?;
        Ok(match (self.timestamp, remote) {
            (LATEST_TIERED, Some((Some(end), _))) => Some(end - 1),
            (EARLIEST_PENDING_UPLOAD, Some((end, log_start))) => Some(end.unwrap_or(log_start)),
            _ => None,
        })
    }

    fn latest(&self, partition: &Partition) -> Result<Offset, ErrorCode> {
        let at = partition.context.now_with_lease();
        let latest = partition
            .inner
            .lock()
            .replica
            .latest_offset(at, self.leader_epoch)?;
        match self.read_committed {
            true => partition.last_stable_offset(latest),
            false => Ok(latest),
        }
    }
}

impl Partition {
    /// Timestamp of the record that a consumer at `offset` reads next. -1 if there is none before `end`. May read
    /// from disk.
    pub(crate) fn next_timestamp(&self, offset: Offset, end: Offset) -> i64 {
        let found = self.log.load().timestamp_at(offset, end);
        found.ok().flatten().unwrap_or(-1)
    }

    /// The leader epoch of the record at `offset`.
    fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let entries = self.log.load().epoch_entries().unwrap_or_default();
        let local = entries.iter().rev().find(|(_, start)| *start <= offset);
        let remote = || {
            self.remote()
                .query(|remote| remote.epoch_at(offset))
                .ok()
                .flatten()
        };
        local
            .map(|(epoch, _)| *epoch)
            .or_else(remote)
            .unwrap_or(LeaderEpoch::NONE)
    }

    pub(crate) fn end_offset_for_epoch(
        &self,
        current: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, ErrorCode> {
        let inner = self.inner.lock();
        let log = self.log.load();
        if inner.mirror.hides_epochs() {
            let bounds = inner
                .replica
                .admit_fetch(self.context.now_with_lease(), current)?;
            let end_offset = bounds.log_end;
            return Ok(Some(EpochEnd { epoch, end_offset }));
        }
        let local = inner.replica.end_offset_for_epoch(
            self.context.now_with_lease(),
            &inner.view(&log),
            current,
            epoch,
        )?;
        drop(inner);
        Ok(self.remote_epoch_end(epoch)?.or(local))
    }

    /// The end of a leader epoch that is older than this replica's log. `None` = the local log knows it, or there is no
    /// older record.
    pub(super) fn remote_epoch_end(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, ErrorCode> {
        let oldest = self.log.load().oldest_epoch().map_err(|error| error.code())?;
        if epoch == LeaderEpoch::NONE || epoch >= oldest {
            return Ok(None);
        }
        let end = self.remote().query(|remote| remote.end_offset_for_epoch(epoch))?;
        Ok(end
            .flatten()
            .map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }))
    }

    /// The offset up to which the log may be compacted: everything before it is committed, and its transactions have
    /// ended. `None` while the log is out of service or has not been read since the start.
    pub(crate) fn compactable_end(&self) -> Option<Offset> {
        let high_watermark = self.inner.lock().replica.deletable_end();
        let is_loaded = self.log.load().is_loaded();
        let stable = is_loaded.then(|| self.last_stable_offset(high_watermark).ok())??;
        Some(stable.min(self.compaction_holds.end().unwrap_or(stable)))
    }
}
