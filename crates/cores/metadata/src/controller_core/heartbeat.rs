//! Heartbeats of brokers. They renew sessions and request changes of the broker's state.

use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, MetadataOffset, MetadataPosition, Mono};
use uuid::Uuid;

use super::ControllerCore;
use crate::commands::{BrokerChange, Command, SettingVote};
use crate::damaged_replica::DamagedReplica;
use crate::features::FeatureRange;
use crate::image::{BrokerImage, LogDirectory};

/// The reply to a heartbeat if this node could not confirm that it leads.
pub fn unconfirmed_heartbeat(reply: &v1::BrokerHeartbeatReply) -> v1::BrokerHeartbeatReply {
    v1::BrokerHeartbeatReply {
        error: ErrorCode::NotController as i32,
        fenced: true,
        may_shut_down: false,
        deposed_at: None,
        cluster_time: None,
        is_ahead: false,
        log_queries: Vec::new(),
        ..*reply
    }
}

impl ControllerCore {
    /// Answers at once from the committed image. Requested changes are queued. The broker learns of their commit from a
    /// later heartbeat and from the metadata.
    pub fn heartbeat(&mut self, request: &v1::BrokerHeartbeatRequest, now: Mono) -> v1::BrokerHeartbeatReply {
        let session_timeout_ms = u64::try_from(self.sessions.timeout().as_millis()).unwrap_or(u64::MAX);
        let mut reply = v1::BrokerHeartbeatReply {
            sent_at: request.sent_at,
            fenced: true,
            session_timeout_ms,
            ..Default::default()
        };
        let stored = request.directory_positions.iter().filter_map(|dir| dir.position);
        if self.leading && self.check_positions(BrokerId(request.broker_id), stored.chain(request.position)) {
            reply.is_ahead = true;
            reply.may_shut_down = request.want_shutdown;
            return reply;
        }
        let broker = match self.sender(request) {
            Ok(broker) => broker,
            Err(code) => {
                // The broker would stop, although its registration may only be lost.
                let is_early = request.position.is_some() && self.safeguards.awaits_lineage(&self.image);
                reply.error = if is_early { ErrorCode::NotController } else { code } as i32;
                return reply;
            }
        };
        let applied = MetadataOffset(request.metadata_offset);
        self.sessions.contact(broker.id, broker.epoch, applied, now);
        self.demotions.report(request, self.image.brokers().count(), now);
        self.slow_controller.report(request, now);
        self.safeguards.report(&self.image, &broker, request, now);
        reply.log_queries = self.unclean_elections.exchange(request);
        reply.cluster_time = self.safeguards.clock.time(now);
        reply.is_time_agreed = self.safeguards.clock.is_agreed();
        if let Some(vote) = &request.setting_vote {
            self.queue_vote(SettingVote::of_broker(broker.id, vote));
        }
        let damaged = self.new_damage(&broker, &request.damaged);
        if !damaged.is_empty() {
            if !self.changing.contains(&broker.id) {
                self.push(
                    Command::DropDamaged {
                        broker: broker.id,
                        epoch: broker.epoch,
                        replicas: damaged,
                    },
                    None,
                );
            }
        } else if let Some(change) = requested_change(&broker, request)
            && !self.changing.contains(&broker.id)
        {
            self.push(Command::ChangeBroker(change), None);
        }
        // When this reply arrives, a fencing in flight may be committed, and another broker may lead.
        reply.fenced = broker.fenced || self.leaving.contains(&broker.id);
        let is_granted = !reply.fenced && !self.deposed.contains(&broker.id);
        reply.deposed_at = is_granted.then(|| self.depositions.deposed_at(broker.id).get());
        reply.may_shut_down = request.want_shutdown && self.may_shut_down(&broker);
        reply.metadata_offset = self.image.index.get();
        reply
    }

    /// A broker repeats its vote until it finds it in the metadata.
    fn queue_vote(&mut self, vote: SettingVote) {
        let command = Command::VoteOnSettings(vote);
        if self.queue.iter().all(|queued| queued.command != command) {
            self.push(command, None);
        }
    }

    /// A broker registers with these log directories.
    pub(super) fn check_directories(&mut self, registration: &v1::RegisterBrokerRequest) {
        // The disk of another cluster says nothing about this one. Its registration is refused.
        if !["", self.image.cluster_id()].contains(&registration.cluster_id.as_str()) {
            return;
        }
        self.safeguards.directories.record_soon();
        let stored = registration.directory_positions.iter();
        self.check_positions(
            BrokerId(registration.broker_id),
            stored.filter_map(|dir| dir.position),
        );
    }

