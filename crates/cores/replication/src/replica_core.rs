//! The state of a replica that does not depend on its role.

use strom_types::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, Offset};

use crate::effect::Effect;
use crate::lease::TimeWithLease;
use crate::log_view::{LogPosition, LogView};
use crate::metadata::{BrokerState, PartitionState, ReplicaConfig};
use crate::rules::Rules;

/// The input of a step besides the event.
pub(crate) struct StepContext<'a> {
    pub(crate) at: &'a TimeWithLease,
    pub(crate) log: &'a dyn LogView,
}

/// A requested change of the log that is not done yet. Until it is done, no role starts and no reply is accepted (E3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogMutation {
    /// Includes the leader's high watermark, which applies once the records are appended.
    Append {
        leader_epoch: LeaderEpoch,
        leader_hw: Offset,
    },
    Truncate,
    Restart,
    /// A role change waits for this too. If another role had already started, the recorded epoch start could contradict
    /// its log.
    EpochStart {
        epoch: LeaderEpoch,
    },
}

/// The state that does not depend on the role.
pub(crate) struct ReplicaCore {
    pub(crate) config: ReplicaConfig,
    pub(crate) rules: Rules,
    pub(crate) partition: PartitionState,
    /// The registrations of all replicas in the last applied metadata.
    pub(crate) brokers: Vec<BrokerState>,
    pub(crate) high_watermark: Offset,
    pub(crate) log: LogPosition,
    pub(crate) mutation: Option<LogMutation>,
    /// Whether the log started empty and has not been in sync since, so that it is an incomplete copy.
    pub(crate) is_partial: bool,
    /// The leader that the records of an incomplete copy came from. `None` if unknown.
    pub(crate) copied_from: Option<BrokerId>,
    /// The leases of all former leaders have ended by this time.
    pub(crate) predecessors_end: Mono,
    /// The leader of this epoch has confirmed that it no longer answers.
    pub(crate) released_epoch: LeaderEpoch,
    /// This replica's leaderships up to this epoch have ended.
    pub(crate) resigned_epoch: LeaderEpoch,
}

impl ReplicaCore {
    pub(crate) fn broker(&self, id: BrokerId) -> Option<&BrokerState> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// The epoch of the broker's current registration.
    pub(crate) fn registered_epoch(&self, id: BrokerId) -> Option<BrokerEpoch> {
        self.broker(id)
            .map(|broker| broker.epoch)
            .filter(|epoch| *epoch != BrokerEpoch::NONE)
    }

    /// The end of this replica's log that counts for acknowledgements.
    pub(crate) fn counted_end(&self) -> Offset {
        if self.rules.count_durable_only {
            self.log.durable
        } else {
            self.log.end
        }
    }

    /// Whether the controllers may elect this replica without a loss of records.
    pub(crate) fn may_lead(&self) -> bool {
        let me = self.config.broker;
        self.partition.isr.contains(&me) || self.partition.elr.contains(&me)
    }

    /// Whether this log may contain records that an unclean election has discarded.
    pub(crate) fn predates_unclean_election(&self) -> bool {
        let epoch = self.partition.unclean_epoch;
        epoch.is_some_and(|epoch| self.log.latest_epoch < epoch)
    }

    pub(crate) fn raise_high_watermark(&mut self, to: Offset, effects: &mut Vec<Effect>) {
        if to > self.high_watermark {
            self.high_watermark = to;
            effects.push(Effect::HighWatermarkAdvanced { high_watermark: to });
        }
    }

    /// Drops all records. The empty log begins at `start`.
    pub(crate) fn restart_log(&mut self, start: Offset, effects: &mut Vec<Effect>) {
        self.high_watermark = self.high_watermark.min(start);
        self.mutation = Some(LogMutation::Restart);
        effects.push(Effect::RestartAt { start });
    }

    pub(crate) fn all_rules_are_on(&self) -> bool {
        self.rules == Rules::default()
    }
}
