//! Reads each segment once before its local copies are deleted, if the store has no checksums of its own.

use std::time::Duration;

use strom_broker_core::remote_log::SegmentBatches;
use strom_broker_core::remote_log::manifests::is_unreadable;
use strom_remote_log::{Event, RemoteSegment};
use strom_types::Offset;
use tokio::time::timeout;
use tracing::warn;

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
        let unverified = remote.change(self.leader_epoch, |led| {
            let is_running = std::mem::replace(&mut led.copies.is_verifying, true);
            (!is_running).then(|| led.log.segments_between(start.max(led.copies.verified_end), end))
        })?;
        if let Some(segments) = unverified {
            let this = self.clone();
            let task = tokio::spawn(async move {
                tokio::select! {
                    () = this.logs.inner.stopped.cancelled() => {}
                    _ = this.verify(segments, end) => {}
                }
                this.partition
                    .remote()
                    .change(this.leader_epoch, |led| led.copies.is_verifying = false);
            });
            let _ = timeout(WAIT_MAX, task).await;
        }
        remote.change(self.leader_epoch, |led| led.copies.verified_end.min(end))
    }

    async fn verify(&self, segments: Vec<RemoteSegment>, end: Offset) -> Option<()> {
        let storage = &self.logs.inner.storage;
        for segment in segments {
            let _permit = storage.segment_reads.acquire().await;
            let batches = SegmentBatches::new(storage.requests(), &self.folder(), segment);
            if let Err(error) = batches.verify().await {
                let (topic, partition) = (self.partition.topic(), self.partition.key().partition);
                warn!(%topic, partition, %error, "cannot verify a segment in the object store, so its local copy stays");
                if is_unreadable(&error) {
                    self.logs.step(
                        &self.partition,
                        self.leader_epoch,
                        Event::SegmentDamaged(segment.id),
                    );
                }
                return None;
            }
            self.record_verified(segment.end_offset)?;
        }
        self.record_verified(end)
    }

    fn record_verified(&self, end: Offset) -> Option<()> {
        self.partition.remote().change(self.leader_epoch, |led| {
            led.copies.verified_end = led.copies.verified_end.max(end);
        })
    }
}
