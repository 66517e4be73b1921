//! Confirms that the object store still has a partition's records, right before retention deletes their local copies.
//! From feature level 10 on, another broker must find them, too.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use strom_broker_core::partition::Partition;
use strom_remote_log::{ManifestId, ManifestSearch, ObjectId, RemoteMode, RemoteSegment};
use strom_types::{BrokerId, Offset, WallMs};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use tracing::{error, warn};

use super::RemoteLogs;
use super::requests::{RequestError, RequestSender};

/// The retention of other partitions waits at most this long for the object store.
const CONFIRMATION_MAX: Duration = Duration::from_secs(10);
/// The segments of one partition get this part of it, so that a backlog leaves time for other partitions.
const SEGMENTS_TIME_MAX: Duration = Duration::from_secs(5);
/// Segments of one partition that are looked up at the same time.
const LOOKUPS_MAX: usize = 8;

impl RemoteLogs {
    /// Allows retention to delete the expired local copies whose segments are found. Leaves out the partitions with
    /// expired copies whose manifest is not found.
    pub(crate) async fn confirm_copies(
        &self,
        partitions: Vec<Arc<Partition>>,
        now: WallMs,
    ) -> Vec<Arc<Partition>> {
        let split = spawn_blocking(move || {
            let (mut due, mut others) = (Vec::new(), Vec::new());
            for one in partitions {
                // Retention reports the error itself.
                if let Ok(Some(end)) = one.expired_copies_end(now) {
                    due.push((one, end));
                } else if one.unchecked_copies_start().is_some() {
                    // Only followers have copies to delete.
                    forget_found_segments(&one);
                    let end = one.log().log_start_offset();
                    due.push((one, end));
                } else {
                    forget_found_segments(&one);
                    others.push(one);
                }
            }
            (due, others)
        });
        let (due, mut others) = split.await.unwrap_or_default();
        if let Some(runtime) = self.inner.runtime.get() {
            let checks: Vec<_> = due
                .into_iter()
                .map(|(one, end)| runtime.spawn(self.clone().confirm_partition(one, end)))
                .collect();
            for check in checks {
                others.extend(check.await.ok().flatten());
            }
        }
        others
    }

    async fn confirm_partition(self, partition: Arc<Partition>, end: Offset) -> Option<Arc<Partition>> {
        let leader_epoch = partition.remote().leader_epoch()?;
        let sender = RequestSender {
            logs: self.clone(),
            partition,
            leader_epoch,
        };
        let deadline = Instant::now() + CONFIRMATION_MAX;
        let confirm = async {
            let permit = self.inner.requests.acquire().await;
            sender.confirm_manifest().await?;
            Some(permit)
        };
        let Ok(Some(permit)) = timeout_at(deadline, confirm).await else {
            forget_found_segments(&sender.partition);
            return None;
        };
        // Reads of whole segments have their own limit, and must not delay the requests of other partitions.
        let _permit = self.inner.storage.store.has_checksums().then_some(permit);
        // The manifest comes first, because the wait for another broker can take days.
        let end = sender.verified_end(end).await?;
        let deadline = deadline.min(Instant::now() + SEGMENTS_TIME_MAX);
        let lookups = async {
            sender.confirm_segments(end).await?;
            sender.confirm_followers_segments().await
        };
        let confirmed = timeout_at(deadline, lookups).await;
        if let Ok(Err(RequestError::Store(error))) = confirmed {
            let (topic, partition) = (sender.partition.topic(), sender.partition.key().partition);
            warn!(%topic, partition, %error, "cannot look up a segment in the object store, so its local copy stays");
        }
        Some(sender.partition.clone())
    }
}

/// Nothing is deleted now, and the segments may be lost before the next deletion.
fn forget_found_segments(partition: &Partition) {
    let remote = partition.remote();
    if let Some(leader_epoch) = remote.leader_epoch() {
        remote.change(leader_epoch, |led| led.copies.forget_segments());
    }
}

impl RequestSender {
    /// Looks up the segments of the local copies below `end`, oldest first. If it is cancelled, the progress counts.
    async fn confirm_segments(&self, end: Offset) -> Result<(), RequestError> {
        let (remote, start) = (self.partition.remote(), self.partition.log().log_start_offset());
        let segments = remote.change(self.leader_epoch, |led| {
            led.log.segments_between(start.max(led.copies.segments_end), end)
        });
        let segments = segments.ok_or(RequestError::UnconfirmedLeadership)?;
        for group in segments.chunks(LOOKUPS_MAX) {
            self.confirm_sizes(group).await?;
            let found_end = group.last().map_or(start, |last| last.end_offset.min(end));
            remote.change(self.leader_epoch, |led| led.copies.segments_end = found_end);
        }
        remote.change(self.leader_epoch, |led| led.copies.segments_end = end);
        Ok(())
    }

