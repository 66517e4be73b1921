//! Replaces logs that cannot be repaired in place. They are reported to the controllers until the cluster no longer relies
//! on them. Then they are set aside, and stay until the copy from the leader is in sync.

use strom_log::{LogDir, SetAsideLog};
use strom_metadata::{DamageAction, DamagedReplica, Image, LogReplacement, PartitionState};
use strom_replication::{Event, Removal};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};
use tracing::{error, info, warn};

use super::Partitions;
use crate::config::pauses_deletion;
use crate::partition::Partition;

impl Partitions {
    pub(crate) fn suspect_damage(&self, key: TopicIdPartition, offset: Offset) {
        self.context.damaged_logs().suspect(key, offset);
    }

    /// Reports a log that was just opened as damaged if it could neither lead nor follow.
    pub(super) fn check_epoch(&self, image: &Image, state: &PartitionState, partition: &Partition) {
        let (key, epoch) = (partition.key(), partition.log().latest_epoch());
        if DamagedReplica::has_impossible_epoch(image, state, epoch) {
            error!(partition = %key, %epoch, "a log has a leader epoch that never began, so it is damaged");
            self.context.damaged_logs().add(key, LeaderEpoch::NONE);
        }
    }

    /// Begins to replace a log that could still serve its other records. Waits for the disk.
    pub fn give_up_log(&self, partition: &Partition) {
        let (key, log) = (partition.key(), partition.log());
        let dir = self.dirs.by_path(log.data_dir()).filter(|_| log.is_in_service());
        match dir.map(|dir| dir.damaged().mark(key)) {
            Some(Ok(())) => partition.step(Event::LogDamaged),
            Some(Err(error)) => warn!(partition = %key, %error, "cannot begin to replace a damaged log"),
            None => {}
        }
    }

    /// Replaces damaged replicas where the metadata allows it. `image` is the metadata that the replicas have
    /// applied. No newer one may be applied during the call.
    pub fn replace_damaged(&self, image: &Image) {
        for key in self.context.damaged_logs().take_repaired() {
            self.reopen(image, key);
        }
        for replica in self.context.damaged_logs().all() {
            match replica.action(image, self.config.broker_id) {
                DamageAction::Wait => {}
                DamageAction::Forget => self.context.damaged_logs().forget(replica.key),
                DamageAction::Resume => self.resume(replica.key),
                DamageAction::RestartEmpty => self.restart_empty(image, replica.key),
            }
        }
    }

    /// Gives a repaired log a new replica, which stays out of service until it is resumed.
    fn reopen(&self, image: &Image, key: TopicIdPartition) {
        let (Some(partition), Some(state)) = (self.get(key), image.partition(key)) else {
            return;
        };
        let log = partition.log();
        match self
            .dirs
            .by_path(log.data_dir())
            .filter(|_| !log.is_in_service())
            .map(|dir| dir.reopen(key))
        {
            Some(Ok(())) => {
                partition.step(Event::Removed(Removal::Unassigned));
                self.hosted.write().remove(&key);
                self.assign(image, key, state, &self.topic_config(image, key.topic_id));
            }
            Some(Err(error)) => {
                error!(partition = %key, %error, "cannot open a repaired log; its replica stays out of service");
                self.context.damaged_logs().give_up(key);
            }
            None => {}
        }
    }

    fn resume(&self, key: TopicIdPartition) {
        let Some(partition) = self.get(key) else { return };
        if let Some(error) = partition.log().quarantined() {
            return self.context.damaged_logs().request_repair(&error);
        }
        let dir = self.dirs.by_path(partition.log().data_dir());
        if let Some(dir) = dir.filter(|dir| dir.failure().is_none()) {
            warn!(partition = %key, "a replica with a damaged log returns to service, because no other one is in sync");
            dir.damaged().unmark(key);
            self.context.damaged_logs().forget(key);
            partition.step(Event::Resumed);
        }
    }

    fn restart_empty(&self, image: &Image, key: TopicIdPartition) {
        let Some(state) = image.partition(key) else { return };
        let Some(dir) = self.assigned_dir(state) else {
            return;
        };
        if let Some(partition) = self.get(key) {
            partition.step(Event::Removed(Removal::Unassigned));
        }
        // The assigned directory comes first. It may have a partial copy, which must not outlast its source.
        let others = self.dirs.online().filter(|other| other.holds(key));
        let mut dirs = std::iter::once(dir).chain(others);
        if let Err(error) = dirs.try_for_each(|dir| dir.damaged().set_aside(key, state.leader_epoch)) {
            error!(partition = %key, %error, "cannot set a damaged log aside; its replica stays out of service");
            return;
        }
        self.hosted.write().remove(&key);
        self.context.damaged_logs().forget(key);
        warn!(partition = %key, leader = ?state.leader, "a replica with a damaged log is fetched again from the leader");
        self.assign(image, key, state, &self.topic_config(image, key.topic_id));
    }

    /// Deletes what is no longer needed of the logs that are set aside. Like a stray log, none is deleted on the word of
    /// metadata that may be incomplete. Waits for the disk.
    pub(crate) fn release_set_aside(&self, image: &Image) {
        let is_current = self.broker_epoch.is_registered_by(image.index);
        let may_delete = is_current
            && !pauses_deletion(&self.config.settings, image)
            && !self.context.lease().awaits_recovery()
            && !self.dirs.keeps_strays();
        let mut uncertain = Vec::new();
        for dir in self.dirs.online() {
            for old in dir.damaged().set_aside_logs() {
                match LogReplacement::of(image, old.id, self.config.broker_id, old.epoch) {
                    LogReplacement::Uncertain => uncertain.push(old.path),
                    _ if !may_delete => {}
                    LogReplacement::Copying => self.make_room(dir, &old),
                    LogReplacement::Finished => {
                        info!(path = %old.path.display(), "deleting a damaged log that is no longer needed");
                        dir.damaged().delete(&old);
                    }
                }
            }
        }
        self.context.damaged_logs().set_uncertain(uncertain);
    }

    fn make_room(&self, dir: &LogDir, old: &SetAsideLog) {
        let is_sound = |_: &_| !self.context.damaged_logs().contains(old.id);
        let Some(new) = self.get(old.id).filter(is_sound) else {
            return;
        };
        let copied = new.log().durable_offset().min(new.high_watermark());
        if let Err(error) = dir.damaged().make_room(old, copied) {
            warn!(%error, "cannot delete the copied segments of a damaged log");
        }
    }
}
