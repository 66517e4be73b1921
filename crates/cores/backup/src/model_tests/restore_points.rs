//! The model's controller, and what its brokers do for a restore point: parts, copies and the write.

mod cleanup;

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use strom_remote_log::epochs::EpochEntry;
use strom_remote_log::model_store::RECORD_BYTES;
use strom_remote_log::{Event, RemoteLog};
use strom_types::{BrokerId, MetadataOffset, Offset, TopicIdPartition, WallMs};

use super::partition::{Partition, Snapshot, number_of};
use super::world::{CONTROLLER_CLOCK, STORE_CLOCK, World};
use crate::{
    Backlog, BackupLimits, BackupNeeds, BackupUse, CollectedParts, CopyJob, FullLogUpload, IncrementSection,
    IncrementsId, LogDetails, PartReport, Participant, PlannedPart, PreviousPoint, RestorePoint,
    RestorePointHead, RestorePointId, TombstoneTimes,
};

const RETENTION: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_secs(3);
/// If nothing changes, restore points have this distance.
const UNCHANGED_MAX_MS: i64 = 12_000;

pub(super) fn limits() -> BackupLimits {
    BackupLimits {
        increments_bytes_max: 15 * RECORD_BYTES,
        copy_bytes_min: 6 * RECORD_BYTES,
        copy_interval: Duration::from_secs(20),
        tombstones: TombstoneTimes {
            continued_for: Duration::from_secs(30),
            clock_difference_max: Duration::from_secs(6),
        },
    }
}

fn broker_id(broker: usize) -> BrokerId {
    BrokerId(i32::try_from(broker).unwrap())
}

/// A restore point whose record is committed.
struct Attempt {
    id: RestorePointId,
    turn: u64,
    metadata: MetadataOffset,
    writer: usize,
    allows_postponing: bool,
    /// `None` for a partition without a leader.
    logs: BTreeMap<TopicIdPartition, Option<Rc<Snapshot>>>,
}

pub(super) struct WrittenPoint {
    pub(super) point: Arc<RestorePoint>,
    turn: u64,
    /// What a restore must return.
    pub(super) logs: BTreeMap<TopicIdPartition, Rc<Snapshot>>,
}

pub(super) struct Controller {
    last_attempt: Option<MetadataOffset>,
    /// The stored restore point that the last record names. A failover forgets newer ones.
    pub(super) recorded: Option<RestorePointId>,
    stored: Option<RestorePointId>,
    stored_metadata: Option<MetadataOffset>,
    unchanged_until: WallMs,
    storing: Option<Rc<Attempt>>,
    given_up: Option<RestorePointId>,
    oldest: Option<RestorePointId>,
    writer: usize,
    due: u64,
}

impl Controller {
    pub(super) fn new(last_attempt: Option<MetadataOffset>, recorded: Option<RestorePointId>) -> Self {
        Controller {
            last_attempt,
            recorded,
            stored: recorded,
            stored_metadata: None,
            unchanged_until: WallMs(0),
            storing: None,
            given_up: None,
            oldest: None,
            writer: 0,
            due: 0,
        }
    }

    pub(super) fn usage(&self) -> BackupUse {
        BackupUse {
            is_enabled: true,
            last_attempt: self.last_attempt,
        }
    }

    pub(super) fn fail_over(&mut self) {
        *self = Controller::new(self.last_attempt, self.recorded);
    }

    fn is_storing(&self, id: RestorePointId) -> bool {
        self.storing.as_ref().is_some_and(|attempt| attempt.id == id)
    }
}

pub(super) struct Broker {
    started_at: u64,
    participant: Participant,
    pub(super) needs: BackupNeeds,
    /// The next hold aborts the work for it.
    attempt: Option<RestorePointId>,
    previous: Option<Rc<WrittenPoint>>,
    parts: CollectedParts,
    cleanup_at: u64,
}

impl Broker {
    pub(super) fn new(started_at: u64) -> Self {
        Broker {
            started_at,
            participant: Participant::new(limits()),
            needs: BackupNeeds::default(),
            attempt: None,
            previous: None,
            parts: CollectedParts::default(),
            cleanup_at: 0,
        }
    }
}

struct Details<'a>(&'a Snapshot, &'a Partition);

