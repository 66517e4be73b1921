//! The configuration of a raft node: identity, first voters, data directory, timings and limits.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use strom_proto::v1::FeatureRange;
use strom_types::NodeId;
use thiserror::Error;

use crate::identity::RaftId;

/// The configuration of one node. `cluster_id` must be the same on every member, and `initial_voters` on every first
/// voter.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    pub node_id: NodeId,
    pub cluster_id: String,
    /// Contains `storage.marker` and the RocksDB directory `raft`.
    pub data_dir: PathBuf,
    /// The voters of a new quorum and their endpoints. They are used until the quorum has formed. After that, and on a
    /// node that is not among them, the quorum itself determines its members.
    pub initial_voters: Vec<(NodeId, String)>,
    pub tick: Duration,
    pub tuning: Tuning,
    /// The feature levels that this member supports. They are only reported to the other members.
    pub features: FeatureRange,
}

impl RaftConfig {
    pub fn new(
        node_id: NodeId,
        cluster_id: impl Into<String>,
        data_dir: impl Into<PathBuf>,
        initial_voters: Vec<(NodeId, String)>,
    ) -> Self {
        RaftConfig {
            node_id,
            cluster_id: cluster_id.into(),
            data_dir: data_dir.into(),
            initial_voters,
            tick: Duration::from_millis(50),
            tuning: Tuning::default(),
            features: FeatureRange::default(),
        }
    }

    pub fn voter_ids(&self) -> Vec<NodeId> {
        self.initial_voters.iter().map(|(node, _)| *node).collect()
    }
}

/// Timings in ticks, and limits in bytes and counts. Raft's switches (pre-vote, check-quorum, safe reads, no forwarding
/// of proposals) are not options, because members that differ in them can deadlock.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// An election starts when there has been no leader for a random time between this and twice as many ticks.
    pub election_ticks: usize,
    pub heartbeat_ticks: usize,
    /// A snapshot is taken after this many applied entries, or after `snapshot_every_bytes` of them.
    pub snapshot_every_entries: u64,
    pub snapshot_every_bytes: u64,
    /// Entries kept below the snapshot, so that a slow follower can catch up from the log.
    pub keep_entries: u64,
    pub message_bytes_max: u64,
    pub inflight_messages_max: usize,
    pub uncommitted_bytes_max: u64,
    pub committed_bytes_per_ready_max: u64,
    pub proposal_bytes_max: usize,
    pub proposals_pending_max: usize,
    pub reads_pending_max: usize,
    /// A read that no quorum has confirmed is retried after this many ticks, and fails after `read_ticks_max`.
    pub read_retry_ticks: u64,
    pub read_ticks_max: u64,
    pub snapshot_bytes_max: u64,
    /// A learner that lacks more entries than this cannot be promoted to a voter. `None` switches the rule off, which
    /// the tests must detect.
    pub promotion_lag_max: Option<u64>,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning {
            election_ticks: 12,
            heartbeat_ticks: 2,
            snapshot_every_entries: 10_000,
            snapshot_every_bytes: 64 << 20,
            keep_entries: 10_000,
            message_bytes_max: 256 << 10,
            inflight_messages_max: 256,
            uncommitted_bytes_max: 4 << 20,
            committed_bytes_per_ready_max: 4 << 20,
            proposal_bytes_max: 2 << 20,
            proposals_pending_max: 4096,
            reads_pending_max: 4096,
            read_retry_ticks: 6,
            read_ticks_max: 60,
            snapshot_bytes_max: 4 << 30,
            promotion_lag_max: Some(100),
        }
    }
}

/// A configuration that no quorum can be started with.
#[derive(Debug, Error)]
pub enum ConfigError {
    #[error("node id {0} is negative")]
    NegativeNodeId(NodeId),
    #[error("voter {0} is listed twice")]
    DuplicateVoter(NodeId),
    #[error("the cluster id is empty")]
    NoClusterId,
    #[error("{0}")]
    Raft(#[from] raft::Error),
}

/// The raft ids of the first voters in ascending order. Empty for a node that is not among them.
pub(crate) fn first_voters(me: NodeId, voters: &[NodeId]) -> Result<BTreeSet<RaftId>, ConfigError> {
    let mut ids = BTreeSet::new();
    for &node in voters {
        let id = RaftId::first(node).ok_or(ConfigError::NegativeNodeId(node))?;
        if !ids.insert(id) {
            return Err(ConfigError::DuplicateVoter(node));
        }
    }
    let own = RaftId::first(me).ok_or(ConfigError::NegativeNodeId(me))?;
    if !ids.contains(&own) {
        ids.clear();
    }
    Ok(ids)
}

/// The configuration of raft-rs, without its unsafe and unbounded defaults.
pub(crate) fn raft_config(id: RaftId, applied: u64, tuning: &Tuning) -> Result<raft::Config, ConfigError> {
    let config = raft::Config {
        id: id.get(),
        election_tick: tuning.election_ticks,
        heartbeat_tick: tuning.heartbeat_ticks,
        applied,
        max_size_per_msg: tuning.message_bytes_max,
        max_inflight_msgs: tuning.inflight_messages_max,
        check_quorum: true,
        pre_vote: true,
        read_only_option: raft::ReadOnlyOption::Safe,
        max_uncommitted_size: tuning.uncommitted_bytes_max,
        max_committed_size_per_ready: tuning.committed_bytes_per_ready_max,
        ..raft::Config::default()
    };
    config.validate()?;
    Ok(config)
}
