//! Elects the leaders of a new timeline. The last changes of an ISR may be lost, so the logs have the last word.

use strom_proto::v1;
use strom_proto::v1::partition_risk::Kind;
use strom_types::{BrokerId, LeaderEpoch, TopicIdPartition};

use super::logs::{SurvivingLog, SurvivingLogs, best_of};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, ImageError, PartitionState};
use crate::liveness::replica_is_live;
use crate::partition_change::PartitionChange;

pub(super) struct Elections<'a> {
    /// The metadata before the recovery.
    pub(super) newest: &'a Image,
    pub(super) logs: &'a SurvivingLogs,
    pub(super) lost_brokers: usize,
    pub(super) accepts_loss: bool,
}

impl Elections<'_> {
    /// Returns the partitions that may lose acknowledged records, by name.
    pub(super) fn run(
        &self,
        builder: &mut MetadataBatchBuilder,
    ) -> Result<Vec<v1::PartitionRisk>, ImageError> {
        let (image, mut risks) = (builder.image.clone(), Vec::new());
        for topic in image.topics() {
            for (partition, state) in topic.partitions.iter().filter(|(_, state)| !state.restoring) {
                let key = TopicIdPartition::new(topic.id, *partition);
                let (best, risk) = self.compare(key);
                let risk = if best.is_some_and(|log| log.needs_election) {
                    Some(Kind::Offline)
                } else {
                    risk
                };
                let state = with_replica(state, best);
                let state = match best.filter(|_| risk != Some(Kind::Offline)) {
                    Some(best) => led_by(&state, best, self.logs.of_partition(key), risk.is_some()),
                    None => offline(&state),
                };
                // Replicas whose brokers have yet to register wait in the ELR.
                let live = state
                    .isr
                    .iter()
                    .copied()
                    .filter(|id| replica_is_live(&image, &state, *id));
                let change = PartitionChange {
                    isr: Some(live.collect()),
                    ..Default::default()
                };
                builder.put_partition(key, state)?;
                builder.change(key, &change)?;
                risks.extend(risk.map(|kind| v1::PartitionRisk {
                    topic: topic.name.to_string(),
                    partition: *partition,
                    kind: kind.into(),
                    broker_id: best.map(|log| log.broker.get()),
                    end_offset: best.map_or(0, |log| log.bounds.end_offset),
                }));
            }
        }
        Ok(risks)
    }

    /// The best log, and what it may lack.
    fn compare(&self, key: TopicIdPartition) -> (Option<SurvivingLog>, Option<Kind>) {
        let logs = self.logs.of_partition(key);
        let Some(best) = best_of(logs.iter().copied()) else {
            return (None, Some(Kind::Offline));
        };
        let loss = if self.accepts_loss {
            Kind::Incomplete
        } else {
            Kind::Offline
        };
        let is_current = |state: &PartitionState| {
            logs.iter()
                .all(|log| log.bounds.last_epoch <= state.leader_epoch.get())
        };
        let Some(state) = self.newest.partition(key).filter(|state| is_current(state)) else {
            // A later leader has written records, so neither the ISR nor the replicas are known.
            let is_certain = self.lost_brokers == 0 && logs.iter().all(|log| log.is_intact);
            return match logs
                .iter()
                .all(|log| log.bounds.last_epoch <= best.bounds.last_epoch)
            {
                true => (Some(best), (!is_certain).then_some(Kind::Unconfirmed)),
                false => (Some(best), Some(loss)),
            };
        };
        let eligible = || {
            logs.iter()
                .filter(|log| log.is_intact && state.may_lead(log.broker))
        };
        if eligible().next().is_none() {
            return (Some(best), Some(loss));
        }
        // A log with an earlier epoch may have a deposed leader's records instead of committed ones.
        let of_last_leader = logs
            .iter()
            .filter(|log| log.is_intact && log.bounds.last_epoch == state.leader_epoch.get());
        let has_survived = |id: &&BrokerId| logs.iter().any(|log| log.is_intact && log.broker == **id);
        let lost = state.replicas.iter().filter(|id| !has_survived(id)).count();
        // A lost replica may have handed the partition to other lost brokers.
        let unknown = i32::try_from(lost.max(self.lost_brokers));
        let is_certain = lost == 0 || unknown.is_ok_and(|unknown| unknown < state.min_isr_in_force());
        (
            best_of(eligible().chain(of_last_leader).copied()),
            (!is_certain).then_some(Kind::Unconfirmed),
        )
    }
}

/// The best log may be that of a move which the metadata lacks.
fn with_replica(old: &PartitionState, best: Option<SurvivingLog>) -> PartitionState {
    let mut state = old.clone();
    if let Some(best) = best {
        state
            .replicas
            .extend((!old.replicas.contains(&best.broker)).then_some(best.broker));
        state.set_directory(best.broker, best.directory);
    }
    state
}

/// Only eligible replicas whose logs end like the best one stay in sync. If records may be lost, the election is unclean:
/// the leader looks for them in the object store, and lost replicas that return follow it.
fn led_by(
    old: &PartitionState,
    best: SurvivingLog,
    logs: &[SurvivingLog],
    is_unclean: bool,
) -> PartitionState {
    let mut state = old.clone();
    state.recovering |= is_unclean;
    let end = |log: &SurvivingLog| (log.bounds.last_epoch, log.bounds.end_offset);
    let is_in_sync = |log: &&SurvivingLog| {
        let is_eligible =
            log.is_intact && old.may_lead(log.broker) && old.directory_of(log.broker) == log.directory;
        log.broker == best.broker || (is_eligible && !state.recovering && end(log) == end(&best))
    };
    state.isr = logs.iter().filter(is_in_sync).map(|log| log.broker).collect();
    state.leader = old.leader.filter(|id| state.isr.contains(id));
    state.started_empty.retain(|id| *id != best.broker);
    state.elr.clear();
    state.last_known_elr.clear();
    let unused = logs
        .iter()
        .map(|log| LeaderEpoch(log.bounds.last_epoch.saturating_add(1)));
    state.leader_epoch = unused.fold(state.leader_epoch, Ord::max);
    if is_unclean {
        state.unclean_epoch = Some(state.leader_epoch);
    }
    state
}

/// Lost replicas may have left the ISR in lost entries. So only an unclean election can choose one that returns.
fn offline(old: &PartitionState) -> PartitionState {
    PartitionState {
        leader: None,
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: [&old.isr[..], &old.elr, &old.last_known_elr].concat(),
        ..old.clone()
    }
}