impl LogDetails for Details<'_> {
    type Error = !;

    fn leader_epochs(&self) -> Result<Vec<EpochEntry>, !> {
        Ok(self.0.local.epochs.clone())
    }

    fn bytes(&self, offsets: Range<Offset>) -> Result<u64, !> {
        Ok(self.0.read(&offsets).len() as u64 * RECORD_BYTES)
    }

    fn last_stable_offset(&self) -> Offset {
        self.0.held.end
    }

    fn segments_reach(&self, from: Offset, at: MetadataOffset) -> Offset {
        self.1
            .remote
            .as_ref()
            .map_or(from, |remote| remote.segments_reach(from, at))
    }

    fn gaps_end(&self) -> Offset {
        self.1.remote.as_ref().map_or(0, RemoteLog::gaps_end)
    }

    fn compacted_end(&self) -> Offset {
        self.0.local.compacted_end
    }
}

/// The controller.
impl World {
    pub(super) fn turn_controller(&mut self) {
        match self.controller.storing.as_ref().map(|attempt| attempt.turn) {
            Some(since) if since + 7 < self.turn => self.give_up(),
            None if self.controller.due <= self.turn => self.hold(),
            _ => {}
        }
    }

    pub(super) fn give_up(&mut self) {
        if let Some(attempt) = self.controller.storing.take() {
            self.trace(format_args!("the controller gives up {:?}", attempt.id));
            self.controller.given_up = Some(attempt.id);
            self.controller.writer = (attempt.writer + 1) % self.brokers.len();
            self.controller.due = self.turn + 1 + self.rng.below(3);
        }
    }

    fn hold(&mut self) {
        let (stored, time) = (self.controller.stored, self.wall(CONTROLLER_CLOCK));
        self.controller.due = self.turn + INTERVAL.as_secs();
        let oldest = self.controller.oldest.filter(|_| !self.store_fails());
        let oldest = oldest.and_then(|id| self.points.get(&id));
        for broker in &mut self.brokers {
            if let Some((oldest, _)) = oldest {
                broker.needs.advance(&oldest.point);
            }
            self.controller.oldest = self.controller.oldest.max(broker.needs.oldest());
            broker.attempt = None;
            broker.participant.begin_hold(stored);
        }
        let existing = self
            .partitions
            .iter()
            .filter(|partition| partition.removed_at.is_none());
        let logs: BTreeMap<_, _> = existing.map(|one| (one.key, one.hold().map(Rc::new))).collect();
        let has_changes = logs.iter().any(|(key, log)| {
            log.as_ref().is_some_and(|log| {
                self.brokers[log.leader]
                    .participant
                    .has_changed(*key, &log.held, || Duration::ZERO)
            })
        });
        if self.happens("DeleteRecords in a hold", 80) {
            let number = self.choose_partition();
            self.delete_records(number);
        }
        for broker in 0..self.brokers.len() {
            for job in self.brokers[broker].participant.due_copies() {
                self.copy(broker, job);
            }
        }
        if self.happens("failed holds", 50) {
            return;
        }
        let is_recent =
            stored.is_some_and(|stored| (0..UNCHANGED_MAX_MS).contains(&(time.0 - stored.time.0)));
        if !has_changes && is_recent && self.controller.stored_metadata == Some(self.changed_at) {
            self.controller.unchanged_until = time;
            return;
        }
        self.index = MetadataOffset(self.index.get() + 1);
        let previous_until = stored.map(|stored| stored.time.max(self.controller.unchanged_until));
        let id = RestorePointId {
            index: self.index,
            time,
            previous_until,
        };
        let (metadata, writer) = (self.changed_at, self.controller.writer);
        let attempt = Rc::new(Attempt {
            id,
            turn: self.turn,
            metadata,
            writer,
            allows_postponing: self.rng.chance(70),
            logs,
        });
        self.trace(format_args!("{id:?} continues {stored:?}"));
        (self.controller.last_attempt, self.controller.recorded) = (Some(id.index), stored);
        self.controller.storing = Some(attempt.clone());
        for broker in 0..self.brokers.len() {
            self.brokers[broker].attempt = Some(id);
            self.work_on(broker, attempt.clone(), move |world, attempt| {
                world.store_part(broker, attempt)
            });
        }
    }

