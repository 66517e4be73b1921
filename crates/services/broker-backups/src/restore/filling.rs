//! Fills the log of one partition with the records of a backup, and appends those of the trash.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use strom_backup::PartitionEnd;
use strom_backup_reader::{PartitionLog, PartitionLogs, StoredRecords};
use strom_broker_core::append_backpressure::AppendBackpressure;
use strom_broker_core::broker::Broker;
use strom_log::{AppendError, FollowerAppend, Log, LogError, Mutation, ProducerState};
use strom_records::{ControlMarker, MarkerKind, empty_batch, patch_in_place, with_copied_producers};
use strom_tasks::join;
use strom_types::{LeaderEpoch, Offset, WallMs};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use super::first_batch::starting_at;
use super::gaps::{Gaps, batches_from};
use super::losses::LossReporter;
use super::open_transactions::open_transactions;
use super::remote_segments::{RemoteEnd, remote_epoch_before};
use super::sources::{RestoreError, ranges};

/// Pause before an append is repeated that the disk has refused.
const APPEND_PAUSE: Duration = Duration::from_millis(20);
/// Smaller parts of the log are appended together.
const APPEND_BYTES_MIN: usize = 256 << 10;
const SYNC_POLL: Duration = Duration::from_millis(20);
/// More records than a partition gets between two restore points, and few enough for one batch.
pub(super) const OFFSETS_SKIPPED: Offset = 1 << 30;

pub(super) struct LogFilling {
    pub(super) log: Arc<Log>,
    /// No record may have a newer leader epoch.
    pub(super) epoch: LeaderEpoch,
    pub(super) broker: Broker,
    pub(super) backpressure: AppendBackpressure,
    pub(super) losses: LossReporter,
    /// Leaves out damaged records.
    pub(super) skips_damage: bool,
    /// The original topic may still exist, with the same producers.
    pub(super) is_other_topic: bool,
    /// The log start in the backup.
    pub(super) log_start: Offset,
    /// The time of the restore point. Markers get it, because two brokers that fill the log must write the same bytes.
    pub(super) time: WallMs,
}

/// If a partition had no leader at the restore point, its last records are missing, and consumers may have committed
/// offsets after its end. They must not skip the records that are written next. So the log continues far behind them.
fn continues_at(end: &PartitionEnd) -> Offset {
    match end.is_outdated {
        true => end.end.saturating_add(OFFSETS_SKIPPED),
        false => end.end,
    }
}

/// Consecutive parts of a log as one. `None` if there are none.
fn joined(parts: &[StoredRecords]) -> Option<StoredRecords> {
    if let [only] = parts {
        return Some(only.clone());
    }
    let slices: Vec<&[u8]> = parts.iter().map(|part| &part.records[..]).collect();
    Some(StoredRecords {
        records: slices.concat().into(),
        base_offset: parts.first()?.base_offset,
        next_offset: parts.last()?.next_offset,
    })
}

