//! Reads each segment right before its local copies are deleted, if the store has no checksums of its own.

use std::time::Duration;

use strom_broker_core::remote_log::SegmentBatches;
use strom_broker_core::remote_log::manifests::is_unreadable;
use strom_log::{ReadError, RecordHold};
use strom_records::{Batch, BatchHeader, BatchIter};
use strom_remote_log::{ConfirmedCopies, Event, RemoteSegment};
use strom_tasks::join;
use strom_types::Offset;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::warn;

use super::remote_log_changed;
use super::requests::RequestSender;

/// After this time, the reads continue in the background, for the next retention check.
const WAIT_MAX: Duration = Duration::from_secs(3);

impl RequestSender {
    /// How far the local copies below `end` have intact segments. `None` if the leadership has ended.
    pub(super) async fn verified_end(&self, end: Offset) -> Option<Offset> {
        if self.logs.inner.storage.store.has_checksums() {
            return Some(end);
        }
        let (remote, start) = (self.partition.remote(), self.partition.log().log_start_offset());
        let segments = remote.change(self.leader_epoch, |led| {
            led.log.segments_between(start.max(led.copies.verified_end), end)
        })?;
        let this = self.clone();
        let reads = async move {
            for segment in segments {
                this.verify(segment).await?;
                this.record_verified(segment.end_offset)?;
            }
            this.record_verified(end)
        };
        self.read_in_background(|copies| &mut copies.is_verifying, reads)
            .await;
        remote.change(self.leader_epoch, |led| led.copies.verified_end.min(end))
    }

    /// Reads the segments of the copies from `start` on that only followers have, newest first.
    pub(super) async fn verify_followers_segments(&self, segments: Vec<RemoteSegment>, start: Offset) {
        let this = self.clone();
        let reads = async move {
            for segment in segments.into_iter().rev() {
                this.verify(segment).await?;
                this.record_checked(segment.id.base_offset.max(start))?;
            }
            this.record_checked(start)?;
            remote_log_changed(&this.partition);
            Some(())
        };
        self.read_in_background(|copies| &mut copies.is_verifying_unchecked, reads)
            .await;
    }

    /// Does nothing while earlier reads with the same `flag` continue.
    async fn read_in_background(
        &self,
        flag: fn(&mut ConfirmedCopies) -> &mut bool,
        reads: impl Future<Output = Option<()>> + Send + 'static,
    ) {
        let is_running = self.partition.remote().change(self.leader_epoch, |led| {
            std::mem::replace(flag(&mut led.copies), true)
        });
        if is_running != Some(false) {
            return;
        }
        let this = self.clone();
        let task = tokio::spawn(async move {
            tokio::select! {
                () = this.logs.inner.stopped.cancelled() => {}
                _ = reads => {}
            }
            this.partition
                .remote()
                .change(this.leader_epoch, |led| *flag(&mut led.copies) = false);
        });
        let _ = timeout(WAIT_MAX, task).await;
    }

    async fn verify(&self, segment: RemoteSegment) -> Option<()> {
        let storage = &self.logs.inner.storage;
        let _permit = storage.segment_reads.acquire().await;
        let batches = SegmentBatches::new(storage.requests(), &self.folder(), segment);
        let Err(error) = batches.verify(&self.local_batches(segment).await?).await else {
            return Some(());
        };
        let (topic, partition) = (self.partition.topic(), self.partition.key().partition);
        warn!(%topic, partition, %error, "cannot verify a segment in the object store, so its local copy stays");
        if is_unreadable(&error) {
            let event = Event::SegmentDamaged(segment.id);
            self.logs.step(&self.partition, self.leader_epoch, event);
        }
        None
    }

    /// The segment's first and last batch in the local log, as far as they can be compared. `None` if the log cannot be read.
    async fn local_batches(&self, segment: RemoteSegment) -> Option<Vec<BatchHeader>> {
        let remote = self.partition.remote();
        let compacted_end = remote.change(self.leader_epoch, |led| led.log.compacted_end())?;
        let held = RecordHold::new(self.partition.log());
        let read = move || {
            let mut batches = Vec::new();
            for offset in [segment.id.base_offset, segment.end_offset - 1] {
                match held.read(offset, 1, segment.end_offset) {
                    Ok(chunk) => batches.extend(BatchIter::new(chunk.records).flatten().take(1)),
                    Err(ReadError::OffsetOutOfRange { .. }) => {}
                    Err(ReadError::Log(_)) => return None,
                }
            }
            batches.retain(|batch| is_original(batch, held.start(), compacted_end));
            Some(batches.iter().map(|batch| batch.header).collect())
        };
        join(spawn_blocking(read)).await
    }

    fn record_checked(&self, start: Offset) -> Option<()> {
        let remote = self.partition.remote();
        remote.change(self.leader_epoch, |led| led.copies.unchecked_end = start)
    }

    fn record_verified(&self, end: Offset) -> Option<()> {
        self.partition.remote().change(self.leader_epoch, |led| {
            led.copies.verified_end = led.copies.verified_end.max(end);
        })
    }
}

/// Whether a local batch is as it was appended. Each replica compacts by itself, and a purge rewrites the batch at the log start.
fn is_original(batch: &Batch, log_start: Offset, compacted_end: Offset) -> bool {
    let base = batch.header.base_offset;
    (log_start == 0 || base > log_start) && base >= compacted_end && batch.verify_crc().is_ok()
}

#[cfg(test)]
mod tests {
    use strom_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn a_damaged_or_rewritten_local_batch_is_no_witness() {
        let mut builder = BatchBuilder::new().base_offset(10);
        builder.push(&NewRecord::default()).unwrap();
        let mut batch = Batch::whole(builder.build().unwrap()).unwrap();
        assert!(is_original(&batch, 9, 10));
        assert!(!is_original(&batch, 10, 0) && !is_original(&batch, 0, 11));
        let mut damaged = batch.bytes.to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        batch.bytes = damaged.into();
        assert!(!is_original(&batch, 9, 10));
    }
}
