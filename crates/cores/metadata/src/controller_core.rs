//! The core of the active controller: it turns queued commands into batches, and commits into replies.

mod batches;
mod cluster_clock;
mod deletions;
mod demotions;
mod directory_reports;
mod failed_points;
mod gateway_leases;
mod heartbeat;
mod hold_limit;
mod hold_obstacles;
mod in_flight;
mod model;
mod quota_shares;
mod restore_points;
mod safeguard_records;
mod slow_controller;
mod stored_points;
#[cfg(test)]
mod tests;
mod unclean_elections;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, MetadataOffset, Mono, WallMs};

use crate::commands::{Command, NewCluster};
use crate::depositions::Depositions;
use crate::image::Image;
use crate::sessions::BrokerSessions;
use deletions::PendingDeletions;
use demotions::Demotions;
use gateway_leases::GatewayLeases;
use in_flight::InFlight;
use quota_shares::QuotaShares;
use restore_points::RestorePoints;
use safeguard_records::SafeguardRecords;
use slow_controller::SlowController;
use unclean_elections::UncleanElections;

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
    unclean_elections: UncleanElections,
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
            unclean_elections: UncleanElections::default(),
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
    /// `cluster_id`, `feature_level` and the initial users.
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
        self.unclean_elections.restart(&image);
        self.image = image;
        self.update_shutdowns();
        self.next_rebalance = self.config.rebalance_interval.map(|interval| now + interval);
        if self.image.cluster_id().is_empty() {
            let cluster = NewCluster {
                id: cluster_id.to_owned(),
                feature_level,
                users: self.config.initial_users.clone(),
            };
            self.push(Command::FoundCluster(cluster), None);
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
        let queued = queued.chain(self.unclean_elections.reset());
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
        if self.queue.len() + self.unclean_elections.request_count() >= self.config.queue_max {
            return Err(service_error(
                ErrorCode::Overloaded,
                "too many metadata changes are waiting",
            ));
        }
        if let Command::RegisterBroker(registration) = &command {
            self.check_directories(registration);
        }
        if let Some(command) = self.unclean_elections.intercept(&self.image, command, request) {
            self.push(command, Some(request));
        }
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

    /// The entry in flight is committed at `index`. `image` has this index or a later one.
    pub fn committed(&mut self, index: MetadataOffset, image: &Image, now: Mono) -> Vec<Answer> {
        self.unclean_elections.follow(&self.image, image);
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
                    reply.committed_at(index, image);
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
