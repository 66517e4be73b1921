//! This broker's part of a restore point: it uploads its increments, and reports to the writer where its partitions end.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use strom_object_store::{Error as StoreError, ObjectStore};
use strom_proto::v1;
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_remote_log::FormatError;
use strom_remote_log::backup::{IncrementsId, RestorePoint, RestorePointId, encode_report};
use strom_runtime::{join, random_id};
use strom_types::{BrokerId, MetadataOffset, TopicIdPartition, WallMs};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::copies::CopyJob;
use super::error::BackupError;
use super::hold::HeldPartitions;
use super::increments::{IncrementsObject, RecordRange};
use super::plans::{NextPoint, Plans};
use super::{Backup, BackupStore, LedProgress};

/// How long to wait until high watermarks reach the ends of their partitions.
const REPLICATION_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const REPORT_MAX: Duration = Duration::from_secs(30);
/// The next restore point begins in this time, or in two intervals.
const NEXT_MAX: Duration = Duration::from_secs(600);

/// What this broker has uploaded for a restore point. It counts once the restore point is stored.
pub(super) struct StoredPart {
    index: MetadataOffset,
    progress: HashMap<TopicIdPartition, LedProgress>,
    /// Compacted logs to copy as of this restore point.
    copies: Vec<CopyJob>,
    /// By then, this broker knows whether the restore point was stored.
    copies_until: Instant,
}

impl BackupStore {
    pub(super) fn requests(&self) -> ObjectStore {
        self.storage.requests()
    }
}

pub(super) fn restore_point_id(id: &v1::StoredRestorePoint) -> RestorePointId {
    RestorePointId {
        index: MetadataOffset(id.index),
        time: WallMs(id.time_ms),
        previous_until: (id.previous_until_ms > 0).then_some(WallMs(id.previous_until_ms)),
    }
}

impl Backup {
    /// `stored` is the last restore point in the object store. If this broker has taken part in it, its leaders continue
    /// from there.
    pub(super) fn follow_stored(&self, stored: Option<v1::StoredRestorePoint>) {
        let index = stored.map(|stored| MetadataOffset(stored.index));
        let part = {
            let mut state = self.inner.state.lock();
            if let Some(upload) = state.upload.take() {
                upload.abort();
            }
            state.uploaded.take()
        };
        let Some(part) = part.filter(|part| Some(part.index) == index) else {
            return;
        };
        self.inner.state.lock().progress = part.progress;
        for job in part.copies {
            self.copy_log(job);
        }
    }

    /// Compaction goes on, because the controllers no longer ask for anything.
    pub(super) fn release_compaction(&self) {
        let mut state = self.inner.state.lock();
        state.held = None;
        if let Some(part) = &mut state.uploaded {
            part.copies.clear();
        }
    }

    /// The same, if the next restore point should have begun long ago.
    pub(super) fn release_compaction_if_late(&self) {
        let uploaded = self
            .inner
            .state
            .lock()
            .uploaded
            .as_ref()
            .map(|part| part.copies_until);
        if uploaded.is_some_and(|until| until <= Instant::now()) {
            self.release_compaction();
        }
    }

    /// Uploads what the restore point needs of this broker. The writer also writes the restore point.
    pub(super) async fn store(
        &self,
        store: &BackupStore,
        taken: &v1::TakenRestorePoint,
        held: HeldPartitions,
    ) -> Result<(), BackupError> {
        let id = restore_point_id(&taken.id.unwrap_or_default());
        let is_writer = BrokerId(taken.writer) == self.inner.broker.id();
        let previous = match is_writer || self.knows_too_little(&held) {
            true => self.previous(store, held.stored.as_ref()).await?,
            false => None,
        };
        let next = NextPoint::new(&id, held.stored.as_ref(), self.tombstones());
        let (this, ends, before) = (self.clone(), held.ends, previous.clone());
        let plan = move || this.plan(next, ends, before.as_deref());
        let mut plans = join(spawn_blocking(plan)).await?;
        let now = self.inner.broker.clock().wall();
        let unchanged = plans
            .values_mut()
            .filter(|planned| planned.plan.increment.is_empty());
        unchanged.for_each(|planned| planned.release_compaction(now));
        self.wait_for_replication(&plans).await?;
        self.upload(store, id.index, &mut plans).await?;
        let now = self.inner.broker.clock().wall();
        let copies = plans
            .values_mut()
            .filter_map(|planned| planned.take_copy_job(id.index, now));
        let copies = copies.collect();
        let progress = plans.iter().map(|(key, planned)| (*key, planned.progress()));
        let interval = Duration::from_millis(u64::try_from(taken.interval_ms).unwrap_or(0));
        let part = StoredPart {
            index: id.index,
            progress: progress.collect(),
            copies,
            copies_until: Instant::now() + NEXT_MAX.max(interval.saturating_mul(2)),
        };
        let ends = plans
            .into_iter()
            .map(|(key, planned)| (key, planned.plan))
            .collect();
        let report = v1::RestorePointPart {
            index: id.index.get(),
            broker_id: self.inner.broker.id().get(),
            broker_epoch: self.inner.broker.epoch().get(),
            ..encode_report(&ends)
        };
        self.inner.state.lock().uploaded = Some(part);
        match is_writer {
            true => {
                self.collect(&report)?;
                self.write(store, taken, previous).await
            }
            false => self.report_to(BrokerId(taken.writer), report).await,
        }
    }

