//! The core of the active controller: it turns queued commands into batches, and commits into replies.

mod cluster_clock;
mod deletions;
mod demotions;
mod directory_reports;
mod failed_points;
mod gateway_leases;
mod heartbeat;
mod hold_limit;
mod in_flight;
mod model;
mod quota_shares;
mod restore_points;
mod safeguard_records;
mod slow_controller;
mod stored_points;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, MetadataOffset, Mono, WallMs};

use crate::commands::{BrokerChange, Command, Context, Outcome, evaluate};
use crate::depositions::Depositions;
use crate::image::{Delta, Image};
use crate::sessions::BrokerSessions;
use deletions::PendingDeletions;
use demotions::Demotions;
use gateway_leases::GatewayLeases;
use in_flight::{Entries, InFlight, Waiting, leaving};
use quota_shares::QuotaShares;
use restore_points::{MetadataWork, RestorePointContext, RestorePoints};
use safeguard_records::SafeguardRecords;
use slow_controller::SlowController;

pub use cluster_clock::CLOCK_SKEW_MS_MAX;
pub use demotions::DemotionTimes;
pub use heartbeat::unconfirmed_heartbeat;
pub use hold_limit::restore_point_hold_max;
pub use model::{Answer, BrokerCommand, CoreConfig, CoreEvent, NextBatch, RequestId, RestorePointStatus};
pub use quota_shares::QUOTA_REPORT_INTERVAL;
pub use restore_points::Rules as RestorePointRules;

struct QueuedCommand {
    command: Command,
    request: Option<RequestId>,
}

/// Bases all decisions on the committed image. So only one batch is in flight at a time, and commands that arrive
/// meanwhile form the next batch. Sessions, leases and the queue are lost with the leadership.
pub struct ControllerCore {
    config: CoreConfig,
    image: Image,
    leading: bool,
    queue: VecDeque<QueuedCommand>,
    in_flight: Option<InFlight>,
    sessions: BrokerSessions,
    gateways: GatewayLeases,
    quotas: QuotaShares,
    restore_points: RestorePoints,
    deletions: PendingDeletions,
    demotions: Demotions,
    safeguards: SafeguardRecords,
    slow_controller: SlowController,
    depositions: Depositions,
    /// Brokers whose change is queued or in flight.
    changing: BTreeSet<BrokerId>,
    /// Brokers that the batch in flight takes out of service. Heartbeats no longer extend their leases.
    leaving: BTreeSet<BrokerId>,
    /// Brokers that lose a leadership with the batch in flight. They get no grants.
    deposed: BTreeSet<BrokerId>,
    /// For each broker in controlled shutdown, the index at which it has lost its leaderships.
    shutdown_at: BTreeMap<BrokerId, MetadataOffset>,
    next_rebalance: Option<Mono>,
}

impl ControllerCore {
    pub fn new(config: CoreConfig) -> Self {
        ControllerCore {
            image: Image::empty(),
            leading: false,
            queue: VecDeque::new(),
            in_flight: None,
            sessions: BrokerSessions::new(config.session_timeout),
            gateways: GatewayLeases::new(config.gateway_grace),
            quotas: QuotaShares::default(),
            restore_points: RestorePoints::new(config.restore_point_rules),
            deletions: PendingDeletions::new(&Image::empty(), Mono(0)),
            demotions: Demotions::new(config.demotion, &Image::empty(), Mono(0)),
            slow_controller: SlowController::new(config.demotion, Mono(0)),
            safeguards: SafeguardRecords::new(&config),
            depositions: Depositions::default(),
            deposed: BTreeSet::new(),
            changing: BTreeSet::new(),
            leaving: BTreeSet::new(),
            shutdown_at: BTreeMap::new(),
            next_rebalance: None,
            config,
        }
    }

    /// The committed image.
    pub fn image(&self) -> &Image {
        &self.image
    }

    pub fn is_leading(&self) -> bool {
        self.leading
    }

