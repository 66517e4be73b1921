//! Restore points: moments of the whole cluster. All brokers stop their high watermarks, a record is committed, and all
//! go on. So everything that was visible before the record belongs to the restore point, and nothing that was appended
//! after it. Then the brokers store it.
//!
//! The brokers are first asked whether they are ready, so that a slow one does not stop the others in vain. The hold
//! relies on none of these answers.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use strom_proto::v1;
use strom_proto::v1::restore_point_command::Command;
use strom_proto::v1::restore_point_report::Report;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono, WallMs};

use super::failed_points::FailedPoints;
use super::hold_limit::HoldLimit;
use super::hold_obstacles::hold_obstacle;
use super::model::{BrokerCommand, RestorePointStatus};
use super::stored_points::{StoredPoint, StoredPoints};
use crate::commands::ControllerSettings;
use crate::features::{POSTPONED_PARTITIONS_LEVEL, PREPARED_HOLDS_LEVEL};
use crate::image::Image;
use crate::liveness::brokers_to_hold;
use crate::topic_settings::ClusterConfigs;

/// Brokers have this time to connect to a new active controller.
const CONNECT_MAX: Duration = Duration::from_secs(1);

strom_types::switchable_rules! {
    /// Every broker in service stops its high watermarks.
    hold_all_brokers,
    /// No other metadata changes between the first hold and the record.
    freeze_metadata,
    /// The high watermarks go on only once the record is committed.
    release_after_record,
}

fn connection_lost(broker: BrokerId) -> String {
    format!("broker {broker} has lost its connection to the active controller")
}

#[derive(Debug)]
enum Phase {
    Idle,
    /// High watermarks and the metadata still advance.
    Preparing {
        /// Brokers that are not ready yet.
        waiting: BTreeSet<BrokerId>,
        until: Mono,
    },
    Holding {
        /// Brokers that have not stopped their high watermarks yet.
        waiting: BTreeSet<BrokerId>,
        has_changes: bool,
        until: Mono,
    },
    /// The record is in flight.
    Recording(v1::RestorePointRecord),
    Storing {
        point: StoredPoint,
        until: Mono,
    },
}

/// What the core may do besides.
#[derive(PartialEq, Debug)]
pub(super) enum MetadataWork {
    Continue,
    /// High watermarks stand still, so no metadata may change.
    Wait,
    /// Commit this record alone.
    Commit(v1::RestorePointRecord),
}

/// The inputs of a decision.
pub(super) struct RestorePointContext<'a> {
    pub(super) image: &'a Image,
    pub(super) settings: &'a ControllerSettings,
    pub(super) now: Mono,
    pub(super) wall: WallMs,
    /// A deletion needs this restore point, even if nothing has changed.
    pub(super) is_awaited: bool,
}

pub(super) struct RestorePoints {
    rules: Rules,
    /// Brokers with a stream to this controller.
    connected: BTreeMap<BrokerId, BrokerEpoch>,
    phase: Phase,
    /// Identifies the current attempt.
    hold: u64,
    hold_limit: HoldLimit,
    /// The brokers that take part in it.
    brokers: Vec<BrokerId>,
    writer: Option<BrokerId>,
    /// Whether its leaders may postpone partitions.
    allows_postponing: bool,
    /// When to take the next one. `None` while backups are disabled.
    due: Option<Mono>,
    failed: FailedPoints,
    is_enabled: bool,
    /// Since when this controller has known that.
    enabled_at: Option<WallMs>,
    interval: Duration,
    /// The last entry that changed anything but restore points.
    changed_at: MetadataOffset,
    stored: StoredPoints,
    /// A restore point that may still be stored, and its hold.
    given_up: Option<(u64, StoredPoint)>,
    /// Passed on from the broker that cleans up the backup to all others.
    oldest: Option<v1::StoredRestorePoint>,
    commands: Vec<BrokerCommand>,
}

impl RestorePoints {
    pub(super) fn new(rules: Rules) -> Self {
        RestorePoints {
            rules,
            connected: BTreeMap::new(),
            phase: Phase::Idle,
            hold: 0,
            hold_limit: HoldLimit::default(),
            brokers: Vec::new(),
            writer: None,
            allows_postponing: false,
            due: None,
            failed: FailedPoints::default(),
            is_enabled: false,
            enabled_at: None,
            interval: Duration::ZERO,
            changed_at: MetadataOffset(0),
            stored: StoredPoints::default(),
            given_up: None,
            oldest: None,
            commands: Vec::new(),
        }
    }