    /// Verifies the segments of the copies that only followers have, newest first. If it is cancelled, the progress counts.
    async fn confirm_followers_segments(&self) -> Result<(), RequestError> {
        let Some(start) = self.partition.unchecked_copies_start() else {
            return Ok(());
        };
        let remote = self.partition.remote();
        let segments = remote.change(self.leader_epoch, |led| {
            let is_known =
                led.config.mode.is_tiered() && !led.log.is_waiting() && led.log.confirmed_end().is_some();
            is_known.then(|| led.log.segments_between(start, led.copies.unchecked_end))
        });
        let segments = segments.flatten().ok_or(RequestError::UnconfirmedLeadership)?;
        self.verify_followers_segments(segments, start).await;
        Ok(())
    }

    async fn confirm_sizes(&self, segments: &[RemoteSegment]) -> Result<(), RequestError> {
        let lookups: Vec<_> = segments
            .iter()
            .map(|one| self.confirm_object(one.id.into(), Some(one.object_len)))
            .collect();
        try_join_all(lookups).await?;
        Ok(())
    }

    /// `None` if no local copy may be deleted now.
    async fn confirm_manifest(&self) -> Option<()> {
        let (remote, key) = (self.partition.remote(), self.partition.key());
        let (is_needed, end, newest, before) = remote.change(self.leader_epoch, |led| {
            let newest = led.log.newest_objects().iter().find_map(|object| match object {
                ObjectId::Manifest(id) => Some(*id),
                ObjectId::Segment(_) => None,
            });
            let is_needed = led.config.has_witness && led.config.mode == RemoteMode::Enabled;
            (is_needed, led.log.local_deletion_end(), newest, led.copies)
        })?;
        if !is_needed || end <= before.end {
            return self.confirm_newest_manifest(None).await;
        }
        let manifest = newest.or_else(|| Some(self.logs.witness(key)?.id))?;
        let is_new = !before.has_found(manifest);
        let search = match is_new {
            true => self.logs.ask_other_brokers(key, manifest).await,
            false => ManifestSearch::Found,
        };
        // This comes first, because a manifest that all brokers lack is lost, and is no sign of a copy.
        let found = (is_new && search == ManifestSearch::Found).then_some(ObjectId::Manifest(manifest));
        self.confirm_newest_manifest(found).await?;
        let copies = remote.change(self.leader_epoch, |led| {
            led.copies.record(manifest, end, &search);
            led.copies
        })?;
        match search {
            ManifestSearch::Missing(broker) => self.report_dispute(broker, manifest, before.is_disputed()),
            ManifestSearch::Failed(reason) if copies.is_stalled() && !copies.is_disputed() => {
                let wait =
                    format!("local copies stay, because no other broker can confirm their upload ({reason})");
                self.logs.report_wait(&self.partition, self.leader_epoch, &wait);
            }
            _ => {}
        }
        (copies.end >= end).then_some(())
    }

    /// Sends no request if another broker has just `found` it.
    async fn confirm_newest_manifest(&self, found: Option<ObjectId>) -> Option<()> {
        let remote = self.partition.remote();
        let objects = remote.change(self.leader_epoch, |led| led.log.newest_objects().to_vec())?;
        for object in objects {
            if matches!(object, ObjectId::Manifest(_)) && Some(object) != found {
                self.confirm_object(object, None).await.ok()?;
            }
        }
        Some(())
    }

    fn report_dispute(&self, broker: BrokerId, manifest: ManifestId, is_known: bool) {
        let alarm = format!(
            "broker {} cannot find {}, which is in {}, so local copies stay. Check that all brokers use the same store and \
             not a copy. Keep both, because each may have the only copy of some records",
            broker.get(),
            self.folder().name(manifest.into()),
            self.logs.inner.storage.store
        );
        if !is_known {
            let partition = self.partition.key().partition;
            error!(topic = %self.partition.topic(), partition, alarm, "alarm of tiered storage");
        }
        self.logs.report_wait(&self.partition, self.leader_epoch, &alarm);
    }
}