impl LogFilling {
    /// Continues where an earlier attempt has stopped. With `begin`, an empty log begins there. Returns the offset from
    /// which on no records were left out.
    pub(super) async fn append_records(
        &self,
        source: &PartitionLog,
        logs: &PartitionLogs,
        begin: Option<RemoteEnd>,
        on_bytes: impl Fn(u64),
    ) -> Result<Offset, RestoreError> {
        self.report_absent(source).await?;
        let extent = self.log.extent();
        let from = match begin {
            _ if extent.end > extent.start => self.resume_at(extent.end).await?,
            Some(begin) => self.begin_at(begin).await?,
            None => 0,
        };
        let mut records = source.records(logs, from);
        let mut complete_from = source.missing.last().map_or(0, |offsets| offsets.end);
        let mut gaps = Gaps::new(&source.missing);
        let (mut parts, mut bytes) = (Vec::new(), 0_usize);
        let mut next_offset = from.max(self.log_start);
        loop {
            let read = match records.next_records().await {
                Ok(Some(read)) => read,
                Ok(None) => break,
                Err(error) if error.is_unreadable() && self.skips_damage => {
                    warn!(partition = %self.log.id(), %error, "damaged records of the backup are left out");
                    let end = records.skip_piece();
                    let detail = format!(
                        "the offsets {next_offset} to {} are missing, because they are damaged",
                        end - 1
                    );
                    self.losses.report(detail).await?;
                    next_offset = end;
                    gaps.skipped(end);
                    complete_from = complete_from.max(end);
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            if let Some(gap) = gaps.take_before(read.base_offset) {
                self.append_parts(&mut parts).await?;
                self.abort_transactions_before(gap, read.base_offset).await?;
            }
            next_offset = read.next_offset;
            bytes += read.records.len();
            parts.push(read);
            if bytes >= APPEND_BYTES_MIN {
                self.append_parts(&mut parts).await?;
                on_bytes(std::mem::take(&mut bytes) as u64);
            }
        }
        self.append_parts(&mut parts).await?;
        on_bytes(bytes as u64);
        self.extend_to(continues_at(&source.end)).await?;
        Ok(complete_from)
    }

    /// Reports the records that the backup does not have.
    async fn report_absent(&self, source: &PartitionLog) -> Result<(), RestoreError> {
        if !source.missing.is_empty() {
            let detail = format!("the offsets {} are missing", ranges(&source.missing));
            self.losses.report(detail).await?;
        }
        if source.end.is_outdated {
            let detail = format!(
                "records from offset {} on may be missing, because it had no leader or was not backed up yet",
                source.end.end
            );
            self.losses.report(detail).await?;
        }
        Ok(())
    }

    /// Where to read on. The earlier attempt may have stopped between the markers for a gap. To find that gap again,
    /// the records since the oldest open transaction are read again.
    async fn resume_at(&self, log_end: Offset) -> Result<Offset, LogError> {
        if !self.skips_damage {
            return Ok(log_end);
        }
        let open = open_transactions(self.log.clone()).await?;
        Ok(open
            .iter()
            .map(|producer| producer.txn_start_offset)
            .fold(log_end, Offset::min))
    }

    /// Appends and removes the parts. With gaps, the log may have their first offsets already.
    pub(super) async fn append_parts(&self, parts: &mut Vec<StoredRecords>) -> Result<(), RestoreError> {
        let mut new = joined(parts).map(|read| starting_at(read, self.log_start));
        parts.clear();
        if self.skips_damage {
            new = new.and_then(|read| batches_from(&read, self.log.log_end_offset()));
        }
        let Some(read) = new else { return Ok(()) };
        self.backpressure.wait(|dir| dir == self.log.data_dir()).await;
        self.append(read).await
    }

    /// The records after the gap begin at `next_offset`.
    pub(super) async fn abort_transactions_before(
        &self,
        gap: Offset,
        next_offset: Offset,
    ) -> Result<(), RestoreError> {
        let mut open = open_transactions(self.log.clone()).await?;
        open.retain(|producer| producer.txn_start_offset < gap);
        for producer in open {
            let marker = ControlMarker {
                kind: MarkerKind::Abort,
                coordinator_epoch: producer.coordinator_epoch.max(0),
            };
            self.losses.report_aborted(&producer).await?;
            let offset = self.log.log_end_offset();
            if offset >= next_offset {
                let detail =
                    format!("the batch with offset {offset} is missing, because an abort marker replaces it");
                self.losses.report(detail).await?;
            }
            self.append_marker(&producer, marker).await?;
        }
        Ok(())
    }

    /// Ends a producer's transaction.
    pub(super) async fn append_marker(
        &self,
        producer: &ProducerState,
        marker: ControlMarker,
    ) -> Result<(), RestoreError> {
        let batch = marker.build(producer.producer_id, producer.producer_epoch, self.time.0);
        let batch = batch.map_err(|error| AppendError::Invalid(error.to_string()))?;
        let base_offset = self.log.log_end_offset();
        let records = patch_in_place(BytesMut::from(&batch[..]), base_offset, self.last_epoch().await?);
        self.append(StoredRecords {
            records: records.map_err(|error| AppendError::Invalid(error.to_string()))?,
            base_offset,
            next_offset: base_offset + 1,
        })
        .await
    }

    /// The leader epoch for a batch that the restore creates. If it were older than the records in the object store, the
    /// leader would remove those as diverged.
    async fn last_epoch(&self) -> Result<LeaderEpoch, RestoreError> {
        let (extent, mut epoch) = (self.log.extent(), self.log.latest_epoch());
        if extent.start == extent.end && extent.start > self.log_start {
            epoch = remote_epoch_before(&self.broker, self.log.id(), extent.start).await?;
        }
        Ok(epoch.max(LeaderEpoch(0)))
    }

    pub(super) async fn begin_at(&self, remote: RemoteEnd) -> Result<Offset, RestoreError> {
        self.mutate(Mutation::RestartAt(remote.offset)).await?;
        let log = self.log.clone();
        let adopt = move || log.tiered().adopt_producers(&remote.producers);
        // Without them, a retried batch could be appended twice.
        match join(spawn_blocking(adopt)).await? {
            true => Ok(remote.offset),
            false => Err(RestoreError::Waiting(
                "the producers in the backup cannot be read".to_owned(),
            )),
        }
    }

    pub(super) async fn append(&self, read: StoredRecords) -> Result<(), RestoreError> {
        // A first batch that cannot be decoded may begin before the log start. It begins later if records are missing.
        self.begin_after(read.base_offset.min(self.log_start)).await?;
        let all = match self.is_other_topic {
            true => with_copied_producers(&read.records),
            false => read.records,
        };
        loop {
            let (log, records) = (self.log.clone(), all.clone());
            let by = FollowerAppend {
                leader_epoch: self.epoch,
                now: self.broker.clock().wall(),
            };
            let append = move || log.append_as_follower(&records, by).map(drop);
            match join(spawn_blocking(append)).await {
                Err(error) if error.is_temporary() => sleep(APPEND_PAUSE).await,
                appended => return Ok(appended?),
            }
        }
    }

    /// Lets an empty log begin at this offset or later.
    pub(super) async fn begin_after(&self, offset: Offset) -> Result<(), LogError> {
        let extent = self.log.extent();
        match extent.start == extent.end && extent.end < offset {
            true => self.mutate(Mutation::RestartAt(offset)).await,
            false => Ok(()),
        }
    }

    /// Offsets never move back, so the log must not end earlier than it did, also if its last records are missing or
    /// were removed by compaction.
    pub(super) async fn extend_to(&self, log_end: Offset) -> Result<(), RestoreError> {
        self.begin_after(self.log_start).await?;
        while let length @ 1.. = log_end - self.log.log_end_offset() {
            let last_offset_delta = i32::try_from(length - 1).unwrap_or(i32::MAX);
            let base_offset = self.log.log_end_offset();
            let gap = empty_batch(base_offset, last_offset_delta, self.last_epoch().await?);
            let gap = StoredRecords {
                records: Bytes::copy_from_slice(&gap.encode()),
                base_offset,
                next_offset: gap.next_offset(),
            };
            self.append(gap).await?;
        }
        Ok(())
    }

    /// Sets the log start, and waits until all records are on the disk.
    pub(super) async fn finish(&self) -> Result<(), RestoreError> {
        if self.log.log_start_offset() < self.log_start {
            self.mutate(Mutation::AdvanceStart(self.log_start)).await?;
        }
        while self.log.durable_offset() < self.log.log_end_offset() {
            if !self.log.is_in_service() {
                return Err(AppendError::Log(LogError::Deleted(self.log.id())).into());
            }
            self.log.flush_soon();
            sleep(SYNC_POLL).await;
        }
        Ok(())
    }

    pub(super) async fn mutate(&self, mutation: Mutation) -> Result<(), LogError> {
        let log = self.log.clone();
        join(spawn_blocking(move || log.mutate(mutation))).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_records_follow_all_committed_offsets() {
        let mut end = PartitionEnd {
            log_start: 5,
            end: 900,
            last_epoch: LeaderEpoch(3),
            first_increment: None,
            ..PartitionEnd::empty(0)
        };
        assert_eq!(continues_at(&end), 900);
        end.is_outdated = true;
        assert!(continues_at(&end) > 100_000_000);
        let gap = empty_batch(
            end.end,
            i32::try_from(OFFSETS_SKIPPED - 1).unwrap(),
            end.last_epoch,
        );
        assert_eq!(gap.next_offset(), continues_at(&end), "one batch is enough");
    }
}
