//! Three nodes with RocksDB and threads over the in-memory network.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use strom_raft_node::transport::memory::{Faults, MemoryNetwork};
use strom_raft_node::{ProposeError, RaftConfig, RaftId, RaftNode, RaftStatus, TransferError};
use strom_types::NodeId;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::live::{
    PATIENCE, POLL, Running, TICK, Tally, leader, propose, propose_entries, read_index, tuning, until,
};

struct Group {
    network: MemoryNetwork,
    dirs: BTreeMap<i32, TempDir>,
    running: BTreeMap<i32, Running>,
}

fn id(node: i32) -> RaftId {
    RaftId::first(NodeId(node)).unwrap()
}

impl Group {
    fn new() -> Self {
        let mut group = Group {
            network: MemoryNetwork::new(9),
            dirs: BTreeMap::new(),
            running: BTreeMap::new(),
        };
        for node in 0..3 {
            group.dirs.insert(node, tempfile::tempdir().unwrap());
            group.start(node);
        }
        group
    }

    fn config(&self, node: i32) -> RaftConfig {
        let voters = (0..3).map(|voter| (NodeId(voter), String::new())).collect();
        let mut config = RaftConfig::new(NodeId(node), "three", self.dirs[&node].path(), voters);
        config.tick = TICK;
        config.tuning = tuning();
        config
    }

    fn start(&mut self, node: i32) {
        let transport = self.network.transport(id(node));
        let (raft, handle) = RaftNode::open(&self.config(node), Tally::default(), transport).unwrap();
        self.network.connect(id(node), handle.clone());
        self.running.insert(node, Running::start(raft, handle));
    }

    async fn stop(&mut self, node: i32) {
        self.network.disconnect(id(node));
        self.running.remove(&node).unwrap().stop().await;
    }

    async fn leader(&self) -> i32 {
        leader(&self.running).await
    }

    async fn propose(&self, count: usize) -> u64 {
        propose_entries(&self.running, count).await
    }

    async fn all_applied(&self, index: u64) {
        for running in self.running.values() {
            until(&running.handle, "applied", |status: &RaftStatus| {
                status.applied >= index
            })
            .await;
        }
    }

    /// Waits until a leader has heard from all members, and all have its log up to `index`.
    async fn all_matched(&self, index: u64) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let leader = self.leader().await;
            let seen = self.running[&leader].handle.describe().await.unwrap();
            let mut voters = seen.voters.iter();
            if voters.all(|member| member.matched >= Some(index) && member.last_contact.is_some()) {
                return;
            }
            assert!(Instant::now() < deadline, "{seen:?}");
            sleep(POLL).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_leader_is_replaced_and_catches_up_by_snapshot() {
    let mut group = Group::new();
    group.propose(20).await;
    let old = group.leader().await;
    group.stop(old).await;
    let begin = Instant::now();
    let new = group.leader().await;
    println!("a new leader after {:?}", begin.elapsed());
    assert_ne!(new, old);
    // Enough entries for the log to be compacted beyond the end of the stopped node's log.
    let last = group.propose(200).await;
    group.start(old);
    group.all_applied(last).await;
    let description = group.running[&old].handle.describe().await.unwrap();
    assert!(description.snapshot > 100, "{description:?}");
    // Followers also serve linearizable reads.
    let follower = (0..3).find(|node| *node != new).unwrap();
    assert!(read_index(&group.running[&follower].handle).await >= last);
    group.all_matched(last).await;
    for node in 0..3 {
        group.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn proposals_to_an_isolated_leader_are_indeterminate() {
    let mut group = Group::new();
    group.propose(3).await;
    let (old, handle) = loop {
        let old = group.leader().await;
        group.network.isolate(id(old), true);
        let handle = group.running[&old].handle.clone();
        match propose(&handle, Bytes::from_static(b"lost?")).await {
            Err(ProposeError::Indeterminate) => break (old, handle),
            // It lost the leadership just before.
            Err(ProposeError::NotLeader { .. }) => group.network.isolate(id(old), false),
            outcome => panic!("{outcome:?}"),
        }
    };
    assert!(matches!(
        propose(&handle, Bytes::new()).await,
        Err(ProposeError::NotLeader { .. })
    ));
    assert!(handle.read_index().await.is_err(), "a read without a quorum");
    group.network.isolate(id(old), false);
    let last = group.propose(3).await;
    group.all_applied(last).await;
    for node in 0..3 {
        group.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_can_be_transferred() {
    let mut group = Group::new();
    let last = group.propose(3).await;
    group.all_applied(last).await;
    let old = group.leader().await;
    let target = (old + 1) % 3;
    let handle = group.running[&old].handle.clone();
    assert!(handle.transfer_leadership(NodeId(9)).await.is_err());
    // The old leader refuses proposals, and names the new one.
    let names_target = async || {
        let refused = propose(&handle, Bytes::new()).await;
        matches!(refused, Err(ProposeError::NotLeader { leader: Some(NodeId(leader)) }) if leader == target)
    };
    let deadline = Instant::now() + PATIENCE;
    while !names_target().await {
        assert!(Instant::now() < deadline, "node {target} does not lead");
        // Raft gives up a transfer that takes longer than an election timeout.
        let leader = group.leader().await;
        let transfer = group.running[&leader].handle.transfer_leadership(NodeId(target));
        if let Err(error) = transfer.await {
            assert!(matches!(error, TransferError::NotLeader { .. }), "{error}");
        }
        sleep(POLL).await;
    }
    for node in 0..3 {
        group.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_committed_over_an_unreliable_network() {
    let mut group = Group::new();
    group.propose(1).await;
    group.network.set_faults(Faults {
        drop_percent: 5,
        repeat_percent: 10,
        delay_percent: 10,
    });
    let last = group.propose(150).await;
    group.network.set_faults(Faults::default());
    group.all_applied(last).await;
    for node in 0..3 {
        group.stop(node).await;
    }
}