    /// This node leads the quorum and has applied all entries of earlier terms to `image`. A new cluster gets
    /// `cluster_id` and `feature_level`.
    pub fn became_leader(&mut self, image: Image, cluster_id: &str, feature_level: i32, now: Mono) {
        self.leading = true;
        self.sessions.restart(&image, now + self.config.handover_grace);
        self.gateways.restart(&image, now);
        self.quotas.restart(now);
        self.restore_points.restart(&image, &self.config.settings, now);
        self.deletions = PendingDeletions::new(&image, now);
        self.demotions = Demotions::new(self.config.demotion, &image, now);
        self.slow_controller = SlowController::new(self.config.demotion, now);
        self.depositions = Depositions::from_snapshot(image.index);
        self.safeguards.restart(&image, now);
        self.image = image;
        self.update_shutdowns();
        self.next_rebalance = self.config.rebalance_interval.map(|interval| now + interval);
        if self.image.cluster_id().is_empty() {
            let id = cluster_id.to_owned();
            self.push(Command::FoundCluster { id, feature_level }, None);
        }
        if self.image.partitions().any(|(_, state)| state.leader.is_none()) {
            self.push(Command::ElectLeaderless, None);
        }
    }

    /// This node no longer leads. The batch in flight may still be committed. Queued commands are not.
    pub fn lost_leadership(&mut self) -> Vec<Answer> {
        self.leading = false;
        self.end_batch();
        self.shutdown_at.clear();
        self.next_rebalance = None;
        self.restore_points.reset();
        let unknown = service_error(
            ErrorCode::Indeterminate,
            "leadership was lost while the change was being committed",
        );
        let mut answers = self.fail_in_flight(&unknown);
        let not_controller = not_controller();
        let queued = self.queue.drain(..).filter_map(|queued| queued.request);
        answers.extend(queued.map(|request| Answer {
            request,
            reply: Err(not_controller.clone()),
        }));
        answers
    }

    /// Queues a command. After an error it was not queued.
    pub fn enqueue(&mut self, command: Command, request: RequestId) -> Result<(), v1::ServiceError> {
        if !self.leading {
            return Err(not_controller());
        }
        if self.queue.len() >= self.config.queue_max {
            return Err(service_error(
                ErrorCode::Overloaded,
                "too many metadata changes are waiting",
            ));
        }
        if let Command::RegisterBroker(registration) = &command {
            self.check_directories(registration);
        }
        self.push(command, Some(request));
        Ok(())
    }

    /// A gateway has opened a stream. It stays in the image while it has one.
    pub fn gateway_connected(&mut self, id: uuid::Uuid) {
        self.gateways.connected(id);
    }

    pub fn gateway_disconnected(&mut self, id: uuid::Uuid, now: Mono) {
        self.gateways.disconnected(id, now);
    }

    /// The broker's process is certainly dead.
    pub fn broker_died(&mut self, id: BrokerId, epoch: BrokerEpoch) {
        self.sessions.mark_dead(id, epoch);
    }

    /// This process was paused until now. There may be unread heartbeats, so no broker is fenced because of the pause.
    pub fn was_away(&mut self, now: Mono) {
        self.sessions.grant_full_sessions(now);
    }

    /// A broker has opened a stream for restore points. Call [`broker_disconnected`](Self::broker_disconnected) when it
    /// ends.
    pub fn broker_connected(&mut self, id: BrokerId, epoch: BrokerEpoch, now: Mono) {
        self.restore_points.connected(id, epoch, now);
    }

    pub fn broker_disconnected(&mut self, id: BrokerId, now: Mono) {
        self.restore_points.disconnected(id, now);
    }

    /// A broker reports how far it is with a restore point.
    pub fn restore_point_report(&mut self, id: BrokerId, report: v1::RestorePointReport, now: Mono) {
        if let Some(latest) = self.deletions.report(&report, now) {
            self.restore_points.take_by(latest);
        }
        self.restore_points.report(id, report, now);
    }

    pub fn restore_point_status(&self, wall: WallMs) -> RestorePointStatus {
        self.restore_points.status(self.safeguards.clock.correct(wall))
    }

    /// Whether no broker gets its grants in time, or most brokers are silent. Call this in every turn, because a slow
    /// controller nearly always has an entry in flight.
    pub fn should_step_down(&mut self, now: Mono) -> bool {
        self.leading && self.slow_controller.take_due(&self.image, now)
    }

