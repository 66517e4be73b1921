//! This broker's part of a restore point: it uploads its increments, and reports to the writer where its partitions end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use strom_backup::{Backlog, Increment, IncrementsId, PlannedPart, Planner, PreviousPoint, RestorePointId};
use strom_backup_reader::BackupError as ReaderError;
use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_remote_log::FormatError;
use strom_settings::memory_limit;
use strom_tasks::{join, random_id};
use strom_types::{BrokerId, TopicIdPartition};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::Backup;
use super::error::BackupError;
use super::held_partition::{HeldPartition, led_high_watermark};
use super::hold::HeldPartitions;
use super::increments::IncrementsObject;

/// How long to wait until high watermarks reach the ends of their partitions.
const REPLICATION_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const REPORT_MAX: Duration = Duration::from_secs(30);
/// Large increments are divided among this many objects of each kind, if the process has this much memory for each.
const OBJECTS_MAX: u64 = 4;
const MEMORY_PER_OBJECT: u64 = 1 << 30;

type Partitions = BTreeMap<TopicIdPartition, HeldPartition>;

impl Backup {
    /// Uploads what the restore point needs of this broker. The writer also writes the restore point, and returns its
    /// report for the controller.
    pub(super) async fn store_part(
        &self,
        taken: &v1::TakenRestorePoint,
        held: HeldPartitions,
    ) -> Result<Option<v1::RestorePointStored>, BackupError> {
        let (broker, mut partitions) = (&self.inner.broker, held.partitions);
        let allows_postponing = taken.allows_postponing;
        if allows_postponing {
            let state = &mut *self.inner.state.lock();
            state
                .unreadable
                .postpone(&mut partitions, state.participant.stored());
        }
        let id = RestorePointId::from(taken.id.unwrap_or_default());
        let is_writer = BrokerId(taken.writer) == broker.id();
        let previous = self.previous(&partitions, is_writer).await?;
        if matches!(previous, PreviousPoint::Missing) {
            self.find_lost_objects(&partitions).await?;
        }
        self.mark_lost_objects(&mut partitions);
        let planner = self.inner.state.lock().participant.planner(id, previous.clone());
        let (planner, partitions) = join(spawn_blocking(move || {
            plan(planner, partitions, allows_postponing)
        }))
        .await?;
        let (part, backlog) = planner.finish();
        let mib = backlog.bytes.div_ceil(1 << 20);
        self.reduce(backlog);
        if mib > 0 && !allows_postponing {
            return Err(BackupError::Behind { mib });
        }
        let increments = self.upload(&part, partitions).await?;
        let report = part.report(increments).encode(broker.id(), broker.epoch());
        self.inner.state.lock().participant.uploaded(part);
        let reply = match is_writer {
            true => self.collect(&report)?,
            false => self.report_to(BrokerId(taken.writer), report).await?,
        };
        self.repair(&reply.damaged);
        match is_writer {
            true => self.write(taken, previous.point()).await.map(Some),
            false => Ok(None),
        }
    }

    /// Uploads records again that the writer could not read, so that later restore points do not inherit the damage.
    fn repair(&self, damaged: &[v1::DamagedBackupLog]) {
        for log in damaged {
            if let Ok(key) = topic_id_partition(&log.topic_id, log.partition) {
                info!(partition = %key, offset = log.offset, "trying to replace damaged records of the backup");
                self.inner.state.lock().participant.note_damage(key);
                self.inner.broker.context().request_repair(key, log.offset);
                // A segment replaces lost increments. The deletion should not wait an hour for it.
                if (self.inner.images)().is_deletion_pending(key.topic_id) {
                    self.inner.broker.context().request_upload(key);
                }
            }
        }
    }

