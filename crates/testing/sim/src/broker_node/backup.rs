//! A broker's part in restore points, as in `crates/services/broker-backups/src/backup` without tasks.

mod cleanup;
mod copies;
mod held_records;
mod part;
mod requests;

use std::collections::BTreeMap;
use std::time::Duration;

use strom_backup::{
    BackupLimits, BackupNeeds, CollectedParts, HeldLog, LogKind, PartReport, Participant, TombstoneTimes,
};
use strom_metadata::Image;
use strom_proto::v1;
use strom_proto::v1::restore_point_command::Command;
use strom_proto::v1::restore_point_report::Report;
use strom_types::{BrokerId, LeaderEpoch, Mono, Offset, TopicIdPartition, WallMs};

use super::BrokerNode;
use crate::disk::ModelLog;
use crate::message::{Addr, Body, BucketAnswer, ControllerRequest};
use crate::mutants::Mutant;
use crate::network::Link;
use crate::node_context::NodeContext;
use crate::scenario::{COPY_BATCHES_MIN, COPY_INTERVAL, Scenario};

use cleanup::Cleanup;
use copies::LogCopy;
use held_records::HeldRecords;
use part::PartUpload;

const HOLD_MAX: Duration = Duration::from_millis(100);
/// `strom.backup.retention.ms`.
const RETENTION: Duration = Duration::from_secs(2);
/// Limits for the increments of one restore point. A compacted log gets about 15 batches per second, so one failed
/// restore point may exceed the lower limit. With the higher one, increments span several seconds.
const INCREMENT_BATCHES_MAX: [u64; 2] = [32, 300];
/// Production's times, shortened.
const TOMBSTONES: TombstoneTimes = TombstoneTimes {
    continued_for: Duration::from_secs(4),
    clock_difference_max: Duration::from_secs(1),
};

pub(super) struct Backup {
    participant: Participant,
    needs: BackupNeeds,
    /// The stream to the active controller.
    stream: Option<Link>,
    /// A hold for which this broker is ready once it has the metadata.
    preparing: Option<(u64, v1::PrepareHold)>,
    /// A hold that begins once this broker has the metadata.
    begun: Option<(u64, v1::BeginHold)>,
    held: Option<HeldPartitions>,
    upload: Option<PartUpload>,
    copies: Vec<LogCopy>,
    cleanup: Option<Cleanup>,
    cleanup_began_at: Option<Mono>,
    /// The parts of restore points that this broker writes.
    parts: CollectedParts,
    /// The metadata at the last restore point.
    image: Option<Image>,
}

/// The partitions that this broker led when the high watermarks stood still.
struct HeldPartitions {
    hold: u64,
    partitions: BTreeMap<TopicIdPartition, HeldPartition>,
}

struct HeldPartition {
    log: HeldLog,
    records: HeldRecords,
}

impl Backup {
    pub(super) fn new(ctx: &mut NodeContext) -> Self {
        let [low, high] = INCREMENT_BATCHES_MAX;
        let is_low = ctx.scenario == Scenario::Backups && ctx.rng.one_in(2);
        let limits = BackupLimits {
            increments_bytes_max: if is_low { low } else { high },
            copy_bytes_min: COPY_BATCHES_MIN,
            copy_interval: COPY_INTERVAL,
            tombstones: TOMBSTONES,
        };
        Backup {
            participant: Participant::new(limits),
            needs: BackupNeeds::default(),
            stream: None,
            preparing: None,
            begun: None,
            held: None,
            upload: None,
            copies: Vec::new(),
            cleanup: None,
            cleanup_began_at: None,
            parts: CollectedParts::default(),
            image: None,
        }
    }

    pub(super) fn applied(&mut self, image: &Image) {
        if image
            .restore_point()
            .is_some_and(|point| point.index == image.index)
        {
            self.image = Some(image.clone());
        }
    }

    /// While a restore point or a copy needs the partition's records, compaction must keep all tombstones and must not
    /// pass this offset.
    pub(super) fn compaction_hold(&self, key: TopicIdPartition) -> Option<Offset> {
        let uploading = self.upload.as_ref().map(|upload| &upload.held);
        let held = [self.held.as_ref(), uploading].into_iter().flatten();
        let ends = held.filter_map(|held| Some(held.partitions.get(&key)?.log.end));
        let is_copied = self.copies.iter().any(|copy| copy.is_reading(key));
        ends.min().or(is_copied.then_some(Offset::MAX))
    }