    /// Returns the next entry to propose, if none is in flight. It contains either the fencing of one broker, a restore
    /// point, or all queued commands.
    pub fn next_batch(&mut self, now: Mono, wall: WallMs) -> NextBatch {
        let mut next = NextBatch::default();
        if !self.leading {
            return next;
        }
        self.safeguards.clock.update(&self.image, now, wall);
        let wall = self.safeguards.clock.correct(wall);
        if self.in_flight.is_none() && !self.restore_points.is_holding() {
            self.in_flight = self
                .safeguards
                .take_due(&self.image, now)
                .map(InFlight::of_record);
        }
        if self.in_flight.is_some() {
            next.batch = self.next_entry(wall);
            return next;
        }
        let restore_point = self.restore_points.advance(&RestorePointContext {
            image: &self.image,
            settings: &self.config.settings,
            now,
            wall,
            is_awaited: self.deletions.awaits_point(),
        });
        next.commands = self.restore_points.take_commands();
        match restore_point {
            MetadataWork::Continue => {}
            MetadataWork::Wait => return next,
            MetadataWork::Commit(record) => {
                self.in_flight = Some(InFlight::of_record(Record::RestorePoint(record)));
                next.batch = self.next_entry(wall);
                return next;
            }
        }
        let mut work = Work {
            image: self.image.clone(),
            entries: Entries::new(self.config.entry_bytes_max),
            waiting: Vec::new(),
            now,
            wall,
        };
        if let Some((broker, epoch)) = self.sessions.next_to_fence(&self.image, now) {
            next.events.push(if self.shutdown_at.contains_key(&broker) {
                CoreEvent::BrokerStopped(broker)
            } else {
                CoreEvent::Fencing { broker, epoch }
            });
            let command = Command::ChangeBroker(BrokerChange::fence(broker, epoch));
            self.run(command, None, &mut work, &mut next);
        } else {
            self.complete_deletions(&mut work, &mut next);
            self.push_due(now, &mut next);
            self.drain_queue(&mut work, &mut next);
        }
        if !work.entries.is_empty() {
            self.leaving = leaving(&self.image, &work.image);
            let changes = Delta::between(&self.image, &work.image).leader_changes;
            self.deposed = changes.iter().map(|change| change.from).collect();
        }
        self.in_flight = InFlight::begin(work.entries, work.waiting);
        next.batch = self.next_entry(wall);
        next
    }

    fn next_entry(&mut self, wall: WallMs) -> Option<v1::MetadataBatch> {
        let records = self.in_flight.as_mut()?.next_entry()?;
        Some(v1::MetadataBatch {
            records: self.safeguards.begin_entry(records),
            timestamp_ms: wall.0,
            previous: self.image.position().map(Into::into),
        })
    }

    /// The entry in flight is committed at `index`. `image` has this index or a later one.
    pub fn committed(&mut self, index: MetadataOffset, image: &Image, now: Mono) -> Vec<Answer> {
        self.image = image.clone();
        self.depositions.record(index, self.deposed.iter().copied());
        if !self.safeguards.take_in_flight() {
            self.restore_points.committed(index, now);
        }
        if let Some(latest) = self.deletions.committed(index, &self.image, now) {
            self.restore_points.take_by(latest);
        }
        self.sessions.follow(&self.image, now);
        self.gateways.follow(&self.image, now);
        if self.in_flight.as_mut().is_some_and(|change| !change.committed()) {
            return Vec::new();
        }
        self.end_batch();
        let queued = self
            .queue
            .iter()
            .filter_map(|queued| changed_broker(&queued.command));
        self.changing.extend(queued);
        self.update_shutdowns();
        let waiting = self.in_flight.take().map(InFlight::into_waiting);
        waiting
            .into_iter()
            .flatten()
            .filter_map(|(request, reply)| {
                let reply = reply.map(|mut reply| {
                    reply.committed_at(index);
                    reply
                });
                request.map(|request| Answer { request, reply })
            })
            .collect()
    }

    /// Raft has definitely refused the entry in flight, because this node does not lead or is overloaded.
    pub fn refused(&mut self, error: &v1::ServiceError, now: Mono) -> Vec<Answer> {
        self.safeguards.refused();
        self.restore_points.refused(now);
        self.end_batch();
        if self.in_flight.as_ref().is_some_and(InFlight::begun) {
            return self.fail_in_flight(&service_error(
                ErrorCode::Indeterminate,
                format!("only a part of the change was committed: {}", error.message),
            ));
        }
        self.fail_in_flight(error)
    }