    /// This controller begins to lead.
    pub(super) fn restart(&mut self, image: &Image, settings: &ControllerSettings, now: Mono) {
        let last = image.restore_point();
        self.reset();
        self.configure(image, settings);
        self.due = self.is_enabled.then_some(now + CONNECT_MAX);
        self.changed_at = match last {
            Some(last) if last.index == image.index => last.metadata,
            _ => image.index,
        };
        self.stored = StoredPoints::new(image);
        self.enabled_at = None;
        self.given_up = None;
    }

    /// The leadership has ended. The brokers end their holds by themselves.
    pub(super) fn reset(&mut self) {
        self.phase = Phase::Idle;
        self.hold_limit.cancel();
        self.commands.clear();
        self.failed = FailedPoints::default();
    }

    pub(super) fn connected(&mut self, broker: BrokerId, epoch: BrokerEpoch, now: Mono) {
        if self.connected.contains_key(&broker) {
            // Reports on its last stream may be lost.
            self.disconnected(broker, now);
        }
        self.connected.insert(broker, epoch);
    }

    pub(super) fn disconnected(&mut self, broker: BrokerId, now: Mono) {
        self.connected.remove(&broker);
        let is_over = matches!(self.phase, Phase::Idle | Phase::Recording(_));
        if !is_over && self.brokers.contains(&broker) {
            self.fail(now, connection_lost(broker));
        }
    }

    pub(super) fn take_commands(&mut self) -> Vec<BrokerCommand> {
        take(&mut self.commands)
    }

    /// Takes the next restore point at this time, unless it is due earlier.
    pub(super) fn take_by(&mut self, latest: Mono) {
        self.due = self.due.map(|due| due.min(latest));
    }

    pub(super) fn is_holding(&self) -> bool {
        matches!(self.phase, Phase::Holding { .. })
    }

    pub(super) fn stored(&self) -> &StoredPoints {
        &self.stored
    }

    /// When [`advance`](Self::advance) has something to do.
    pub(super) fn next_wakeup(&self) -> Option<Mono> {
        match &self.phase {
            Phase::Idle => self.due,
            Phase::Preparing { until, .. } | Phase::Holding { until, .. } | Phase::Storing { until, .. } => {
                Some(*until)
            }
            Phase::Recording(_) => None,
        }
    }

    pub(super) fn status(&self, wall: WallMs) -> RestorePointStatus {
        if !self.is_enabled {
            return RestorePointStatus::default();
        }
        RestorePointStatus {
            age: self.stored.exact_until().map(|until| wall.since(until)),
            enabled_for: self.enabled_at.map(|at| wall.since(at)),
            interval: self.interval,
            obstacle: self.failed.obstacle(),
            postponed: self.stored.postponed().cloned(),
        }
    }

    /// Call this while no metadata change is in flight.
    pub(super) fn advance(&mut self, at: &RestorePointContext<'_>) -> MetadataWork {
        match &self.phase {
            Phase::Idle if self.due.is_some_and(|due| due <= at.now) => self.begin(at),
            Phase::Preparing { waiting, .. } if waiting.is_empty() => self.begin(at),
            Phase::Holding { waiting, .. } if waiting.is_empty() => return self.record(at),
            Phase::Preparing { waiting, until } | Phase::Holding { waiting, until, .. }
                if *until <= at.now =>
            {
                let silent: Vec<String> = waiting.iter().map(ToString::to_string).collect();
                let silent = silent.join(", ");
                self.fail(at.now, format!("no answer in time from broker {silent}"));
            }
            Phase::Storing { until, .. } if *until <= at.now => {
                self.failed.note_timeout();
                self.fail(
                    at.now,
                    "the brokers have not stored the last restore point in time".to_owned(),
                );
            }
            _ => {}
        }
        match &self.phase {
            Phase::Holding { .. } if self.rules.freeze_metadata => MetadataWork::Wait,
            _ => MetadataWork::Continue,
        }
    }

