//! Uploads a broker's part of a restore point. One broker also writes the restore point.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use strom_metadata::Image;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::restore_point_report::Report;
use strom_remote_log::backup::{
    BackupObjectId, IncrementSection, IncrementsId, LogAtPoint, MetadataCopy, PartitionPlan,
    PartitionProgress, RestorePoint, RestorePointHead, RestorePointId, UploadedRecords, encode_report,
    plan_compacted, plan_partition,
};
use strom_types::{
    BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, Mono, Offset, TopicIdPartition, WallMs,
};
use uuid::Uuid;

use super::{Backup, BackupParticipant, HeldPartitions, LedProgress, TOMBSTONES};
use crate::broker_node::broker_index;
use crate::disk::ModelLog;
use crate::message::{Addr, Body, BucketRequest, Object};

/// A request without an answer is sent again after this time.
const ANSWER_MAX: Duration = Duration::from_millis(200);
/// After this time, high watermarks that are still behind do not matter.
const REPLICATION_MAX: Duration = Duration::from_millis(500);
const UPLOAD_MAX: Duration = Duration::from_secs(4);
const RETENTION: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Read,
    Plan,
    Upload,
    Report,
    Write,
    Finish,
    Done,
}

pub(super) struct PartUpload {
    since: Mono,
    id: RestorePointId,
    taken: v1::TakenRestorePoint,
    held: HeldPartitions,
    step: Step,
    /// Requests to the object store, one after the other.
    requests: VecDeque<BucketRequest>,
    /// The call of the first one, and when to repeat it.
    call: Option<(u64, Mono)>,
    /// The last restore point, if this broker has read it.
    previous: Option<RestorePoint>,
    plans: BTreeMap<TopicIdPartition, PartitionPlan>,
}

/// Nothing is in segments here.
struct NoSegments;

impl UploadedRecords for NoSegments {
    fn end(&self) -> Offset {
        0
    }

    fn has_all(&self, offsets: &Range<Offset>) -> bool {
        offsets.is_empty()
    }
}

fn restore_point_id(id: &v1::StoredRestorePoint) -> RestorePointId {
    RestorePointId {
        index: MetadataOffset(id.index),
        time: WallMs(id.time_ms),
        previous_until: (id.previous_until_ms > 0).then_some(WallMs(id.previous_until_ms)),
    }
}

/// Leader epochs with their first offsets.
fn history(log: &ModelLog) -> Vec<(LeaderEpoch, Offset)> {
    let starts = log.epochs().iter();
    starts.map(|start| (start.epoch, start.start_offset)).collect()
}

impl PartUpload {
    pub(super) fn new(since: Mono, taken: v1::TakenRestorePoint, held: HeldPartitions) -> Self {
        PartUpload {
            since,
            id: restore_point_id(&taken.id.unwrap_or_default()),
            taken,
            held,
            step: Step::Read,
            requests: VecDeque::new(),
            call: None,
            previous: None,
            plans: BTreeMap::new(),
        }
    }

    /// The partitions until their records have been read.
    pub(super) fn unread(&self) -> Option<&HeldPartitions> {
        matches!(self.step, Step::Read | Step::Plan | Step::Upload).then_some(&self.held)
    }

    fn plan(
        &mut self,
        backup: &Backup,
        logs: &BTreeMap<TopicIdPartition, ModelLog>,
        compacted: &[TopicIdPartition],
    ) {
        let (at, stored) = (self.id.index, self.held.stored.as_ref());
        let continues =
            stored.is_some_and(|stored| TOMBSTONES.is_continued(WallMs(stored.time_ms), self.id.time));
        for (key, held) in &self.held.ends {
            let Some(log) = logs.get(key) else { continue };
            let known = backup.progress.get(key);
            let known = known.filter(|known| known.end.leader_epoch == held.leader_epoch);
            let elsewhere = || {
                let previous = self.previous.as_ref()?;
                let end = previous.partitions.get(key)?;
                Some(PartitionProgress::after(previous.id.index, end.clone()))
            };
            let is_compacted = compacted.contains(key);
            let progress = known.map(|known| known.progress.clone()).or_else(elsewhere);
            let progress = progress.filter(|_| continues || !is_compacted);
            let log = LogAtPoint {
                log_start: held.log_start.min(held.end),
                end: held.end,
                leader_epochs: &history(log),
                is_compacted,
            };
            let plan = match is_compacted {
                true => plan_compacted(progress.as_ref(), at, &log, None),
                false => plan_partition(progress.as_ref(), at, &log, &NoSegments),
            };
            self.plans.insert(*key, plan);
        }
    }
}