    /// Whether another broker led a partition at the last restore point.
    fn knows_too_little(&self, held: &HeldPartitions) -> bool {
        let state = self.inner.state.lock();
        held.ends.iter().any(|(key, end)| {
            let known = state.progress.get(key);
            known.is_none_or(|known| known.leader_epoch != end.leader_epoch)
        })
    }

    /// Reads a restore point, unless this broker knows it. `None` if there is none.
    async fn previous(
        &self,
        store: &BackupStore,
        id: Option<&v1::StoredRestorePoint>,
    ) -> Result<Option<Arc<RestorePoint>>, BackupError> {
        let Some(id) = id.map(restore_point_id) else {
            return Ok(None);
        };
        let known = self.inner.state.lock().last.clone();
        if let Some(known) = known.filter(|known| known.id == id) {
            return Ok(Some(known));
        }
        let name = store.folder().name(id.into());
        let content = match store.requests().get(&name, RestorePoint::BYTES_MAX).await {
            Err(StoreError::NotFound { .. }) => {
                warn!(%name, "the last restore point is missing in the object store");
                return Ok(None);
            }
            content => content?,
        };
        let point = match RestorePoint::decode(&content) {
            Ok(point) => Arc::new(point),
            Err(error @ FormatError::NewerVersion { .. }) => return Err(BackupError::Format { name, error }),
            // Otherwise, there would never be a next one.
            Err(error) => {
                warn!(%name, %error, "the last restore point in the object store is damaged");
                return Ok(None);
            }
        };
        self.inner.state.lock().last = Some(point.clone());
        Ok(Some(point))
    }

    /// Waits for a moment until the high watermarks have reached the ends of their partitions. Otherwise, the next leader
    /// could lack some of these records, and would have to upload its whole log.
    async fn wait_for_replication(&self, plans: &Plans) -> Result<(), BackupError> {
        let deadline = Instant::now() + REPLICATION_MAX;
        for planned in plans.values() {
            let partition = &planned.partition;
            loop {
                let (topic, number) = (partition.topic(), partition.key().partition);
                let led = partition.led_high_watermark();
                let led = led.filter(|(epoch, _)| *epoch == planned.held.leader_epoch);
                let (_, high_watermark) = led.ok_or_else(|| BackupError::LeadershipLost {
                    topic: topic.to_string(),
                    partition: number,
                })?;
                if high_watermark >= planned.held.end || Instant::now() >= deadline {
                    break;
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Increments of compacted partitions are in an object of their own, because they are kept longer.
    async fn upload(
        &self,
        store: &BackupStore,
        index: MetadataOffset,
        plans: &mut Plans,
    ) -> Result<(), BackupError> {
        for compacted in [false, true] {
            let id = IncrementsId {
                index,
                broker: self.inner.broker.id(),
                uuid: random_id(),
                compacted,
            };
            let wanted = plans.values_mut().filter(|planned| {
                planned.plan.end.is_compacted == compacted && !planned.plan.increment.is_empty()
            });
            let mut object = None;
            for planned in wanted {
                let object = object.get_or_insert_with(|| {
                    IncrementsObject::begin(&store.requests(), &store.folder().name(id.into()))
                });
                let range = RecordRange {
                    partition: planned.partition.clone(),
                    leader_epoch: planned.held.leader_epoch,
                    offsets: planned.plan.increment.clone(),
                    history: planned.history.clone(),
                };
                let bytes = object.add(range).await?;
                planned.plan.progress.add_increment(bytes);
                planned.release_compaction(self.inner.broker.clock().wall());
            }
            if let Some(object) = object {
                object.finish().await?;
            }
        }
        store.storage.succeeded();
        Ok(())
    }

    async fn report_to(&self, writer: BrokerId, report: v1::RestorePointPart) -> Result<(), BackupError> {
        let unreachable = |reason: String| BackupError::WriterUnreachable {
            broker: writer.get(),
            reason,
        };
        let image = (self.inner.images)();
        let endpoint = image.broker(writer).map(|broker| broker.endpoint.clone());
        let endpoint = endpoint.ok_or_else(|| unreachable("it is not registered".to_owned()))?;
        let transport = self.inner.peers.control(&endpoint);
        let transport = transport.map_err(|error| unreachable(error.to_string()))?;
        let mut stub = BrokerControlClient::new(transport);
        let answer = timeout(REPORT_MAX, stub.collect_restore_point(report)).await;
        let answer = answer.map_err(|_| unreachable("no answer in time".to_owned()))?;
        answer
            .map(drop)
            .map_err(|status| unreachable(status.message().to_owned()))
    }
}
