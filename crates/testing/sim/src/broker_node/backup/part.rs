//! Uploads a broker's part of a restore point. One broker also writes the restore point.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_backup::{
    BackupObjectId, IncrementSection, IncrementsId, MetadataCopy, PlannedPart, PreviousPoint, RestorePoint,
    RestorePointHead, RestorePointId,
};
use strom_proto::v1;
use strom_proto::v1::restore_point_report::Report;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono};
use uuid::Uuid;

use super::copies::LogCopy;
use super::requests::BucketRequests;
use super::{BackupParticipant, HeldPartitions, RETENTION};
use crate::broker_node::broker_index;
use crate::message::{Addr, Body, BucketAnswer, BucketRequest, Object, ObjectName};

/// After this time, high watermarks that are still behind do not matter.
const REPLICATION_MAX: Duration = Duration::from_millis(500);
/// The expiry delay of the cleanup depends on this.
const UPLOAD_MAX: Duration = Duration::from_secs(2);
const NOT_RUNNING: &str = "the broker is down";

enum Step {
    Read,
    Plan,
    Upload(PlannedPart),
    Report(PlannedPart, Vec<IncrementsId>),
    Write,
    Finish(RestorePoint),
    Done,
}

pub(super) struct PartUpload {
    since: Mono,
    id: RestorePointId,
    taken: v1::TakenRestorePoint,
    /// The partitions are released once their records are read.
    pub(super) held: HeldPartitions,
    step: Step,
    requests: BucketRequests,
    previous: PreviousPoint,
    /// The writer's report.
    stored: Option<v1::RestorePointStored>,
}

impl PartUpload {
    pub(super) fn new(since: Mono, taken: v1::TakenRestorePoint, held: HeldPartitions) -> Self {
        PartUpload {
            since,
            id: RestorePointId::from(taken.id.unwrap_or_default()),
            taken,
            held,
            step: Step::Read,
            requests: BucketRequests::default(),
            previous: PreviousPoint::Missing,
            stored: None,
        }
    }

    /// Returns whether the upload was waiting for this answer.
    pub(super) fn complete(&mut self, call: u64, answer: &BucketAnswer) -> bool {
        let is_awaited = self.requests.complete(call);
        if is_awaited && let Some(point) = answer.restore_point() {
            self.previous = PreviousPoint::Read(Arc::new(point));
        }
        is_awaited
    }
}

