//! Carries out the effects of the replica's state machine.

use std::sync::Arc;

use strom_locks::MutexGuard;
use strom_log::{CompletedMutation, Log, LogError, Mutation};
use strom_replication::{Alarm, Effect, Event, Replica, step_and_carry_out};
use strom_types::{ErrorCode, Offset};
use tracing::{error, info, warn};

use super::{Inner, Partition};
use crate::broker_context::{BrokerContext, PartitionEvent};

impl Partition {
    /// Steps the replica and carries out the effects in order, with the steps that follow from them.
    pub(super) fn step_locked(&self, inner: &mut MutexGuard<'_, Inner>, event: Event) {
        inner.stepping_follower = match &event {
            Event::FollowerFetch(fetch) => Some(fetch.follower),
            // The follower that acknowledgements wait for may leave the ISR with this change.
            Event::MetadataApplied { .. } => inner.replica.slowest_follower(),
            _ => None,
        };
        step_and_carry_out(
            inner,
            event,
            |inner, event| self.step_once(inner, event),
            |inner, effect| self.carry_out(inner, effect),
        );
    }

    fn step_once(&self, inner: &mut MutexGuard<'_, Inner>, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        let log = self.log.local();
        let view = inner.view(&log).with_remote(self.log.remote());
        let at = self.now_with_lease();
        let committed = inner.replica.high_watermark();
        inner.replica.step(&at, &view, event, &mut effects);
        let name = (&*self.topic, self.key.partition);
        report_dropped(name, &inner.replica, &log, committed, &self.context);
        inner.wake_followers(self.log.remote());
        self.schedule_tick(inner, at.now);
        inner.complete_deletions(self.log.remote());
        effects
    }

    fn carry_out(&self, inner: &mut MutexGuard<'_, Inner>, effect: Effect) -> Option<Event> {
        match effect {
            // Open transactions end as usual, by the markers of their coordinators.
            Effect::Recover { epoch } => return Some(Event::RecoveryDone { epoch }),
            Effect::LeaderReady { epoch } => {
                self.context.emit(PartitionEvent::LeaderReady {
                    key: self.key,
                    topic: self.topic.clone(),
                    epoch,
                });
            }
            Effect::FailWaiters => {
                inner.acks.fail();
                inner.wake_fetches();
                inner.verifications.clear();
                inner.last_markers.clear();
                self.log.remote().end_leadership();
                self.context.emit(PartitionEvent::LeadershipEnded {
                    key: self.key,
                    topic: self.topic.clone(),
                });
            }
            Effect::HighWatermarkAdvanced { high_watermark } => {
                self.complete_acks(inner);
                inner.fetches.advance(high_watermark);
                let stable = self.log.known_last_stable_offset(high_watermark);
                inner.committed_fetches.advance(stable);
                self.context.high_watermark_moved();
            }
            Effect::AlterPartition(change) => self.context.emit(PartitionEvent::AlterPartition(change)),
            Effect::AnswerFetch { answer, .. } => inner.fetch_answer = Some(answer),
            Effect::SendPosition {
                leader,
                position,
                restart,
            } => {
                let flush_follows = position.durable_offset < position.fetch_offset;
                self.context
                    .fetch_outbox()
                    .position(self.key, leader, position, restart, flush_follows);
            }
            Effect::FindRemoteEnd { epoch } => return self.begin_search(inner.replica.role(), epoch, None),
            Effect::FindProducers { epoch, start } => {
                return self.begin_search(inner.replica.role(), epoch, Some(start));
            }
            Effect::RetryFetch { error } => self.context.fetch_outbox().retry(self.key, error),
            Effect::StopFetching => self.context.fetch_outbox().stop(self.key),
            effect @ (Effect::AssignEpochStart { .. }
            | Effect::AppendRecords { .. }
            | Effect::TruncateTo { .. }
            | Effect::RestartAt { .. }
            | Effect::AdvanceLogStart { .. }
            | Effect::Quarantine { .. }
            | Effect::Raise { .. }
            | Effect::DeleteLog { .. }
            | Effect::CloseLog) => return self.change_log(inner, &effect),
        }
        None
    }

