//! Checks that each segment's object is the one that was uploaded, right before its local copies are deleted.

use std::time::Duration;

use strom_broker_core::remote_log::SegmentBatches;
use strom_broker_core::remote_log::manifests::is_unreadable;
use strom_remote_log::{ConfirmedCopies, Event, RemoteSegment};
use strom_types::Offset;
use tokio::time::timeout;
use tracing::warn;

use super::remote_log_changed;
use super::requests::RequestSender;

/// After this time, the reads continue in the background, for the next retention check.
const WAIT_MAX: Duration = Duration::from_secs(3);

impl RequestSender {
    /// How far the local copies below `end` have intact segments. `None` if the leadership has ended.
    pub(super) async fn verified_end(&self, end: Offset) -> Option<Offset> {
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
        let Err(error) = batches.verify().await else {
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
