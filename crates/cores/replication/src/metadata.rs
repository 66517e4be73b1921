//! The cluster metadata that a replica uses, and its configuration.

use std::time::Duration;

use strom_types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, TopicIdPartition};

/// `Recovering` marks a leader that was elected although committed records may be lost (KIP-966).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RecoveryState {
    #[default]
    Recovered,
    Recovering,
}

/// The record of a partition in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionState {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub elr: Vec<BrokerId>,
    /// Replicas that started empty and have not been in sync since.
    pub started_empty: Vec<BrokerId>,
    pub recovery_state: RecoveryState,
    /// The last leader epoch that started with an unclean election. Older logs may contain records that no longer count
    /// as committed.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The effective `min.insync.replicas`, which only the controller resolves (KAFKA-16540).
    pub min_isr: usize,
    /// From the topic's `cleanup.policy`. Not part of the partition record.
    pub is_compacted: bool,
    /// The controllers may have lost the record that this replica is complete, so its files must not be deleted. Not part
    /// of the partition record.
    pub may_be_only_copy: bool,
}

impl PartitionState {
    /// The state before the first record is applied.
    pub(crate) fn unknown() -> Self {
        PartitionState {
            leader: None,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch(-1),
            replicas: Vec::new(),
            isr: Vec::new(),
            elr: Vec::new(),
            started_empty: Vec::new(),
            recovery_state: RecoveryState::Recovered,
            unclean_epoch: None,
            min_isr: 1,
            is_compacted: false,
            may_be_only_copy: false,
        }
    }
}

/// The registration of a broker in the cluster metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BrokerState {
    pub id: BrokerId,
    /// [`BrokerEpoch::NONE`] if the broker is not registered.
    pub epoch: BrokerEpoch,
    pub fenced: bool,
    pub shutting_down: bool,
    pub demoted: bool,
}

/// A member of a proposed ISR, with the broker epoch in which it was in sync (KIP-903).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IsrMember {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
}

/// The configuration of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    pub partition: TopicIdPartition,
    pub broker: BrokerId,
    /// The epoch of this process's registration.
    pub broker_epoch: BrokerEpoch,
    /// `replica.lag.time.max.ms`: a follower that has not been caught up for this long leaves the ISR.
    pub lag_time_max: Duration,
    /// Time before a failed AlterPartition request is retried.
    pub alter_retry_backoff: Duration,
    /// An AlterPartition request times out after this time.
    pub alter_timeout: Duration,
    /// How long an unanswered AlterPartition request may still reach the controller after it was sent.
    pub alter_expiry: Duration,
}

impl ReplicaConfig {
    /// Uses the default timeouts.
    pub fn new(partition: TopicIdPartition, broker: BrokerId, broker_epoch: BrokerEpoch) -> Self {
        ReplicaConfig {
            partition,
            broker,
            broker_epoch,
            lag_time_max: Duration::from_secs(10),
            alter_retry_backoff: Duration::from_millis(50),
            alter_timeout: Duration::from_secs(3),
            alter_expiry: Duration::from_secs(30),
        }
    }
}
