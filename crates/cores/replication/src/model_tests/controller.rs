//! A simple controller of one partition: registrations, fencing, ISR and ELR, elections, AlterPartition.

use strom_datadriven::Random;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, PartitionEpoch};

use super::SESSION;
use crate::{BrokerState, IsrChange, IsrMember, PartitionState, RecoveryState};

/// A committed metadata entry, stored as the whole image after it.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) partition: PartitionState,
    pub(super) brokers: Vec<BrokerState>,
}

pub(super) struct AlterRequest {
    pub(super) from: BrokerId,
    pub(super) broker_epoch: BrokerEpoch,
    pub(super) change: IsrChange,
}

pub(super) struct Controller {
    pub(super) partition: PartitionState,
    pub(super) brokers: Vec<BrokerState>,
    last_contact: Vec<Mono>,
    pub(super) log: Vec<Entry>,
}

fn at(id: BrokerId) -> usize {
    usize::try_from(id.get()).unwrap()
}

impl Controller {
    pub(super) fn new(brokers: i32, min_isr: usize) -> Self {
        let ids: Vec<_> = (0..brokers).map(BrokerId).collect();
        let registered = |id: &BrokerId| BrokerState {
            id: *id,
            epoch: BrokerEpoch(0),
            fenced: false,
            shutting_down: false,
            demoted: false,
        };
        let mut controller = Controller {
            brokers: ids.iter().map(registered).collect(),
            last_contact: vec![Mono(0); ids.len()],
            partition: PartitionState {
                leader: Some(BrokerId(0)),
                leader_epoch: LeaderEpoch(0),
                partition_epoch: PartitionEpoch(-1),
                isr: ids.clone(),
                replicas: ids,
                elr: vec![],
                started_empty: vec![],
                recovery_state: RecoveryState::Recovered,
                unclean_epoch: None,
                min_isr,
                is_compacted: false,
                may_be_only_copy: false,
            },
            log: vec![],
        };
        controller.commit();
        controller
    }

    fn commit(&mut self) {
        let epoch = self.partition.partition_epoch.get();
        if self
            .log
            .last()
            .is_none_or(|last| last.partition != self.partition)
        {
            self.partition.partition_epoch = PartitionEpoch(epoch + 1);
        }
        self.log.push(Entry {
            partition: self.partition.clone(),
            brokers: self.brokers.clone(),
        });
    }

    pub(super) fn is_fenced(&self, id: BrokerId) -> bool {
        self.brokers[at(id)].fenced
    }

    fn live(&self, id: BrokerId) -> bool {
        !self.is_fenced(id)
    }

    /// ISR ∪ ELR. Each of these replicas must have all committed records.
    pub(super) fn candidates(&self) -> Vec<BrokerId> {
        let p = &self.partition;
        p.isr.iter().chain(&p.elr).copied().collect()
    }

    fn set_isr(&mut self, isr: Vec<BrokerId>) {
        let mut elr = self.candidates();
        elr.retain(|id| !isr.contains(id));
        if isr.len() >= self.partition.min_isr {
            elr.clear();
        }
        self.partition.isr = isr;
        self.partition.elr = elr;
    }

    fn remove_from_isr(&mut self, id: BrokerId) {
        let isr = self
            .partition
            .isr
            .iter()
            .copied()
            .filter(|other| *other != id)
            .collect();
        self.set_isr(isr);
        if self.partition.leader == Some(id) {
            self.set_leader(None);
        }
    }

    fn set_leader(&mut self, leader: Option<BrokerId>) {
        self.partition.leader = leader;
        self.partition.leader_epoch = LeaderEpoch(self.partition.leader_epoch.get() + 1);
    }

    /// Elects a leader from the ISR or the ELR. There are no unclean elections.
    fn elect(&mut self) {
        if self.partition.leader.is_some() {
            return;
        }
        let first = |of: &[BrokerId]| {
            self.partition
                .replicas
                .iter()
                .copied()
                .find(|id| of.contains(id) && self.live(*id))
        };
        if let Some(leader) = first(&self.partition.isr) {
            self.set_leader(Some(leader));
        } else if self.partition.isr.is_empty()
            && let Some(leader) = first(&self.partition.elr)
        {
            self.set_isr(vec![leader]);
            self.set_leader(Some(leader));
        }
    }

    /// Registers a new process. The broker stays eligible unless its disk was wiped, since the topic is durable.
    pub(super) fn register(&mut self, id: BrokerId, wiped: bool, now: Mono) -> BrokerEpoch {
        let epoch = BrokerEpoch(i64::try_from(self.log.len()).unwrap());
        let broker = &mut self.brokers[at(id)];
        broker.epoch = epoch;
        broker.fenced = true;
        self.last_contact[at(id)] = now;
        self.remove_from_isr(id);
        if wiped {
            self.partition.elr.retain(|other| *other != id);
        }
        self.elect();
        self.commit();
        epoch
    }

    pub(super) fn fence(&mut self, id: BrokerId) {
        if !self.is_fenced(id) {
            self.brokers[at(id)].fenced = true;
            self.remove_from_isr(id);
            self.elect();
            self.commit();
        }
    }

    pub(super) fn fence_silent(&mut self, now: Mono) {
        for i in 0..self.brokers.len() {
            if now.since(self.last_contact[i]) > SESSION {
                self.fence(self.brokers[i].id);
            }
        }
    }

    /// Whether the heartbeat renews the lease. `None` if another broker epoch is registered.
    pub(super) fn heartbeat(
        &mut self,
        id: BrokerId,
        broker_epoch: BrokerEpoch,
        applied: usize,
        now: Mono,
    ) -> Option<bool> {
        let broker = self.brokers[at(id)];
        if broker.epoch != broker_epoch {
            return None;
        }
        self.last_contact[at(id)] = now;
        if broker.fenced && applied > usize::try_from(broker_epoch.get()).unwrap() {
            self.brokers[at(id)].fenced = false;
            self.elect();
            self.commit();
        }
        Some(self.live(id))
    }

    /// Makes another live ISR member the leader, like a preferred leader election or a controlled shutdown.
    pub(super) fn move_leader(&mut self, rng: &mut Random) {
        let current = self.partition.leader;
        let others: Vec<_> = self
            .partition
            .isr
            .iter()
            .copied()
            .filter(|id| Some(*id) != current)
            .collect();
        if current.is_some() && !others.is_empty() {
            self.set_leader(Some(others[rng.index(others.len())]));
            self.commit();
        }
    }

    pub(super) fn alter(&mut self, request: &AlterRequest) -> ErrorCode {
        let (p, change) = (&self.partition, &request.change);
        if self.brokers[at(request.from)].epoch != request.broker_epoch {
            return ErrorCode::StaleBrokerEpoch;
        }
        if change.leader_epoch < p.leader_epoch {
            return ErrorCode::FencedLeaderEpoch;
        }
        if p.leader != Some(request.from) {
            return ErrorCode::InvalidRequest;
        }
        if change.partition_epoch != p.partition_epoch {
            return ErrorCode::InvalidUpdateVersion;
        }
        let eligible = |member: &IsrMember| {
            let broker = self.brokers[at(member.broker)];
            !broker.fenced && broker.epoch == member.epoch
        };
        if !change.new_isr.iter().all(eligible) {
            return ErrorCode::IneligibleReplica;
        }
        self.set_isr(change.new_isr.iter().map(|member| member.broker).collect());
        self.commit();
        ErrorCode::None
    }
}