    /// Returns whether the broker has seen an entry that the metadata lacks, and then begins safe mode.
    fn check_positions(
        &mut self,
        broker: BrokerId,
        seen: impl Iterator<Item = v1::MetadataPosition>,
    ) -> bool {
        let mut seen = seen.map(MetadataPosition::from);
        let lost = seen.find(|seen| self.safeguards.is_lost(&self.image, *seen));
        if let Some(lost) = lost.filter(|_| !self.changing.contains(&broker)) {
            self.push(Command::CheckPosition(broker, lost), None);
        }
        lost.is_some()
    }

    /// Whether every broker in service has reported that it has applied the metadata up to `index`.
    pub fn is_seen_by_brokers(&self, index: MetadataOffset) -> bool {
        let lowest = self.sessions.lowest_applied(&self.image, None);
        self.leading && lowest.is_none_or(|applied| applied >= index)
    }

    fn sender(&self, request: &v1::BrokerHeartbeatRequest) -> Result<BrokerImage, ErrorCode> {
        if !self.leading {
            return Err(ErrorCode::NotController);
        }
        let broker = self
            .image
            .broker(BrokerId(request.broker_id))
            .ok_or(ErrorCode::BrokerIdNotRegistered)?;
        if broker.epoch != BrokerEpoch(request.broker_epoch) {
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        Ok(broker.as_ref().clone())
    }

    /// The reported damaged replicas for which the metadata has yet to change.
    fn new_damage(&self, broker: &BrokerImage, damaged: &[v1::DamagedReplica]) -> Vec<DamagedReplica> {
        let read = |reported: &v1::DamagedReplica| {
            let replica = DamagedReplica {
                key: topic_id_partition(&reported.topic_id, reported.partition).ok()?,
                last_epoch: LeaderEpoch(reported.leader_epoch),
                is_usable: reported.is_usable,
            };
            let change = replica.change(self.image.partition(replica.key)?, broker.id);
            change.map(|_| replica)
        };
        damaged.iter().filter_map(read).collect()
    }

    /// Whether a broker may exit. It must be fenced, or all other brokers in service must have applied the loss of its
    /// leaderships.
    fn may_shut_down(&self, broker: &BrokerImage) -> bool {
        if broker.fenced {
            return true;
        }
        let Some(at) = self.shutdown_at.get(&broker.id) else {
            return false;
        };
        self.sessions
            .lowest_applied(&self.image, Some(broker.id))
            .is_none_or(|applied| applied >= *at)
    }

    /// Records the index at which controlled shutdowns began. A new leader uses its own index. A later one is safe.
    pub(super) fn update_shutdowns(&mut self) {
        let image = &self.image;
        self.shutdown_at.retain(|id, _| {
            image
                .broker(*id)
                .is_some_and(|broker| broker.in_controlled_shutdown && !broker.fenced)
        });
        for broker in image
            .live_brokers()
            .filter(|broker| broker.in_controlled_shutdown)
        {
            self.shutdown_at.entry(broker.id).or_insert(image.index);
        }
    }
}

/// The change that a heartbeat requests. A broker is unfenced when it has applied its own registration, because then it
/// knows its replicas.
fn requested_change(broker: &BrokerImage, request: &v1::BrokerHeartbeatRequest) -> Option<BrokerChange> {
    let offline_directories = request
        .offline_directories
        .iter()
        .filter_map(|id| Uuid::from_slice(id).ok())
        .collect();
    let directories = request.directories.iter();
    let directories = directories.filter_map(|dir| LogDirectory::from_record(dir).ok());
    let caught_up = i64::try_from(request.metadata_offset).is_ok_and(|offset| offset >= broker.epoch.get());
    let stays_fenced = broker.fenced && (!caught_up || request.want_shutdown);
    let mut change = BrokerChange {
        broker: broker.id,
        epoch: broker.epoch,
        fenced: request.want_fence || stays_fenced,
        in_controlled_shutdown: request.want_shutdown && !broker.fenced,
        disk_full: Some(request.disk_full),
        offline_directories,
        directories: directories.collect(),
        features: request
            .features
            .map(|range| FeatureRange::from_proto(Some(range))),
    };
    change.fenced |= change.applied_to(broker).has_no_directory();
    (change.applied_to(broker) != *broker).then_some(change)
}