    /// When [`ControllerCore::next_batch`] has work without a new command. `None` while a batch is in flight.
    pub fn next_wakeup(&self) -> Option<Mono> {
        if !self.leading || self.in_flight.is_some() {
            return None;
        }
        [
            self.sessions.next_expiry(&self.image),
            self.gateways.next_expiry(),
            self.next_rebalance,
            self.restore_points.next_wakeup(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn end_batch(&mut self) {
        self.changing.clear();
        self.leaving.clear();
        self.deposed.clear();
    }

    fn push(&mut self, command: Command, request: Option<RequestId>) {
        self.changing.extend(changed_broker(&command));
        self.queue.push_back(QueuedCommand { command, request });
    }

    fn complete_deletions(&mut self, work: &mut Work, next: &mut NextBatch) {
        let at = RestorePointContext {
            image: &self.image,
            settings: &self.config.settings,
            now: work.now,
            wall: work.wall,
            is_awaited: self.deletions.awaits_point(),
        };
        let (topics, stored) = self.deletions.due(&at, self.restore_points.stored());
        if !topics.is_empty() {
            self.run(Command::CompleteDeletions(topics, stored), None, work, next);
        }
    }

    /// Queues commands that are due by time.
    fn push_due(&mut self, now: Mono, next: &mut NextBatch) {
        for id in self.gateways.take_expired(now) {
            next.events.push(CoreEvent::GatewayGone(id));
            self.push(Command::RemoveGateway(id), None);
        }
        for demotion in self.demotions.take_due(&self.image, now) {
            next.events.push(CoreEvent::Demotion(demotion));
            self.push(Command::DemoteBroker(demotion), None);
        }
        if self.next_rebalance.is_some_and(|due| due <= now) {
            self.next_rebalance = self.config.rebalance_interval.map(|interval| now + interval);
            self.push(Command::RebalanceLeaders, None);
        }
    }

    fn drain_queue(&mut self, work: &mut Work, next: &mut NextBatch) {
        while work.entries.bytes() < self.config.batch_bytes {
            let Some(QueuedCommand { command, request }) = self.queue.pop_front() else {
                return;
            };
            // The epoch of a registration is known only after the commit, and later commands may depend on it. A new
            // feature level may need a lineage first.
            let last = matches!(
                command,
                Command::RegisterBroker(_) | Command::FoundCluster { .. } | Command::UpdateFeatures { .. }
            );
            self.run(command, request, work, next);
            if last && !work.entries.is_empty() {
                return;
            }
        }
    }

    fn run(&mut self, command: Command, request: Option<RequestId>, work: &mut Work, next: &mut NextBatch) {
        let context = Context {
            settings: &self.config.settings,
            sessions: &self.sessions,
            now: work.now,
            wall: work.wall,
        };
        if let Some(broker) = changed_broker(&command) {
            self.changing.remove(&broker);
        }
        let Outcome {
            records,
            mut reply,
            image,
            unclean,
        } = evaluate(command, &work.image, &context);
        if !unclean.is_empty() {
            next.events.push(CoreEvent::UncleanElection(unclean));
        }
        let added = work.entries.add(records, &work.image);
        match added {
            Ok(()) => work.image = image,
            Err(too_large) => reply = Err(too_large),
        }
        if work.entries.is_empty() {
            if let Ok(reply) = &mut reply {
                reply.committed_at(self.image.index);
            }
            next.answers
                .extend(request.map(|request| Answer { request, reply }));
            return;
        }
        // The answer may depend on earlier records of this batch, so it waits for the commit even if the command wrote
        // none.
        work.waiting.push((request, reply));
    }

    fn fail_in_flight(&mut self, error: &v1::ServiceError) -> Vec<Answer> {
        let waiting = self.in_flight.take().map(InFlight::into_waiting);
        waiting
            .into_iter()
            .flatten()
            .filter_map(|(request, reply)| {
                // A rejected command keeps its error, since it wrote nothing.
                let reply = reply.and_then(|_| Err(error.clone()));
                request.map(|request| Answer { request, reply })
            })
            .collect()
    }
}

/// A batch that is being built.
struct Work {
    image: Image,
    entries: Entries,
    waiting: Waiting,
    now: Mono,
    wall: WallMs,
}

fn changed_broker(command: &Command) -> Option<BrokerId> {
    match command {
        Command::ChangeBroker(change) => Some(change.broker),
        Command::DropDamaged { broker, .. } | Command::CheckPosition(broker, _) => Some(*broker),
        _ => None,
    }
}

fn not_controller() -> v1::ServiceError {
    service_error(
        ErrorCode::NotController,
        "this controller does not lead the quorum",
    )
}