    /// Takes the part of a broker for a restore point that this one writes.
    pub(super) fn collect(&mut self, part: &v1::RestorePointPart) {
        if let Some(report) = PartReport::decode(part) {
            self.parts.add(BrokerId(part.broker_id), report);
        }
    }
}

/// Acts for a broker in restore points.
pub(super) struct BackupParticipant<'a> {
    node: &'a mut BrokerNode,
    ctx: &'a mut NodeContext,
}

impl<'a> BackupParticipant<'a> {
    pub(super) fn new(node: &'a mut BrokerNode, ctx: &'a mut NodeContext) -> Self {
        BackupParticipant { node, ctx }
    }

    pub(super) fn run(&mut self) {
        if self.ctx.scenario == Scenario::Backups {
            self.connect();
            self.prepare_hold();
            self.hold();
            self.advance_upload();
            self.advance_copies();
            self.advance_cleanup();
        }
    }

    fn backup(&mut self) -> Option<&mut Backup> {
        self.node.process.as_mut().map(|process| &mut process.backup)
    }

    /// The log and its high watermark. Fails if the broker no longer leads the partition in this epoch.
    fn led_log(
        &self,
        key: TopicIdPartition,
        epoch: LeaderEpoch,
    ) -> Result<(&ModelLog, Offset), &'static str> {
        let replica = &self
            .node
            .partition(key)
            .map_err(|_| "a partition is gone")?
            .replica;
        if replica.restore_point_end().is_none_or(|(led, _)| led != epoch) {
            return Err("another broker leads a partition");
        }
        let log = self.node.disk.logs.get(&key).ok_or("a log is gone")?;
        Ok((log, replica.high_watermark()))
    }

    pub(super) fn handle_bucket_answer(&mut self, call: u64, answer: &BucketAnswer) {
        let Some(backup) = self.backup() else { return };
        for copy in &mut backup.copies {
            copy.requests.complete(call);
        }
        if let Some(cleanup) = &mut backup.cleanup {
            cleanup.complete(call, answer);
        }
        if backup
            .upload
            .as_mut()
            .is_some_and(|upload| upload.complete(call, answer))
        {
            self.advance_upload();
        }
    }

    /// Opens the stream to the controller that seems to be active.
    fn connect(&mut self) {
        let own = self.node.addr();
        let Some(process) = &mut self.node.process else {
            return;
        };
        let Some(epoch) = process.epoch else { return };
        let to = Addr::at(process.controller_session.search.target());
        let is_open = |link: Link| link.to == to && !self.ctx.is_broken(link);
        if process.backup.stream.is_some_and(is_open) {
            return;
        }
        (
            process.backup.preparing,
            process.backup.begun,
            process.backup.held,
        ) = (None, None, None);
        process.backup.stream = self.ctx.connect(own, to);
        let hello = v1::RestorePointHello {
            broker_id: self.node.id().get(),
            broker_epoch: epoch.get(),
        };
        self.report(0, Report::Hello(hello));
    }

    fn report(&mut self, hold: u64, report: Report) {
        let process = self.node.process.as_ref();
        let stream = process.and_then(|process| process.backup.stream);
        if let Some(link) = stream.filter(|link| self.ctx.is_open(*link)) {
            let report = v1::RestorePointReport {
                hold,
                report: Some(report),
            };
            let request = ControllerRequest::RestorePoint(report);
            let body = Body::ControllerRequest { call: 0, request };
            self.ctx.send(link.from, link.to, body);
        }
    }

    pub(super) fn obey(&mut self, from: Addr, command: v1::RestorePointCommand) {
        let stream = self.backup().and_then(|backup| backup.stream);
        if stream.is_none_or(|link| link.to != from) {
            return;
        }
        let hold = command.hold;
        match command.command {
            Some(Command::Prepare(prepare)) => {
                if let Some(backup) = self.backup() {
                    backup.preparing = Some((hold, prepare));
                }
                self.prepare_hold();
            }
            Some(Command::Begin(begin)) => {
                if let Some(process) = &mut self.node.process {
                    process.backup.begun = Some((hold, begin));
                }
                self.hold();
            }
            Some(Command::End(end)) => self.end_hold(hold, end.taken),
            Some(Command::Stored(_)) | None => {}
        }
    }

    fn prepare_hold(&mut self) {
        let Some(process) = &mut self.node.process else {
            return;
        };
        let index = process.image.index.get();
        let is_ready = |(_, prepare): &mut (u64, v1::PrepareHold)| prepare.metadata_index <= index;
        if let Some((hold, _)) = process.backup.preparing.take_if(is_ready) {
            self.report(hold, Report::Ready(v1::ReadyForHold {}));
        }
    }

    /// Stops the high watermarks if that is due.
    fn hold(&mut self) {
        let now = self.ctx.mono(self.node.addr());
        let Some(process) = &mut self.node.process else {
            return;
        };
        let index = process.image.index.get();
        let is_due = |(_, begin): &mut (u64, v1::BeginHold)| begin.metadata_index <= index;
        let Some((hold, begin)) = process.backup.begun.take_if(is_due) else {
            return;
        };
        let backup = &mut process.backup;
        backup.upload = None;
        backup.participant.begin_hold(begin.stored.map(Into::into));
        process.exchange.grants.pause_high_watermarks(now + HOLD_MAX);
        let (logs, facts) = (&self.node.disk.logs, &self.ctx.invariants.facts);
        let partitions = process.partitions.iter().filter_map(|(key, partition)| {
            let (leader_epoch, end) = partition.replica.restore_point_end()?;
            let records = HeldRecords(logs.get(key)?.clone());
            let log = HeldLog {
                leader_epoch,
                kind: match facts.get(key).is_some_and(|facts| facts.is_compacted) {
                    true => LogKind::Compacted,
                    false => LogKind::Segmented,
                },
                log_start: records.0.start(),
                end,
            };
            Some((*key, HeldPartition { log, records }))
        });
        let partitions: BTreeMap<_, _> = partitions.collect();
        let has_changes = partitions
            .iter()
            .any(|(key, held)| backup.participant.has_changed(*key, &held.log, || Duration::ZERO));
        backup.held = Some(HeldPartitions { hold, partitions });
        let oldest = backup.needs.oldest().map(Into::into);
        let held = v1::HighWatermarksHeld {
            has_changes,
            oldest,
            ..Default::default()
        };
        self.report(hold, Report::Held(held));
    }

    /// Lets the high watermarks go on. If the restore point is taken, this broker stores its part.
    fn end_hold(&mut self, hold: u64, taken: Option<v1::TakenRestorePoint>) {
        let now = self.ctx.mono(self.node.addr());
        let Some(process) = &mut self.node.process else {
            return;
        };
        process.backup.begun.take_if(|(begun, _)| *begun == hold);
        let held = process.backup.held.take_if(|held| held.hold == hold);
        let held = held.filter(|_| process.exchange.grants.resume_high_watermarks(now));
        process.backup.upload = None;
        let due = process.backup.participant.due_copies();
        process.backup.copies.extend(due.into_iter().map(LogCopy::new));
        for key in self.node.partitions() {
            self.node.tick(self.ctx, key);
        }
        let Some(taken) = taken else { return };
        match (held, &mut self.node.process) {
            (Some(held), Some(process)) => {
                process.backup.upload = Some(PartUpload::new(now, taken, held));
            }
            _ => self.report(hold, Report::Obstacle("the hold was too short".to_owned())),
        }
    }
}

/// How long backups need tombstones.
pub(super) fn tombstone_retention(node: &BrokerNode, ctx: &NodeContext) -> Duration {
    let point = node.image().and_then(Image::restore_point);
    let last = point.and_then(|point| point.stored);
    let last = last.map(|stored| WallMs(stored.time_ms));
    let is_backed_up = ctx.scenario == Scenario::Backups && !ctx.is_without(Mutant::BackupTombstones);
    let last = last.filter(|_| is_backed_up);
    TOMBSTONES.retention(is_backed_up, last, ctx.wall(node.addr()))
}
