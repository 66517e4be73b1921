//! A broker's part in restore points, as in `crates/services/broker-backups/src/backup` without tasks.

mod part;

use std::collections::BTreeMap;
use std::time::Duration;

use strom_metadata::Image;
use strom_proto::v1;
use strom_proto::v1::restore_point_command::Command;
use strom_proto::v1::restore_point_report::Report;
use strom_remote_log::backup::{PartitionProgress, ReportedPartition, TombstoneTimes, decode_report};
use strom_types::{BrokerId, LeaderEpoch, MetadataOffset, Offset, TopicIdPartition, WallMs};

use super::BrokerNode;
use crate::controller_client::controller;
use crate::message::{Body, ControllerRequest};
use crate::mutants::Mutant;
use crate::network::Link;
use crate::node_context::NodeContext;
use crate::scenario::Scenario;

use part::PartUpload;

const HOLD_MAX: Duration = Duration::from_millis(100);
/// Restore points whose parts are kept.
const RESTORE_POINTS_MAX: usize = 2;
/// Production's times, shortened.
const TOMBSTONES: TombstoneTimes = TombstoneTimes {
    continued_for: Duration::from_secs(4),
    clock_difference_max: Duration::from_secs(1),
};

#[derive(Default)]
pub(super) struct Backup {
    /// The stream to the active controller.
    stream: Option<Link>,
    /// A hold that begins once this broker has the metadata.
    begun: Option<(u64, v1::BeginHold)>,
    held: Option<HeldPartitions>,
    upload: Option<PartUpload>,
    /// What was uploaded for a restore point that may not be stored yet.
    uploaded: Option<(MetadataOffset, Progress)>,
    progress: Progress,
    /// The parts of restore points that this broker writes.
    parts: BTreeMap<MetadataOffset, BTreeMap<BrokerId, Partitions>>,
    /// The metadata at the last restore point.
    image: Option<Image>,
}

type Partitions = BTreeMap<TopicIdPartition, ReportedPartition>;
type Progress = BTreeMap<TopicIdPartition, LedProgress>;

/// What a leader remembers of its partition. It is valid in one leader epoch.
#[derive(Clone)]
struct LedProgress {
    end: HeldEnd,
    progress: PartitionProgress,
}

/// The partitions that this broker led when the high watermarks stood still.
struct HeldPartitions {
    hold: u64,
    /// The last restore point in the object store.
    stored: Option<v1::StoredRestorePoint>,
    ends: BTreeMap<TopicIdPartition, HeldEnd>,
}

#[derive(Clone, Copy, PartialEq)]
struct HeldEnd {
    leader_epoch: LeaderEpoch,
    log_start: Offset,
    end: Offset,
}

impl Backup {
    pub(super) fn applied(&mut self, image: &Image) {
        if image
            .restore_point()
            .is_some_and(|point| point.index == image.index)
        {
            self.image = Some(image.clone());
        }
    }

    /// Compaction must not pass this offset while a restore point needs the partition's records.
    pub(super) fn compactable_end(&self, key: TopicIdPartition) -> Offset {
        let uploading = self.upload.as_ref().and_then(PartUpload::unread);
        let held = [self.held.as_ref(), uploading].into_iter().flatten();
        let ends = held.filter_map(|held| Some(held.ends.get(&key)?.end));
        ends.min().unwrap_or(Offset::MAX)
    }

    /// Takes the part of a broker for a restore point that this one writes.
    pub(super) fn collect(&mut self, part: &v1::RestorePointPart) {
        if let Ok(partitions) = decode_report(part) {
            let of_point = self.parts.entry(MetadataOffset(part.index)).or_default();
            of_point.insert(BrokerId(part.broker_id), partitions);
            while self.parts.len() > RESTORE_POINTS_MAX {
                self.parts.pop_first();
            }
        }
    }

    /// Leaders continue after the last stored restore point if they have taken part in it.
    fn follow_stored(&mut self, stored: Option<&v1::StoredRestorePoint>) {
        self.upload = None;
        let index = stored.map(|stored| MetadataOffset(stored.index));
        if let Some((_, progress)) = self.uploaded.take().filter(|(at, _)| Some(*at) == index) {
            self.progress = progress;
        }
    }

    fn has_changed(&self, (key, end): (&TopicIdPartition, &HeldEnd)) -> bool {
        self.progress.get(key).is_none_or(|known| known.end != *end)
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
            self.hold();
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
        let to = controller(process.controller_session.search.target());
        let is_open = |link: Link| link.to == to && !self.ctx.is_broken(link);
        if process.backup.stream.is_some_and(is_open) {
            return;
        }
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

    pub(super) fn obey(&mut self, command: v1::RestorePointCommand) {
        let hold = command.hold;
        match command.command {
            Some(Command::Begin(begin)) => {
                if let Some(process) = &mut self.node.process {
                    process.backup.begun = Some((hold, begin));
                }
                self.hold();
            }
            Some(Command::End(end)) => self.end_hold(hold, end.taken),
            None => {}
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
        process.backup.follow_stored(begin.stored.as_ref());
        process.lease.pause_high_watermarks(now + HOLD_MAX);
        let logs = &self.node.disk.logs;
        let ends = process.partitions.iter().filter_map(|(key, partition)| {
            let (leader_epoch, end) = partition.replica.restore_point_end()?;
            let log_start = logs.get(key)?.start();
            let held = HeldEnd {
                leader_epoch,
                log_start,
                end,
            };
            Some((*key, held))
        });
        let ends: BTreeMap<_, _> = ends.collect();
        let has_changes = ends.iter().any(|end| process.backup.has_changed(end));
        process.backup.held = Some(HeldPartitions {
            hold,
            stored: begin.stored,
            ends,
        });
        self.report(hold, Report::Held(v1::HighWatermarksHeld { has_changes }));
    }

    /// Lets the high watermarks go on. If the restore point is taken, this broker stores its part.
    fn end_hold(&mut self, hold: u64, taken: Option<v1::TakenRestorePoint>) {
        let now = self.ctx.mono(self.node.addr());
        let Some(process) = &mut self.node.process else {
            return;
        };
        process.backup.begun.take_if(|(begun, _)| *begun == hold);
        let held = process.backup.held.take_if(|held| held.hold == hold);
        let held = held.filter(|_| process.lease.resume_high_watermarks(now));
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
