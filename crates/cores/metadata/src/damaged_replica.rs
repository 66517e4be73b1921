//! The replacement of a damaged log: when its replica leaves the ISR, when it begins again empty, and how long its files
//! stay.

#[cfg(test)]
mod tests;

use strom_types::{BrokerId, LeaderEpoch, TopicIdPartition};

use crate::features::SAFE_MODE_LEVEL;
use crate::image::{Image, PartitionState};
use crate::partition_change::PartitionChange;

/// A replica that its broker has taken out of service, to replace its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DamagedReplica {
    pub key: TopicIdPartition,
    /// The last epoch in which it was in service. A position from that epoch may still bring it into the ISR.
    pub last_epoch: LeaderEpoch,
    /// It can serve all records but the damaged ones, now or after a repair that may still succeed.
    pub is_usable: bool,
}

/// What a broker does with a [`DamagedReplica`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DamageAction {
    Wait,
    /// The broker no longer has the replica.
    Forget,
    /// No other replica is in sync, so this one returns to service.
    Resume,
    /// The log is set aside, and the leader's is copied.
    RestartEmpty,
}

impl DamagedReplica {
    /// Whether a log that was just opened has a leader epoch that never began. No CRC covers a batch's epoch. Only from level
    /// 10 on, and outside safe mode, is it certain that the metadata is not older than the log.
    pub fn has_impossible_epoch(image: &Image, state: &PartitionState, log_epoch: LeaderEpoch) -> bool {
        log_epoch > state.leader_epoch
            && image.feature_level() >= SAFE_MODE_LEVEL
            && !image.safeguards().is_safe_mode()
    }

    /// What the controller has yet to change for this replica of broker `id`. The new leader epoch invalidates the
    /// positions that leaders know of it, and ISR changes in flight that are based on these.
    pub(crate) fn change(&self, state: &PartitionState, id: BrokerId) -> Option<PartitionChange> {
        let is_epoch_over = state.leader_epoch > self.last_epoch;
        let new_epoch = PartitionChange {
            new_leader_epoch: true,
            ..Default::default()
        };
        if self.is_last_usable(state, id) {
            return (!is_epoch_over).then_some(new_epoch);
        }
        let is_dropped = is_epoch_over && state.started_empty.contains(&id);
        (state.replicas.contains(&id) && !is_dropped).then(|| PartitionChange {
            isr: Some(state.isr_without(id)),
            unclean: vec![id],
            started_empty: vec![id],
            ..new_epoch
        })
    }

    /// A log begins again only once the metadata records that it is partial, so that elections and the broker's next process
    /// know it. Without another leader, it may be the only copy.
    pub fn action(&self, image: &Image, id: BrokerId) -> DamageAction {
        let Some(state) = assigned(image, self.key, id) else {
            return DamageAction::Forget;
        };
        // Older controllers do not record it.
        let is_partial = state.started_empty.contains(&id) || image.feature_level() < SAFE_MODE_LEVEL;
        if state.leader_epoch <= self.last_epoch {
            DamageAction::Wait
        } else if self.is_last_usable(state, id) {
            DamageAction::Resume
        } else if is_partial && !state.may_lead(id) && state.leader.is_some() {
            DamageAction::RestartEmpty
        } else {
            DamageAction::Wait
        }
    }

    fn is_last_usable(&self, state: &PartitionState, id: BrokerId) -> bool {
        self.is_usable && state.isr_without(id).is_empty() && !state.started_empty.contains(&id)
    }
}

/// What has become of the replacement of a log that was set aside.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogReplacement {
    /// The old log may have the last intact copy of the records that the new one lacks.
    Copying,
    /// The new log is in sync, or the broker no longer has the replica.
    Finished,
    /// An unclean election may have dropped records that only the old log has. An operator decides.
    Uncertain,
}

impl LogReplacement {
    /// For a log that broker `id` has set aside in `epoch`.
    pub fn of(image: &Image, key: TopicIdPartition, id: BrokerId, epoch: LeaderEpoch) -> Self {
        match assigned(image, key, id) {
            None => LogReplacement::Finished,
            Some(state) if state.unclean_epoch >= Some(epoch) => LogReplacement::Uncertain,
            Some(state) if state.leader_epoch >= epoch && state.isr.contains(&id) => LogReplacement::Finished,
            Some(_) => LogReplacement::Copying,
        }
    }
}

fn assigned(image: &Image, key: TopicIdPartition, id: BrokerId) -> Option<&PartitionState> {
    let state = image.partition(key).map(AsRef::as_ref);
    state.filter(|state: &&PartitionState| state.replicas.contains(&id))
}