    fn configure(&mut self, image: &Image, settings: &ControllerSettings) {
        let configs = ClusterConfigs::of(image, &settings.static_configs);
        self.is_enabled = configs.broker_bool("strom.backup.enable");
        let interval = u64::try_from(configs.broker_int("strom.backup.interval.ms")).unwrap_or(1);
        self.interval = Duration::from_millis(interval);
    }

    /// Begins the preparation or the hold. The metadata may change in between, so both check it.
    fn begin(&mut self, at: &RestorePointContext<'_>) {
        self.configure(at.image, at.settings);
        self.enabled_at = self.is_enabled.then(|| self.enabled_at.unwrap_or(at.wall));
        if !self.is_enabled {
            self.hold_limit.cancel();
            (self.phase, self.due) = (Phase::Idle, None);
            return;
        }
        self.brokers = brokers_to_hold(at.image);
        if let Some(obstacle) = hold_obstacle(at.image, &self.brokers, &self.connected) {
            return self.fail(at.now, obstacle);
        }
        if !self.rules.hold_all_brokers {
            self.brokers.pop();
        }
        let hold_max = self.hold_limit.begin(at.image, at.now);
        let hold_max_ms = u32::try_from(hold_max.as_millis()).unwrap_or(u32::MAX);
        let (waiting, until) = (self.brokers.iter().copied().collect(), at.now + hold_max);
        let metadata_index = at.image.index.get();
        if matches!(self.phase, Phase::Idle) {
            self.hold += 1;
            if at.image.feature_level() >= PREPARED_HOLDS_LEVEL {
                self.phase = Phase::Preparing { waiting, until };
                return self.send(&Command::Prepare(v1::PrepareHold {
                    metadata_index,
                    hold_max_ms,
                }));
            }
        }
        // Most obstacles end within seconds, and a complete restore point is worth that wait.
        let is_lasting = self.failed.obstacle().is_some() || self.stored.postponed().is_some();
        self.allows_postponing = is_lasting && at.image.feature_level() >= POSTPONED_PARTITIONS_LEVEL;
        self.due = Some(at.now + self.interval);
        self.phase = Phase::Holding {
            waiting,
            has_changes: false,
            until,
        };
        self.send(&Command::Begin(v1::BeginHold {
            metadata_index,
            stored: self.stored.last(),
            oldest: self.oldest,
            hold_max_ms,
        }));
    }

    /// All high watermarks stand still.
    fn record(&mut self, at: &RestorePointContext<'_>) -> MetadataWork {
        let has_changes = matches!(
            self.phase,
            Phase::Holding {
                has_changes: true,
                ..
            }
        );
        if !has_changes && !at.is_awaited && self.stored.extend(self.changed_at, at.wall) {
            self.hold_limit.end(at.now);
            self.end_hold(None);
            self.succeed();
            return MetadataWork::Continue;
        }
        let record = v1::RestorePointRecord {
            time_ms: at.wall.0,
            metadata_index: self.changed_at.get(),
            stored: self.stored.last(),
            index: 0,
        };
        self.phase = Phase::Recording(record);
        if !self.rules.release_after_record {
            let index = MetadataOffset(at.image.index.get() + 1);
            self.end_hold(Some((index, &record)));
        }
        MetadataWork::Commit(record)
    }

    /// An entry was committed.
    pub(super) fn committed(&mut self, index: MetadataOffset, now: Mono) {
        let Phase::Recording(record) = self.phase else {
            self.changed_at = index;
            // This entry may have enabled backups.
            self.due = self.due.or(Some(now));
            return;
        };
        self.hold_limit.end(now);
        self.phase = Phase::Storing {
            point: StoredPoint {
                id: self.id_of(index, &record),
                metadata: Some(MetadataOffset(record.metadata_index)),
            },
            until: now + self.failed.store_max(),
        };
        if self.rules.release_after_record {
            self.end_hold(Some((index, &record)));
        }
        // It may not have received the command.
        let mut brokers = self.brokers.iter().copied();
        let gone = brokers.find(|id| !self.connected.contains_key(id));
        if let Some(gone) = gone {
            self.fail(now, connection_lost(gone));
        }
    }

    /// The record was not committed.
    pub(super) fn refused(&mut self, now: Mono) {
        if matches!(self.phase, Phase::Recording(_)) {
            self.fail(
                now,
                "the controllers could not commit the restore point".to_owned(),
            );
        }
    }