impl BackupParticipant<'_> {
    pub(super) fn advance_upload(&mut self) {
        let process = self.node.process.as_mut();
        let Some(mut upload) = process.and_then(|process| process.backup.upload.take()) else {
            return;
        };
        let (hold, is_writer) = (upload.held.hold, self.writes(&upload));
        let advanced = self.advance_part(&mut upload);
        match advanced {
            Err(reason) => self.report(hold, Report::Obstacle(reason.to_owned())),
            Ok(()) if upload.step != Step::Done => {
                if let Some(process) = &mut self.node.process {
                    process.backup.upload = Some(upload);
                }
            }
            Ok(()) if is_writer => self.report(hold, Report::Stored(v1::RestorePointStored {})),
            Ok(()) => {}
        }
    }

    fn writes(&self, upload: &PartUpload) -> bool {
        BrokerId(upload.taken.writer) == self.node.id()
    }

    fn advance_part(&mut self, upload: &mut PartUpload) -> Result<(), &'static str> {
        let now = self.ctx.mono(self.node.addr());
        if now.since(upload.since) > UPLOAD_MAX {
            return Err("the upload takes too long");
        }
        if let Some(request) = upload.requests.front() {
            if upload.call.is_none_or(|(_, repeat_at)| repeat_at <= now) {
                let (request, call) = (request.clone(), upload.call);
                let call = call.map_or_else(|| self.ctx.number(), |(call, _)| call);
                upload.call = Some((call, now + ANSWER_MAX));
                self.ctx.send(
                    self.node.addr(),
                    Addr::Bucket,
                    Body::BucketRequest { call, request },
                );
            }
            return Ok(());
        }
        let step = upload.step;
        upload.step = match step {
            Step::Read => {
                let is_wanted = self.writes(upload) || self.knows_too_little(&upload.held);
                let stored = upload.held.stored.as_ref().filter(|_| is_wanted);
                let stored = stored.map(|stored| BucketRequest::Get(restore_point_id(stored).into()));
                upload.requests.extend(stored);
                Step::Plan
            }
            Step::Plan => {
                let compacted = upload.held.ends.keys().copied();
                let compacted = compacted.filter(|key| self.ctx.invariants.facts(*key).is_compacted);
                let compacted: Vec<_> = compacted.collect();
                if let Some(process) = &self.node.process {
                    upload.plan(&process.backup, &self.node.disk.logs, &compacted);
                }
                Step::Upload
            }
            Step::Upload if !self.is_replicated(now, upload)? => Step::Upload,
            Step::Upload => {
                self.read_increments(upload)?;
                Step::Report
            }
            Step::Report => {
                self.report_part(upload);
                match self.writes(upload) {
                    true => Step::Write,
                    false => Step::Done,
                }
            }
            Step::Write => match self.compose(upload)? {
                true => Step::Finish,
                false => Step::Write,
            },
            Step::Finish | Step::Done => Step::Done,
        };
        Ok(())
    }

    /// Whether another broker led a partition at the last restore point.
    fn knows_too_little(&self, held: &HeldPartitions) -> bool {
        let Some(process) = &self.node.process else {
            return false;
        };
        held.ends.iter().any(|(key, end)| {
            let known = process.backup.progress.get(key);
            known.is_none_or(|known| known.end.leader_epoch != end.leader_epoch)
        })
    }

    /// Whether the high watermarks have reached the ends of their partitions.
    fn is_replicated(&self, now: Mono, upload: &PartUpload) -> Result<bool, &'static str> {
        let is_late = now.since(upload.since) > REPLICATION_MAX;
        for (key, plan) in &upload.plans {
            let partition = self.node.partition(*key).map_err(|_| "a partition is gone")?;
            let led = partition.replica.restore_point_end().map(|(epoch, _)| epoch);
            if led != upload.held.ends.get(key).map(|held| held.leader_epoch) {
                return Err("another broker leads a partition");
            }
            if partition.replica.high_watermark() < plan.end.end && !is_late {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Increments of compacted partitions are in an object of their own.
    fn read_increments(&mut self, upload: &mut PartUpload) -> Result<(), &'static str> {
        for compacted in [false, true] {
            let mut sections = Vec::new();
            let plans = upload.plans.iter();
            for (key, plan) in plans.filter(|(_, plan)| plan.end.is_compacted == compacted) {
                let offsets = plan.increment.clone();
                if offsets.is_empty() {
                    continue;
                }
                let log = self.node.disk.logs.get(key).ok_or("a log is gone")?;
                if log.start() > offsets.start {
                    return Err("records were deleted meanwhile");
                }
                let entries = log.read(offsets.start, offsets.end, usize::MAX);
                let position = u64::try_from(sections.len()).unwrap_or(u64::MAX);
                let section = IncrementSection::new(*key, offsets, position..position + 1, &history(log));
                sections.push((section, entries));
            }
            if !sections.is_empty() {
                let id = IncrementsId {
                    index: upload.id.index,
                    broker: self.node.id(),
                    uuid: Uuid::from_bytes(self.ctx.rng.bytes16()),
                    compacted,
                };
                let put = BucketRequest::Put(id.into(), Object::Increments(sections));
                upload.requests.push_back(put);
            }
        }
        Ok(())
    }

    /// Reports to the broker that writes the restore point.
    fn report_part(&mut self, upload: &PartUpload) {
        let (own, id, epoch) = (self.node.addr(), self.node.id(), self.node.registered());
        let Some(process) = &mut self.node.process else {
            return;
        };
        let progress = upload.plans.iter().filter_map(|(key, plan)| {
            let progress = LedProgress {
                end: *upload.held.ends.get(key)?,
                progress: plan.progress.clone(),
            };
            Some((*key, progress))
        });
        process.backup.uploaded = Some((upload.id.index, progress.collect()));
        let part = v1::RestorePointPart {
            index: upload.id.index.get(),
            broker_id: id.get(),
            broker_epoch: epoch.map_or(-1, BrokerEpoch::get),
            ..encode_report(&upload.plans)
        };
        let writer = BrokerId(upload.taken.writer);
        if writer == id {
            process.backup.collect(&part);
        } else {
            self.ctx.send(
                own,
                Addr::Broker(broker_index(writer)),
                Body::RestorePointPart(part),
            );
        }
    }

    /// Composes the restore point once all parts are there. Returns `false` until then.
    fn compose(&mut self, upload: &mut PartUpload) -> Result<bool, &'static str> {
        let Some(process) = &mut self.node.process else {
            return Ok(false);
        };
        let index = upload.id.index;
        let Backup { parts, image, .. } = &mut process.backup;
        let has_all = |parts: &BTreeMap<BrokerId, _>| {
            let mut brokers = upload.taken.broker_ids.iter();
            brokers.all(|id| parts.contains_key(&BrokerId(*id)))
        };
        let image = image.as_ref().filter(|image| image.index == index);
        let (Some(image), true) = (image, parts.get(&index).is_some_and(has_all)) else {
            return Ok(false);
        };
        let reported = parts.remove(&index).into_iter().flat_map(BTreeMap::into_values);
        let reported = reported.flatten().collect();
        let metadata = MetadataOffset(upload.taken.metadata_index);
        let head = RestorePointHead {
            id: upload.id,
            metadata,
            interval: Duration::from_secs(1),
            retention: RETENTION,
            now: upload.id.time,
        };
        let existing = image
            .partitions()
            .map(|(key, state)| (key, state.leader.is_some()));
        let previous = upload.previous.as_ref();
        let point = RestorePoint::compose(&head, existing, reported, previous);
        let point = point.map_err(|_| "a leader has not reported its partition")?;
        if previous.is_none_or(|previous| previous.metadata != metadata) {
            let copy = metadata_copy(image, metadata).encode();
            upload
                .requests
                .push_back(put(BackupObjectId::Metadata(metadata), copy));
        }
        upload.requests.push_back(put(upload.id.into(), point.encode()));
        Ok(true)
    }

    pub(in crate::broker_node) fn handle_bucket_answer(&mut self, call: u64, found: Option<Object>) {
        let process = self.node.process.as_mut();
        let Some(upload) = process.and_then(|process| process.backup.upload.as_mut()) else {
            return;
        };
        if upload.call.take_if(|(sent, _)| *sent == call).is_none() {
            return;
        }
        upload.requests.pop_front();
        if let Some(Object::Encoded(content)) = found {
            upload.previous = RestorePoint::decode(&content).ok();
        }
        self.advance_upload();
    }
}

fn put(id: BackupObjectId, content: Vec<u8>) -> BucketRequest {
    BucketRequest::Put(id, Object::Encoded(Bytes::from(content)))
}

/// The metadata without the restore point.
fn metadata_copy(image: &Image, index: MetadataOffset) -> MetadataCopy {
    let records = image.to_records();
    let records = records.filter(|record| !matches!(record.record, Some(Record::RestorePoint(_))));
    MetadataCopy {
        index,
        records: records.collect(),
    }
}