    fn on_stored(&mut self, id: RestorePointId, metadata: MetadataOffset) {
        if self.controller.is_storing(id) {
            self.controller.storing = None;
            self.count("restore points");
        } else if self
            .controller
            .given_up
            .take_if(|given_up| *given_up == id)
            .is_some()
        {
            self.count("late reports");
        } else {
            return;
        }
        let controller = &mut self.controller;
        if controller.stored < Some(id) {
            (controller.stored, controller.stored_metadata) = (Some(id), Some(metadata));
            controller.unchanged_until = id.time;
        }
    }
}

/// The brokers.
impl World {
    /// Runs a task soon, unless the broker restarts first.
    fn spawn(&mut self, broker: usize, task: impl FnOnce(&mut World) + 'static) {
        let started_at = self.brokers[broker].started_at;
        self.later(2, move |world| {
            if world.brokers[broker].started_at == started_at {
                task(world);
            }
        });
    }

    /// `work` returns `None` if the restore point fails.
    fn work_on(
        &mut self,
        broker: usize,
        attempt: Rc<Attempt>,
        work: impl FnOnce(&mut World, &Rc<Attempt>) -> Option<()> + 'static,
    ) {
        self.spawn(broker, move |world| {
            let fails = world.brokers[broker].attempt == Some(attempt.id) && work(world, &attempt).is_none();
            if fails && world.controller.is_storing(attempt.id) {
                world.give_up();
            }
        });
    }

    fn store_part(&mut self, broker: usize, attempt: &Rc<Attempt>) -> Option<()> {
        let logs = attempt
            .logs
            .iter()
            .filter_map(|(key, log)| Some((*key, log.as_deref()?)));
        let led: BTreeMap<TopicIdPartition, &Snapshot> =
            logs.filter(|(_, log)| log.leader == broker).collect();
        let participant = &self.brokers[broker].participant;
        let reads = broker == attempt.writer
            || participant.needs_previous(led.iter().map(|(key, log)| (*key, &log.held)));
        let stored = participant.stored();
        let found = stored.and_then(|id| Some(self.points.get(&id)?.0.clone()));
        let previous = match &found {
            _ if stored.is_some() && !reads => PreviousPoint::Remembered,
            _ if stored.is_some() && self.store_fails() => return None,
            Some(found) => PreviousPoint::Read(found.point.clone()),
            None => PreviousPoint::Missing,
        };
        self.brokers[broker].previous = found;
        let mut planner = self.brokers[broker].participant.planner(attempt.id, previous);
        for (key, log) in &led {
            if self.happens("unreadable logs", 20) {
                continue;
            }
            let (partition, mut held) = (&mut self.partitions[number_of(*key)], log.held);
            (partition.epoch == held.leader_epoch).then_some(())?;
            if log.lacks_log_start {
                let Some(log_start) = partition.log_start(held.log_start) else {
                    continue;
                };
                held.log_start = log_start;
            }
            partition.deleted_end = partition.deleted_end.max(held.log_start);
            planner.add(*key, held, &Details(log, partition)).unwrap();
        }
        let (part, backlog) = planner.finish();
        if backlog.bytes > 0 {
            self.reduce(broker, backlog);
            attempt.allows_postponing.then_some(())?;
        }
        let report = part.report(self.upload(broker, &part, &led)?);
        self.trace(format_args!("broker {broker}: {report:?}"));
        self.brokers[broker].participant.uploaded(part);
        let ids: Vec<i32> = (0..self.brokers.len())
            .map(|broker| broker_id(broker).get())
            .collect();
        let parts = &mut self.brokers[attempt.writer].parts;
        parts.add(broker_id(broker), report);
        if let Some(parts) = parts.take(attempt.id.index, &ids) {
            self.work_on(attempt.writer, attempt.clone(), move |world, attempt| {
                world.write(attempt, parts)
            });
        }
        Some(())
    }

    fn reduce(&mut self, broker: usize, backlog: Backlog) {
        self.count("backlogs");
        for key in backlog.segments {
            self.report_changes(number_of(key));
            self.step(number_of(key), Event::UploadRequested);
        }
        for job in backlog.copies {
            if self.brokers[broker].participant.begin_copy(job) {
                self.copy(broker, job);
            }
        }
    }