    pub(super) fn report(&mut self, broker: BrokerId, report: v1::RestorePointReport, now: Mono) {
        let is_current = report.hold == self.hold && self.brokers.contains(&broker);
        match (report.report, &mut self.phase) {
            (Some(Report::Ready(_)), Phase::Preparing { waiting, .. }) if is_current => {
                self.hold_limit.record_ready(now);
                waiting.remove(&broker);
            }
            (
                Some(Report::Held(held)),
                Phase::Holding {
                    waiting, has_changes, ..
                },
            ) if is_current => {
                waiting.remove(&broker);
                *has_changes |= held.has_changes;
                self.oldest = self
                    .oldest
                    .into_iter()
                    .chain(held.oldest)
                    .max_by_key(|id| id.index);
            }
            (
                Some(Report::Obstacle(reason)),
                Phase::Preparing { .. } | Phase::Holding { .. } | Phase::Storing { .. },
            ) if is_current => {
                self.fail(now, format!("broker {broker}: {reason}"));
            }
            (Some(Report::Stored(stored)), Phase::Storing { point, .. }) if is_current => {
                let point = *point;
                self.stored.add(point, stored);
                self.send(&Command::Stored(point.id));
                self.succeed();
            }
            // During a hold, the brokers already know which restore point the next one continues.
            (Some(Report::Stored(stored)), Phase::Idle | Phase::Preparing { .. } | Phase::Storing { .. }) => {
                if let Some((_, point)) = self.given_up.take_if(|(hold, _)| *hold == report.hold) {
                    self.stored.add(point, stored);
                }
            }
            _ => {}
        }
    }

    fn succeed(&mut self) {
        self.phase = Phase::Idle;
        self.failed = FailedPoints::default();
    }

    fn fail(&mut self, now: Mono, obstacle: String) {
        self.hold_limit.end(now);
        match self.phase {
            Phase::Holding { .. } | Phase::Recording(_) => self.end_hold(None),
            Phase::Storing { point, .. } => {
                // The other brokers stop their uploads. It does no harm if it is stored after all.
                self.end_hold(None);
                self.given_up = Some((self.hold, point));
            }
            Phase::Idle | Phase::Preparing { .. } => {}
        }
        self.phase = Phase::Idle;
        // Perhaps the writer cannot reach the object store.
        self.writer = self.next_writer();
        self.due = Some(now + self.failed.add(obstacle, self.interval));
    }

    fn next_writer(&self) -> Option<BrokerId> {
        let after = |id: &&BrokerId| Some(**id) > self.writer;
        self.brokers.iter().find(after).or(self.brokers.first()).copied()
    }

    /// The writer stays the same while it works, because it knows the last restore point.
    fn chosen_writer(&mut self) -> Option<BrokerId> {
        if !self.writer.is_some_and(|writer| self.brokers.contains(&writer)) {
            self.writer = self.next_writer();
        }
        self.writer
    }

    fn end_hold(&mut self, taken: Option<(MetadataOffset, &v1::RestorePointRecord)>) {
        let writer = self.chosen_writer().map_or(-1, BrokerId::get);
        let taken = taken.map(|(index, record)| v1::TakenRestorePoint {
            id: Some(self.id_of(index, record)),
            metadata_index: record.metadata_index,
            interval_ms: i64::try_from(self.interval.as_millis()).unwrap_or(i64::MAX),
            broker_ids: self.brokers.iter().map(|id| id.get()).collect(),
            writer,
            allows_postponing: self.allows_postponing,
        });
        self.send(&Command::End(v1::EndHold { taken }));
    }

    fn id_of(&self, index: MetadataOffset, record: &v1::RestorePointRecord) -> v1::StoredRestorePoint {
        v1::StoredRestorePoint {
            index: index.get(),
            time_ms: record.time_ms,
            previous_until_ms: self.stored.exact_until().map_or(0, |until| until.0),
        }
    }

    fn send(&mut self, command: &Command) {
        let commands = self.brokers.iter().map(|broker| BrokerCommand {
            broker: *broker,
            command: v1::RestorePointCommand {
                hold: self.hold,
                command: Some(command.clone()),
            },
        });
        self.commands.extend(commands);
    }
}
