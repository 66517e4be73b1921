//! Copies the records of a complete segment to the object store, piece by piece. Producers and replication do not wait
//! for it: few pieces are read from the disks at the same time, and no lock is held meanwhile.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::partition::Partition;
use strom_locks::Mutex;
use strom_log::RecordHold;
use strom_remote_log::{AbortedTransaction, Event, FOOTER_BYTES_MAX, SegmentIndexer, SegmentState, Upload};
use strom_settings::memory_limit;
use strom_tasks::join;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::requests::{RequestError, RequestSender};

/// Memory of one upload: the part that is being sent, and the next one.
const UPLOAD_BYTES: u64 = 64 << 20;
/// Maximum number of pieces that are read from the disks at the same time.
const READS_MAX: usize = 2;
/// An upload ends if the controllers have not confirmed the leadership for this long. The objects of removed topics are
/// deleted at last after a longer time.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(600);

/// The limits for all uploads of the broker together.
pub(super) struct UploadLimits {
    uploads: Semaphore,
    uploads_max: Mutex<usize>,
    reads: Semaphore,
}

impl Default for UploadLimits {
    fn default() -> Self {
        UploadLimits {
            uploads: Semaphore::new(0),
            uploads_max: Mutex::new(0),
            reads: Semaphore::new(READS_MAX),
        }
    }
}

impl UploadLimits {
    /// The limit is lower if the process may not use enough memory. If uploads are running, it may take effect only
    /// with later calls.
    pub(super) fn set_uploads_max(&self, configured: usize) {
        let in_memory = usize::try_from(memory_limit() / 8 / UPLOAD_BYTES).unwrap_or(usize::MAX);
        let wanted = configured.min(in_memory).max(1);
        let mut uploads_max = self.uploads_max.lock();
        if wanted > *uploads_max {
            self.uploads.add_permits(wanted - *uploads_max);
            *uploads_max = wanted;
        } else {
            *uploads_max -= self.uploads.forget_permits(*uploads_max - wanted);
        }
    }
}

impl RequestSender {
    pub(super) async fn upload(&self, upload: Upload) -> Result<Event, RequestError> {
        let _permit = self.logs.inner.uploads.uploads.acquire().await;
        self.partition
            .count(|traffic| traffic.remote_copy_requests.add(1));
        let copied = self.copy(upload).await;
        if copied.is_err() {
            self.partition.count(|traffic| traffic.remote_copy_errors.add(1));
            // The local log may have changed.
            self.logs.compare_later(self.partition.key());
        }
        copied
    }

    async fn copy(&self, upload: Upload) -> Result<Event, RequestError> {
        let store = self.logs.inner.storage.uploads();
        let held = Arc::new(RecordHold::new(self.partition.log()));
        let mut object = store.upload(&self.folder().name(upload.id.into()));
        let mut indexer = SegmentIndexer::new(upload);
        while indexer.next_offset() < upload.end_offset {
            self.check_leadership()?;
            let records;
            (indexer, records) = self.read_piece(held.clone(), indexer, upload).await?;
            if records.is_empty() {
                break;
            }
            let bytes = records.len() as u64;
            self.wait_for_rate(bytes).await;
            object.write(records).await?;
            self.partition
                .count(|traffic| traffic.remote_copy_bytes.add(bytes));
        }
        let partition = self.partition.clone();
        let state = join(spawn_blocking(move || segment_state(&partition, upload))).await?;
        let (footer, uploaded) = indexer.finish(state)?;
        object.write(footer).await?;
        object.finish().await?;
        Ok(Event::Uploaded(uploaded))
    }

    async fn read_piece(
        &self,
        held: Arc<RecordHold>,
        indexer: SegmentIndexer,
        upload: Upload,
    ) -> Result<(SegmentIndexer, Bytes), RequestError> {
        let _permit = self.logs.inner.uploads.reads.acquire().await;
        let partition = self.partition.clone();
        let read = move || partition.read_for_upload(&held, indexer, upload.end_offset);
        join(spawn_blocking(read)).await
    }

    fn check_leadership(&self) -> Result<(), RequestError> {
        let leads = self.partition.remote().leader_epoch() == Some(self.leader_epoch);
        let confirmed = self.logs.inner.metadata.lock().as_of();
        match leads && self.partition.clock().mono().since(confirmed) < UNCONFIRMED_MAX {
            true => Ok(()),
            false => Err(RequestError::UnconfirmedLeadership),
        }
    }

    /// Waits as `remote.log.manager.copy.max.bytes.per.second` demands.
    async fn wait_for_rate(&self, bytes: u64) {
        let rate = || self.logs.settings().upload_bytes_per_second as f64;
        let storage = &self.logs.inner.storage;
        storage.wait_for_rate(bytes, self.partition.clock(), rate).await;
    }
}

/// What the footer of a segment has besides its index.
fn segment_state(partition: &Partition, upload: Upload) -> Result<SegmentState, RequestError> {
    let log = partition.log();
    let aborted = log.aborted_transactions(upload.id.base_offset, upload.end_offset)?;
    let aborted = aborted.iter().map(|transaction| AbortedTransaction {
        producer_id: transaction.producer_id,
        first_offset: transaction.first_offset,
        last_offset: transaction.last_offset,
    });
    // A log that begins after this segment takes them over, so that it recognizes batches that are sent again.
    let producers = log.tiered().producer_snapshot(upload.end_offset)?;
    let producers = producers.filter(|producers| (producers.len() as u64) < FOOTER_BYTES_MAX / 2);
    Ok(SegmentState {
        aborted: aborted.collect(),
        producers: producers.map(Bytes::from),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_uploads_follows_the_setting() {
        let limits = UploadLimits::default();
        let free = |configured| {
            limits.set_uploads_max(configured);
            limits.uploads.available_permits()
        };
        let most = free(usize::MAX);
        assert!(most < 1_000_000, "the memory limits the uploads, too");
        assert_eq!(free(0), 1);
        let running = limits.uploads.try_acquire().unwrap();
        assert_eq!(free(most), most - 1);
        assert_eq!(free(1), 0);
        drop(running);
        assert_eq!(free(1), 1);
    }
}