    /// The last stored restore point, as far as this broker needs it.
    async fn previous(&self, partitions: &Partitions, is_writer: bool) -> Result<PreviousPoint, BackupError> {
        let (id, last) = {
            let state = self.inner.state.lock();
            let Some(id) = state.participant.stored() else {
                return Ok(PreviousPoint::Missing);
            };
            let logs = partitions.iter().map(|(key, held)| (*key, &held.end.log));
            if !is_writer && !state.participant.needs_previous(logs) {
                return Ok(PreviousPoint::Remembered);
            }
            (id, state.last.clone().filter(|last| last.id == id))
        };
        let store = self.store()?;
        // An operator may have deleted the backup.
        if let Some(last) = last
            && store
                .storage
                .requests()
                .size(&store.folder().name(id.into()))
                .await
                .is_ok()
        {
            return Ok(PreviousPoint::Read(last));
        }
        match store.reader().restore_point(id).await {
            Ok(point) => Ok(PreviousPoint::Read(Arc::new(point))),
            // Otherwise, there would never be a next one.
            Err(error) if error.is_damage() && !is_newer_format(&error) => {
                warn!(%error, "the last restore point is missing or damaged, so the backup begins again");
                Ok(PreviousPoint::Missing)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Begins the uploads that a later restore point can build on.
    fn reduce(&self, backlog: Backlog) {
        for key in backlog.segments {
            self.inner.broker.context().request_upload(key);
        }
        for job in backlog.copies {
            let begins = self.inner.state.lock().participant.begin_copy(job);
            if begins {
                self.copy_log(job);
            }
        }
    }

    /// Compaction and retention of each partition go on as soon as its records are read.
    async fn upload(
        &self,
        part: &PlannedPart,
        mut partitions: Partitions,
    ) -> Result<Vec<IncrementsId>, BackupError> {
        let objects = part.objects((memory_limit() / MEMORY_PER_OBJECT).clamp(1, OBJECTS_MAX));
        let (mut ids, mut uploads) = (Vec::new(), Vec::new());
        for object in objects {
            let id = IncrementsId {
                index: part.id().index,
                broker: self.inner.broker.id(),
                uuid: random_id(),
                compacted: object.compacted,
            };
            let held = |increment: Increment| Some((partitions.remove(&increment.partition)?, increment));
            ids.push(id);
            uploads.push(self.upload_object(id, object.increments.into_iter().filter_map(held).collect()));
        }
        drop(partitions);
        try_join_all(uploads).await?;
        Ok(ids)
    }

    async fn upload_object(
        &self,
        id: IncrementsId,
        increments: Vec<(HeldPartition, Increment)>,
    ) -> Result<(), BackupError> {
        let (store, deadline) = (self.store()?, Instant::now() + REPLICATION_MAX);
        let mut object = IncrementsObject::begin(&store.storage.requests(), &store.folder().name(id.into()));
        for (HeldPartition { partition, end, .. }, increment) in increments {
            // Otherwise, the next leader could lack some of these records, and would have to upload its whole log.
            while led_high_watermark(&partition, end.log.leader_epoch)? < end.log.end
                && Instant::now() < deadline
            {
                sleep(POLL_INTERVAL).await;
            }
            let added = object.add(increment, &partition, end.records).await;
            if let Err(error @ (BackupError::Read(_) | BackupError::Index(_))) = &added
                && !error.is_leadership_lost()
            {
                let (topic, key) = (partition.topic(), partition.key());
                warn!(%topic, partition = key.partition, %error, "cannot read records for a restore point");
                let state = &mut *self.inner.state.lock();
                state.unreadable.record_failure(key, state.participant.stored());
            }
            added?;
            self.inner.state.lock().unreadable.record_success(partition.key());
            drop(end.compaction);
        }
        object.finish().await?;
        store.storage.succeeded();
        Ok(())
    }

    async fn report_to(
        &self,
        writer: BrokerId,
        report: v1::RestorePointPart,
    ) -> Result<v1::RestorePointPartReply, BackupError> {
        let unreachable = |reason: String| BackupError::WriterUnreachable {
            broker: writer.get(),
            reason,
        };
        let image = (self.inner.images)();
        let endpoint = image.broker(writer).map(|broker| broker.endpoint.clone());
        let endpoint = endpoint.ok_or_else(|| unreachable("it is not registered".to_owned()))?;
        let transport = self.inner.peers.control(writer, &endpoint);
        let transport = transport.map_err(|error| unreachable(error.to_string()))?;
        let mut stub = BrokerControlClient::new(transport);
        let answer = timeout(REPORT_MAX, stub.collect_restore_point(report)).await;
        let answer = answer.map_err(|_| unreachable("no answer in time".to_owned()))?;
        answer
            .map(|reply| reply.into_inner())
            .map_err(|status| unreachable(status.message().to_owned()))
    }
}

/// May read the files of logs.
fn plan(
    mut planner: Planner,
    partitions: Partitions,
    allows_postponing: bool,
) -> Result<(Planner, Partitions), BackupError> {
    for (key, held) in &partitions {
        let added = held.log().and_then(|log| Ok(planner.add(*key, log, held)?));
        match added {
            // The answers of a follower's log would not be those of the restore point.
            Ok(()) => _ = led_high_watermark(&held.partition, held.end.log.leader_epoch)?,
            Err(error) if allows_postponing => {
                debug!(topic = %held.partition.topic(), partition = key.partition, %error, "postponed a partition");
            }
            Err(error) => return Err(error),
        }
    }
    Ok((planner, partitions))
}

pub(super) fn is_newer_format(error: &ReaderError) -> bool {
    matches!(
        error,
        ReaderError::Format {
            error: FormatError::NewerVersion { .. },
            ..
        }
    )
}