impl BackupParticipant<'_> {
    pub(super) fn advance_upload(&mut self) {
        let Some(mut upload) = self.backup().and_then(|backup| backup.upload.take()) else {
            return;
        };
        let hold = upload.held.hold;
        let advanced = self.advance_part(&mut upload);
        let Some(backup) = self.backup() else { return };
        match advanced {
            Err(reason) => self.report(hold, Report::Obstacle(reason.to_owned())),
            Ok(()) if !matches!(upload.step, Step::Done) => backup.upload = Some(upload),
            Ok(()) => {
                if let Some(stored) = upload.stored {
                    self.report(hold, Report::Stored(stored));
                }
            }
        }
    }

    fn writes(&self, upload: &PartUpload) -> bool {
        BrokerId(upload.taken.writer) == self.node.id()
    }

    fn advance_part(&mut self, upload: &mut PartUpload) -> Result<(), &'static str> {
        let own = self.node.addr();
        let elapsed = self.ctx.mono(own).since(upload.since);
        if elapsed > UPLOAD_MAX {
            return Err("the upload takes too long");
        }
        if !upload.requests.poll(self.ctx, own) {
            return Ok(());
        }
        upload.step = match std::mem::replace(&mut upload.step, Step::Done) {
            Step::Read => {
                self.read_previous(upload);
                Step::Plan
            }
            Step::Plan => Step::Upload(self.plan(upload)?),
            Step::Upload(part) if !self.is_replicated(&upload.held)? && elapsed <= REPLICATION_MAX => {
                Step::Upload(part)
            }
            Step::Upload(part) => {
                let increments = self.read_increments(upload, &part)?;
                Step::Report(part, increments)
            }
            Step::Report(part, increments) => {
                self.report_part(BrokerId(upload.taken.writer), part, increments);
                match self.writes(upload) {
                    true => Step::Write,
                    false => Step::Done,
                }
            }
            Step::Write => self.compose(upload)?,
            Step::Finish(point) => {
                self.clean_up_if_due(point);
                Step::Done
            }
            Step::Done => Step::Done,
        };
        Ok(())
    }

    /// Asks for the last stored restore point, if this broker needs it.
    fn read_previous(&mut self, upload: &mut PartUpload) {
        let is_writer = self.writes(upload);
        let Some(backup) = self.backup() else { return };
        let Some(stored) = backup.participant.stored() else {
            return;
        };
        let logs = upload.held.partitions.iter().map(|(key, held)| (*key, &held.log));
        if is_writer || backup.participant.needs_previous(logs) {
            upload
                .requests
                .push(BucketRequest::Get(ObjectName::Backup(stored.into())));
        } else {
            upload.previous = PreviousPoint::Remembered;
        }
    }

    /// Begins the copies that logs have to wait for.
    fn plan(&mut self, upload: &PartUpload) -> Result<PlannedPart, &'static str> {
        for (key, held) in &upload.held.partitions {
            self.led_log(*key, held.log.leader_epoch)?;
        }
        let backup = self.backup().ok_or(NOT_RUNNING)?;
        let mut planner = backup.participant.planner(upload.id, upload.previous.clone());
        for (key, held) in &upload.held.partitions {
            let Ok(()) = planner.add(*key, held.log, &held.records.0);
        }
        let (part, backlog) = planner.finish();
        for job in backlog.copies {
            if backup.participant.begin_copy(job) {
                backup.copies.push(LogCopy::new(job));
            }
        }
        match backlog.bytes == 0 || upload.taken.allows_postponing {
            true => Ok(part),
            false => Err("older records are still to be uploaded"),
        }
    }

    /// Whether the high watermarks have reached the ends of their partitions.
    fn is_replicated(&self, held: &HeldPartitions) -> Result<bool, &'static str> {
        for (key, held) in &held.partitions {
            let (_, high_watermark) = self.led_log(*key, held.log.leader_epoch)?;
            if high_watermark < held.log.end {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn read_increments(
        &mut self,
        upload: &mut PartUpload,
        part: &PlannedPart,
    ) -> Result<Vec<IncrementsId>, &'static str> {
        let partitions = std::mem::take(&mut upload.held.partitions);
        let mut ids = Vec::new();
        for object in part.objects(1) {
            let mut sections = Vec::new();
            for (position, increment) in (0_u64..).zip(object.increments) {
                let (key, offsets) = (increment.partition, increment.offsets);
                let held = partitions.get(&key).ok_or("a partition was not held")?;
                let (log, _) = self.led_log(key, increment.leader_epoch)?;
                let entries = held.records.read(log, offsets.clone(), usize::MAX);
                let section =
                    IncrementSection::new(key, offsets, position..position + 1, &increment.leader_epochs);
                sections.push((section, entries));
            }
            let id = IncrementsId {
                index: part.id().index,
                broker: self.node.id(),
                uuid: Uuid::from_bytes(self.ctx.rng.bytes16()),
                compacted: object.compacted,
            };
            let name = ObjectName::Backup(id.into());
            upload
                .requests
                .push(BucketRequest::Put(name, Object::Increments(sections)));
            ids.push(id);
        }
        Ok(ids)
    }

    /// Reports to the broker that writes the restore point.
    fn report_part(&mut self, writer: BrokerId, part: PlannedPart, increments: Vec<IncrementsId>) {
        let (own, id) = (self.node.addr(), self.node.id());
        let epoch = self.node.registered().unwrap_or(BrokerEpoch::NONE);
        let Some(backup) = self.backup() else { return };
        let report = part.report(increments).encode(id, epoch);
        backup.participant.uploaded(part);
        if writer == id {
            backup.collect(&report);
        } else {
            let to = Addr::Broker(broker_index(writer));
            self.ctx.send(own, to, Body::RestorePointPart(report));
        }
    }

    /// Composes the restore point once all parts are there. Returns the next step.
    fn compose(&mut self, upload: &mut PartUpload) -> Result<Step, &'static str> {
        let backup = self.backup().ok_or(NOT_RUNNING)?;
        let index = upload.id.index;
        let Some(image) = backup.image.as_ref().filter(|image| image.index == index) else {
            return Ok(Step::Write);
        };
        let Some(parts) = backup.parts.take(index, &upload.taken.broker_ids) else {
            return Ok(Step::Write);
        };
        let metadata = MetadataOffset(upload.taken.metadata_index);
        let head = RestorePointHead {
            id: upload.id,
            metadata,
            interval: Duration::from_secs(1),
            retention: RETENTION,
            first_needed: backup.needs.first_increment(),
            position: image.position(),
            allows_postponing: upload.taken.allows_postponing,
        };
        let existing = image
            .partitions()
            .map(|(key, state)| (key, state.leader.is_some()));
        let previous = upload.previous.clone().point();
        let point = RestorePoint::compose(&head, existing, |_| false, parts, previous.as_deref());
        let point = point.map_err(|_| "the parts do not make a restore point")?;
        upload.stored = Some(image.stored_report(point.outdated()));
        if previous.is_none_or(|previous| previous.metadata != metadata) {
            let copy = MetadataCopy::new(metadata, image.to_records()).encode();
            upload
                .requests
                .push(put(BackupObjectId::Metadata(metadata), copy));
        }
        upload.requests.push(put(upload.id.into(), point.encode()));
        Ok(Step::Finish(point))
    }
}

fn put(id: BackupObjectId, content: Vec<u8>) -> BucketRequest {
    BucketRequest::Put(ObjectName::Backup(id), Object::Encoded(Bytes::from(content)))
}
