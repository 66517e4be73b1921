//! Inputs and outputs of the controller core.

use std::time::Duration;

use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, NodeId, TopicIdPartition};
use uuid::Uuid;

use super::demotions::DemotionTimes;
use super::restore_points::Rules as RestorePointRules;
use crate::commands::{ControllerSettings, Demotion, Reply};

/// Identifies a queued command.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// The reply to a queued command.
#[derive(Clone, PartialEq, Debug)]
pub struct Answer {
    pub request: RequestId,
    pub reply: Result<Reply, v1::ServiceError>,
}

/// Events that operators find in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CoreEvent {
    /// The session of a broker has ended without a controlled shutdown.
    Fencing { broker: BrokerId, epoch: BrokerEpoch },
    /// The session of a broker has ended in a controlled shutdown, as expected. It is fenced too.
    BrokerStopped(BrokerId),
    /// A broker's demotion begins or ends.
    Demotion(Demotion),
    /// The new leaders of these partitions may lack committed records.
    UncleanElection(Vec<TopicIdPartition>),
    /// What one of these elections has kept and dropped.
    LogElected { partition: String, outcome: String },
    /// A gateway had no stream for longer than its grace period.
    GatewayGone(Uuid),
}

/// A message about restore points.
#[derive(Clone, PartialEq, Debug)]
pub struct BrokerCommand {
    pub broker: BrokerId,
    pub command: v1::RestorePointCommand,
}

/// How well backups work.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RestorePointStatus {
    /// Age of the last restore point, not counting the time in which nothing has changed. `None` = there is none, or
    /// backups are disabled.
    pub age: Option<Duration>,
    /// How long this controller has been trying to take restore points. `None` = backups are disabled.
    pub enabled_for: Option<Duration>,
    /// `strom.backup.interval.ms`.
    pub interval: Duration,
    /// Why the last attempts have failed.
    pub obstacle: Option<String>,
    /// The partitions that are outdated in the last restore point, although they had a leader.
    pub postponed: Option<v1::PostponedPartitions>,
}

/// The output of `ControllerCore::next_batch`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NextBatch {
    /// The entry to propose. The next one follows after `ControllerCore::committed` or `ControllerCore::refused`.
    pub batch: Option<v1::MetadataBatch>,
    /// Answers to commands that changed nothing.
    pub answers: Vec<Answer>,
    pub events: Vec<CoreEvent>,
    /// Messages to send at once, in this order.
    pub commands: Vec<BrokerCommand>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct CoreConfig {
    pub settings: ControllerSettings,
    /// A broker with this id shares the controller's clock.
    pub node_id: Option<NodeId>,
    /// Random for each process. The ids of its leaderships are derived from it.
    pub random: u64,
    pub session_timeout: Duration,
    /// Extension of all sessions by a new leader. The old leader may have answered heartbeats for this time after the
    /// election. It is at most the quorum's election timeout, because raft checks the quorum.
    pub handover_grace: Duration,
    pub demotion: DemotionTimes,
    /// Time that a gateway stays in the image after its stream broke.
    pub gateway_grace: Duration,
    /// Interval of preferred leader elections. `None` = never.
    pub rebalance_interval: Option<Duration>,
    /// Limit of queued commands. Further ones are rejected.
    pub queue_max: usize,
    /// A batch gets no further commands after this many bytes.
    pub batch_bytes: usize,
    /// Limit of bytes in one raft entry. Larger changes are split or rejected.
    pub entry_bytes_max: usize,
    /// All are on, except in tests that must detect the difference.
    pub restore_point_rules: RestorePointRules,
    /// The credentials that a cluster gets if this controller founds it.
    pub initial_users: Vec<v1::ScramCredentialRecord>,
}

impl Default for CoreConfig {
    fn default() -> Self {
        CoreConfig {
            settings: ControllerSettings::default(),
            node_id: None,
            random: 0,
            session_timeout: Duration::from_secs(6),
            handover_grace: Duration::ZERO,
            demotion: DemotionTimes::default(),
            gateway_grace: Duration::from_secs(5),
            rebalance_interval: Some(Duration::from_secs(300)),
            queue_max: 10_000,
            batch_bytes: 512 * 1024,
            entry_bytes_max: 7 * 1024 * 1024,
            restore_point_rules: RestorePointRules::default(),
            initial_users: Vec::new(),
        }
    }
}