    /// Carries out the effects that change the log or take the replica out of service.
    fn change_log(&self, inner: &mut MutexGuard<'_, Inner>, effect: &Effect) -> Option<Event> {
        let (risks, (leader, _)) = (self.context.risks(), inner.replica.leader());
        risks.track_replica(&self.topic, self.key, leader, effect);
        match effect {
            Effect::AssignEpochStart { epoch, .. } => self.mutate_log(inner, &Mutation::AssignEpoch(*epoch)),
            Effect::AppendRecords { .. } => self.as_follower().append_fetched(inner),
            Effect::TruncateTo { to } => {
                let log_end = self.log.local().log_end_offset();
                if *to < log_end {
                    info!(topic = %self.topic, partition = self.key.partition, to, log_end, "truncating the log to the leader's");
                }
                self.mutate_log(inner, &Mutation::TruncateTo(*to))
            }
            Effect::RestartAt { start } => self.mutate_log(inner, &Mutation::RestartAt(*start)),
            Effect::AdvanceLogStart { to } => self.mutate_log(inner, &Mutation::AdvanceStart(*to)),
            Effect::Quarantine { alarm } => {
                self.raise(alarm, "a replica is out of service; its files are kept");
                let damage = self.log.local().quarantined();
                if damage.is_some() || *alarm == Alarm::LogDamaged {
                    let (logs, (_, epoch)) = (self.context.damaged_logs(), inner.replica.leader());
                    logs.add_usable(self.key, epoch, damage.as_ref());
                }
                None
            }
            Effect::Raise { alarm } => {
                self.raise(alarm, "replica alarm");
                None
            }
            // The caller that removed the replica deletes its log. Logs are closed with their directory.
            _ => None,
        }
    }

    /// Changes the log durably without waiting for the disk under the partition's lock. If the change needs the disk,
    /// [`log_mutated`](Self::log_mutated) reports its completion, and the replica does not change its role before
    /// that.
    pub(super) fn mutate_log(&self, inner: &mut Inner, mutation: &Mutation) -> Option<Event> {
        let outcome = self.log.local().begin(mutation.clone());
        if outcome.is_none() && delays_move(mutation) {
            inner.moving_log.begin_change(new_end(mutation));
        }
        Some(self.event_of(mutation, &outcome?))
    }

    /// Call this when a mutation of the log is durable or has failed.
    pub(crate) fn log_mutated(&self, done: &CompletedMutation) {
        // A replica that was removed and added again has a new log.
        if Arc::ptr_eq(&self.log.local(), &done.log) {
            if let (Mutation::RestartAt(_), Ok(start)) = (&done.mutation, &done.outcome) {
                self.adopt_remote_producers(*start);
            }
            let mut inner = self.inner.lock();
            if delays_move(&done.mutation) {
                inner.moving_log.end_change(done.log.log_end_offset());
            }
            if let Mutation::AdvanceStart(_) = done.mutation {
                done.log
                    .forget_deleted_transactions(inner.mirror.role().copied_end());
            }
            let event = self.event_of(&done.mutation, &done.outcome);
            self.step_locked(&mut inner, event);
        }
    }

    fn event_of(&self, mutation: &Mutation, outcome: &Result<Offset, LogError>) -> Event {
        let end = match outcome {
            Ok(offset) => *offset,
            Err(error) => return self.log_failed("change", error),
        };
        match mutation {
            Mutation::AssignEpoch(epoch) => return Event::EpochStartPersisted { epoch: *epoch },
            Mutation::AdvanceStart(_) => return Event::LogAdvanced,
            // The high watermark may have fallen.
            Mutation::TruncateTo(_) | Mutation::RestartAt(_) => self.context.high_watermark_moved(),
            Mutation::AppendAcrossStart { records, .. } if end > self.log.local().log_start_offset() => {
                self.context.metrics().replicated_in(records.len());
            }
            // Nothing was appended, so the same records are fetched again later.
            Mutation::AppendAcrossStart { .. } => {
                self.context
                    .fetch_outbox()
                    .retry(self.key, ErrorCode::OffsetNotAvailable);
            }
        }
        Event::LogMutated
    }

    fn raise(&self, alarm: &Alarm, what: &'static str) {
        self.context.metrics().alarm();
        let name = (&*self.topic, self.key.partition);
        self.context.history().record_alarm(name, &alarm.to_string());
        let log = self.log();
        let dir = log.data_dir().display();
        error!(topic = %self.topic, partition = self.key.partition, %dir, %alarm, "{what}");
    }

    pub(super) fn log_failed(&self, action: &'static str, error: &dyn std::fmt::Display) -> Event {
        warn!(topic = %self.topic, partition = self.key.partition, %error, "cannot {action} the log");
        Event::LogFailed
    }
}

/// Reports the records below `committed` that a step has given up after an unclean election. `log` still has them.
fn report_dropped(
    (topic, partition): (&str, i32),
    replica: &Replica,
    log: &Log,
    committed: Offset,
    context: &BrokerContext,
) {
    let from = replica.high_watermark();
    if from < committed && replica.has_unclean_election_after(log.latest_epoch()) {
        let records = committed.abs_diff(from);
        context.metrics().dropped_committed(records);
        context.history().record_dropped((topic, partition), records);
        warn!(%topic, partition, from, records, "dropping committed records after an unclean leader election");
    }
}

fn new_end(mutation: &Mutation) -> Option<Offset> {
    match mutation {
        Mutation::TruncateTo(end) | Mutation::RestartAt(end) => Some(*end),
        _ => None,
    }
}

/// Several requests for a new log start may complete together, and the replica does not wait for them.
fn delays_move(mutation: &Mutation) -> bool {
    !matches!(mutation, Mutation::AdvanceStart(_))
}
