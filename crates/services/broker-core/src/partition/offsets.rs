//! Requests about offsets: ListOffsets and OffsetsForLeaderEpoch.

use strom_mirror::MirrorRole;
use strom_replication::EpochEnd;
use strom_types::{ErrorCode, LeaderEpoch, Offset};

use super::{Partition, UnifiedLog};

/// Kafka's special timestamps (`ListOffsetsRequest`).
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// Only gateways send this one.
const LOG_END: i64 = -100;

/// A request for one offset of a partition.
#[derive(Clone, Copy, Debug)]
pub struct OffsetLookup {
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
pub struct ListedOffset {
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
    /// `high_watermark` is an error while the leader may not reveal it.
    fn find(
        &self,
        log: &UnifiedLog,
        local_start: Offset,
        high_watermark: Result<Offset, ErrorCode>,
        remote: Option<(i64, Offset)>,
    ) -> Result<ListedOffset, ErrorCode> {
        let latest = || match self.read_committed {
            true => log.last_stable_offset(high_watermark?),
            false => high_watermark,
        };
        let without_timestamp = |offset| ListedOffset {
            offset,
            timestamp: -1,
            leader_epoch: log.epoch_at(offset),
        };
        let with_timestamp = |found: Option<(i64, Offset)>| {
            found.map_or(ListedOffset::NONE, |(timestamp, offset)| ListedOffset {
                timestamp,
                ..without_timestamp(offset)
            })
        };
        match self.timestamp {
            EARLIEST => Ok(without_timestamp(log.remote().log_start(local_start)?)),
            EARLIEST_LOCAL => Ok(without_timestamp(local_start)),
            LOG_END => Ok(without_timestamp(log.local().log_end_offset())),
            LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
                let offset = self.upload_progress(log, local_start)?;
                Ok(offset.map_or(ListedOffset::NONE, without_timestamp))
            }
            LATEST => Ok(ListedOffset {
                offset: latest()?,
                timestamp: -1,
                leader_epoch: log.local().latest_epoch(),
            }),
            MAX_TIMESTAMP => {
                let local = log.local().max_timestamp_offset(latest()?);
                let local = local.map_err(|e| e.code())?;
                // Of equal timestamps, the first record counts.
                let is_newer = |(timestamp, _): &(i64, Offset)| remote.is_none_or(|(at, _)| *timestamp > at);
                Ok(with_timestamp(local.filter(is_newer).or(remote)))
            }
            time if time >= 0 => {
                // `latest` fails until the start of this leadership is committed (KIP-207). After that the result is
                // final.
                let latest = latest()?;
                if remote.is_some() {
                    return Ok(with_timestamp(remote));
                }
                let found = log.local().offset_for_timestamp(time, latest);
                Ok(with_timestamp(found.map_err(|e| e.code())?))
            }
            _ => Err(ErrorCode::UnsupportedVersion),
        }
    }

    /// The last offset that is uploaded, or the first one that is not (KIP-1005, KIP-1023). `None` if nothing is
    /// uploaded or the topic is not tiered.
    fn upload_progress(&self, log: &UnifiedLog, local_start: Offset) -> Result<Option<Offset>, ErrorCode> {
        let remote = log
            .remote()
            .query(|remote| (remote.remote_end(), remote.log_start(local_start)))?;
        Ok(match (self.timestamp, remote) {
            (LATEST_TIERED, Some((Some(end), _))) => Some(end - 1),
            (EARLIEST_PENDING_UPLOAD, Some((end, log_start))) => Some(end.unwrap_or(log_start)),
            _ => None,
        })
    }
}

impl Partition {
    /// May read from disk. `remote` is the timestamp and offset that the object store has for a lookup by time.
    pub fn list_offset(
        &self,
        lookup: OffsetLookup,
        remote: Option<(i64, Offset)>,
    ) -> Result<ListedOffset, ErrorCode> {
        let inner = self.inner.lock();
        let at = &self.now_with_lease();
        let bounds = inner.replica.admit_fetch(at, lookup.leader_epoch)?;
        let high_watermark = inner.replica.latest_offset(at, lookup.leader_epoch);
        drop(inner);
        lookup.find(&self.log, bounds.log_start, high_watermark, remote)
    }

    pub fn end_offset_for_epoch(
        &self,
        current: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, ErrorCode> {
        let inner = self.inner.lock();
        let log = self.log.local();
        // Consumers may still know leader epochs of the source cluster. They would reset their position if they learned
        // that this log does not have them.
        if inner.mirror.role() != MirrorRole::None {
            let bounds = inner
                .replica
                .admit_fetch(&self.context.now_with_lease(), current)?;
            let end_offset = bounds.log_end;
            return Ok(Some(EpochEnd { epoch, end_offset }));
        }
        let local = inner.replica.end_offset_for_epoch(
            &self.context.now_with_lease(),
            &inner.view(&log),
            current,
            epoch,
        )?;
        let may_diverge = inner.replica.has_unclean_election_after(epoch);
        drop(inner);
        let is_store_away = || {
            self.context
                .remote_storage()
                .is_some_and(|storage| !storage.works())
        };
        match self.log.remote_epoch_end(epoch) {
            // The epoch ends at the local log start or earlier. So a consumer can continue with the local records.
            Err(_) if !may_diverge && is_store_away() => Ok(local),
            remote => Ok(remote?.or(local)),
        }
    }

    /// The offset up to which the log may be compacted: everything before it is committed, and its transactions have
    /// ended. `None` while the log is out of service or has not been read since the start.
    pub fn compactable_end(&self) -> Option<Offset> {
        let end = self.inner.lock().released_end(&self.log.local());
        let is_loaded = self.log.local().is_loaded();
        let stable = is_loaded.then(|| self.log.last_stable_offset(end).ok())??;
        Some(stable.min(self.compaction_holds.end().unwrap_or(stable)))
    }
}