    fn upload(
        &mut self,
        broker: usize,
        part: &PlannedPart,
        led: &BTreeMap<TopicIdPartition, &Snapshot>,
    ) -> Option<Vec<IncrementsId>> {
        let mut ids = Vec::new();
        for object in part.objects(1) {
            let id = IncrementsId {
                index: part.id().index,
                broker: broker_id(broker),
                uuid: self.uuid(),
                compacted: object.compacted,
            };
            self.trace(format_args!("broker {broker} uploads {object:?}"));
            let mut sections = Vec::new();
            for increment in object.increments {
                let (key, offsets) = (increment.partition, increment.offsets);
                (offsets.start >= led[&key].local.start).then_some(())?;
                let records = led[&key].read(&offsets);
                sections.push((
                    IncrementSection::new(key, offsets, 0..1, &increment.leader_epochs),
                    records,
                ));
            }
            self.request(move |world| drop(world.increments.insert(id, sections)))
                .then_some(())?;
            ids.push(id);
        }
        Some(ids)
    }

    fn copy(&mut self, broker: usize, job: CopyJob) {
        let (number, id) = (number_of(job.partition), job.upload_id(self.uuid()));
        self.trace(format_args!("broker {broker}: {job:?} as {id:?}"));
        self.spawn(broker, move |world| {
            let (partition, participant) =
                (&world.partitions[number], &mut world.brokers[broker].participant);
            if partition.epoch != job.leader_epoch || !participant.awaits_copy(&job) {
                return participant.end_copy(&job, None);
            }
            let records = partition.log.read(partition.log.start, job.end);
            let upload = FullLogUpload {
                id,
                bytes: records.len() as u64 * RECORD_BYTES,
                made_at: job.at.time,
            };
            world.spawn(broker, move |world| {
                let is_stored =
                    world.request(move |world| drop(world.partitions[number].copies.insert(id, records)));
                world.brokers[broker]
                    .participant
                    .end_copy(&job, is_stored.then_some(upload));
                world.count("copies");
            });
        });
    }

    fn write(&mut self, attempt: &Attempt, parts: BTreeMap<BrokerId, PartReport>) -> Option<()> {
        let Attempt {
            id,
            turn,
            metadata,
            writer,
            ..
        } = *attempt;
        let previous = self.brokers[writer].previous.take();
        let head = RestorePointHead {
            position: None,
            id,
            metadata,
            interval: INTERVAL,
            retention: RETENTION,
            first_needed: self.brokers[writer].needs.first_increment(),
            allows_postponing: attempt.allows_postponing,
        };
        let existing = attempt.logs.iter().map(|(key, log)| (*key, log.is_some()));
        let previous_point = previous.as_ref().map(|previous| &*previous.point);
        let is_left_out = |key| {
            let partition = self.partitions.iter().find(|partition| partition.key == key);
            partition.is_some_and(|partition| partition.left_out_at.is_some_and(|at| at < id.index))
        };
        let point =
            Arc::new(RestorePoint::compose(&head, existing, is_left_out, parts, previous_point).ok()?);
        if previous_point.is_none_or(|previous| previous.metadata != metadata) {
            self.request(move |world| _ = world.metadata.insert(metadata))
                .then_some(())?;
        }
        let logs = attempt.logs.iter().filter_map(|(key, log)| {
            let known = || previous.as_ref()?.logs.get(key).cloned();
            let reported = log.clone().filter(|_| !point.partitions[key].is_outdated);
            Some((*key, reported.or_else(known)?))
        });
        let written = Rc::new(WrittenPoint {
            point: point.clone(),
            turn,
            logs: logs.collect(),
        });
        let is_stored = self.request(move |world| {
            world.trace(format_args!("the store has {:?}", written.point));
            let now = world.wall(STORE_CLOCK);
            world.points.insert(id, (written, now));
        });
        is_stored.then_some(())?;
        self.later(2, move |world| world.on_stored(id, metadata));
        if self.brokers[writer].cleanup_at <= self.turn {
            self.brokers[writer].cleanup_at = self.turn + 6;
            self.spawn(writer, move |world| _ = world.expire(writer, point));
        }
        Some(())
    }
}
