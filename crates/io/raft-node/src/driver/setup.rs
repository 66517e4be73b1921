//! A driver's configuration, the bootstrap of its storage, and its election timeouts.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::StateRole;
use raft::eraftpb::ConfState;
use strom_proto::v1::FeatureRange;
use strom_types::NodeId;

use crate::config::{RaftConfig, Tuning};
use crate::driver::OpenError;
use crate::identity::{RaftId, StorageId, StorageIdentity};
use crate::state_machine::StateMachine;
use crate::store::{Store, Transaction};

/// The configuration of a driver. `seed` makes election timeouts repeatable. `incarnation` must differ between two runs
/// of a node, so that a late response to a read of the previous run is not mistaken for one of this run.
#[derive(Clone, Debug)]
pub struct DriverConfig {
    pub node_id: NodeId,
    pub cluster_id: String,
    pub voters: Vec<NodeId>,
    /// The id that a new storage gets.
    pub new_storage: StorageId,
    pub seed: u64,
    pub incarnation: u64,
    pub tick: Duration,
    pub tuning: Tuning,
    pub features: FeatureRange,
}

impl DriverConfig {
    pub fn new(config: &RaftConfig, new_storage: StorageId, seed: u64) -> Self {
        DriverConfig {
            node_id: config.node_id,
            cluster_id: config.cluster_id.clone(),
            voters: config.voter_ids(),
            new_storage,
            seed,
            incarnation: seed,
            tick: config.tick,
            tuning: config.tuning.clone(),
            features: config.features,
        }
    }
}

/// Initializes a new storage, with a new quorum if this node is one of the first voters. Checks the identity of an old
/// storage.
pub(super) fn bootstrap<S: StateMachine, St: Store>(
    config: &DriverConfig,
    voters: &BTreeSet<RaftId>,
    store: &mut St,
    machine: &S,
) -> Result<StorageIdentity, OpenError> {
    let identity = match store.header().identity.clone() {
        Some(identity) => identity,
        None => {
            let identity = StorageIdentity {
                node_id: config.node_id,
                cluster_id: config.cluster_id.clone(),
                storage: config.new_storage,
            };
            store.commit(Transaction::new().identity(identity.clone()))?;
            identity
        }
    };
    identity.check(config.node_id, &config.cluster_id)?;
    let configured: Vec<u64> = voters.iter().map(|id| id.get()).collect();
    let header = store.header();
    if !header.is_bootstrapped() && header.generation == 0 && !voters.is_empty() {
        // All first voters start from the same snapshot, at index 1 of term 1.
        let meta = store.stage_snapshot(1, 1, &machine.snapshot())?;
        let mut conf_state = ConfState::default();
        conf_state.set_voters(configured.clone());
        store.commit(Transaction::new().bootstrap(meta, conf_state))?;
    }
    let mut stored = store.header().conf_state.voters.clone();
    stored.sort_unstable();
    let is_alone = RaftId::first(config.node_id).is_some_and(|id| stored == [id.get()]);
    if is_alone && !store.header().admitted {
        // A single voter has no peers to introduce itself to.
        store.commit(Transaction::new().admitted())?;
    }
    let formed = store.header().admitted;
    if stored == configured || formed {
        if stored != configured && !configured.is_empty() {
            tracing::debug!(node = %config.node_id, ?stored, ?configured, "the voters of the quorum differ from the configured ones");
        }
        Ok(identity)
    } else {
        Err(OpenError::VotersChanged { stored, configured })
    }
}

/// Draws a repeatable random election timeout for each term and role (SplitMix64).
pub(super) struct ElectionTimeouts {
    state: u64,
    base: usize,
    drawn: Option<((u64, StateRole), usize)>,
}

impl ElectionTimeouts {
    pub(super) fn new(config: &DriverConfig) -> Self {
        ElectionTimeouts {
            state: config.seed,
            base: config.tuning.election_ticks.max(1),
            drawn: None,
        }
    }

    pub(super) fn use_longest(&mut self, key: (u64, StateRole)) {
        self.drawn = Some((key, 2 * self.base - 1));
    }

    pub(super) fn current(&mut self, key: (u64, StateRole)) -> usize {
        if let Some((drawn_for, timeout)) = self.drawn
            && drawn_for == key
        {
            return timeout;
        }
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^= mixed >> 31;
        let base = u64::try_from(self.base).unwrap_or(u64::MAX);
        let timeout = self.base + usize::try_from(mixed % base).unwrap_or(0);
        self.drawn = Some((key, timeout));
        timeout
    }
}
