//! Tests of the whole node with RocksDB, threads, real time and gRPC.

#![allow(clippy::field_reassign_with_default, reason = "raft's messages are generated")]

mod grpc;
mod members;
mod single;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use strom_raft_node::{
    ApplyError, ProposeError, RaftHandle, RaftStatus, ReadError, RestoreError, RunError, StateMachine, Tuning,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long tests wait for a condition. They fail after that.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
pub(crate) const POLL: Duration = Duration::from_millis(5);
pub(crate) const TICK: Duration = Duration::from_millis(20);

/// Keeps the number and a checksum of the applied entries. The snapshot is padded, so that streaming it takes a while.
#[derive(Default, Clone, PartialEq, Debug)]
pub(crate) struct Tally {
    pub(crate) applied: u64,
    pub(crate) sum: u64,
    pub(crate) padding: usize,
}

impl StateMachine for Tally {
    fn apply(&mut self, _index: u64, data: &[u8]) -> Result<(), ApplyError> {
        self.applied += 1;
        self.sum = data.iter().fold(self.sum, |sum, byte| {
            sum.wrapping_mul(31).wrapping_add(u64::from(*byte))
        });
        Ok(())
    }

    fn snapshot(&self) -> Vec<Bytes> {
        let mut chunks = vec![Bytes::from(format!("{} {}", self.applied, self.sum))];
        chunks.extend((0..self.padding).map(|_| Bytes::from(vec![7; 256 << 10])));
        chunks
    }

    fn restore(&mut self, _index: u64, chunks: Vec<Bytes>) -> Result<(), RestoreError> {
        let bad = || RestoreError("not a tally".into());
        let text = std::str::from_utf8(chunks.first().ok_or_else(bad)?)
            .map_err(|_| bad())?
            .to_owned();
        let (applied, sum) = text.split_once(' ').ok_or_else(bad)?;
        self.applied = applied.parse().map_err(|_| bad())?;
        self.sum = sum.parse().map_err(|_| bad())?;
        self.padding = chunks.len() - 1;
        Ok(())
    }
}

/// A running node.
pub(crate) struct Running {
    pub(crate) handle: RaftHandle,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), RunError>>,
}

impl Running {
    pub(crate) fn start(node: strom_raft_node::RaftNode<Tally>, handle: RaftHandle) -> Self {
        let (stop, stopped) = oneshot::channel::<()>();
        let task = tokio::spawn(node.run(async {
            let _ = stopped.await;
        }));
        Running { handle, stop, task }
    }

    pub(crate) async fn stop(self) {
        let _ = self.stop.send(());
        self.task.await.unwrap().unwrap();
    }
}

/// Frequent snapshots, and an election timeout of a second, so that a slow sync rarely causes an election.
pub(crate) fn tuning() -> Tuning {
    Tuning {
        election_ticks: 50,
        snapshot_every_entries: 50,
        keep_entries: 10,
        ..Tuning::default()
    }
}

/// Proposes an entry in the current term.
pub(crate) async fn propose(handle: &RaftHandle, data: Bytes) -> Result<u64, ProposeError> {
    let term = handle.status().borrow().term;
    handle.propose(term, data).await
}

/// Waits for a leader among the running nodes.
pub(crate) async fn leader(nodes: &BTreeMap<i32, Running>) -> i32 {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let leads = |running: &&Running| running.handle.status().borrow().ready_to_lead;
        let leading = nodes.iter().filter(|(_, running)| leads(running));
        let newest = leading.max_by_key(|(_, running)| running.handle.status().borrow().term);
        if let Some((node, _)) = newest {
            return *node;
        }
        assert!(Instant::now() < deadline, "no leader");
        sleep(POLL).await;
    }
}

/// Proposes to the current leader until `count` entries are acknowledged. Returns the index of the last one.
pub(crate) async fn propose_entries(nodes: &BTreeMap<i32, Running>, count: usize) -> u64 {
    let mut last = 0;
    let mut done = 0;
    while done < count {
        let handle = &nodes[&leader(nodes).await].handle;
        match propose(handle, Bytes::from(format!("{done}"))).await {
            Ok(index) => {
                last = index;
                done += 1;
            }
            Err(ProposeError::NotLeader { .. } | ProposeError::Indeterminate) => {}
            Err(error) => panic!("{error}"),
        }
    }
    last
}

/// Requests a read index until a quorum confirms it in time.
pub(crate) async fn read_index(handle: &RaftHandle) -> u64 {
    let reading = async {
        loop {
            match handle.read_index().await {
                Ok(index) => return index,
                Err(ReadError::Unavailable) => {}
                Err(error) => panic!("{error}"),
            }
        }
    };
    timeout(PATIENCE, reading)
        .await
        .expect("a quorum confirms a read")
}

/// Waits until `done` returns true for the node's status.
pub(crate) async fn until(handle: &RaftHandle, what: &str, done: impl Fn(&RaftStatus) -> bool) -> RaftStatus {
    let mut status = handle.status();
    let waited = timeout(PATIENCE, status.wait_for(|status| done(status))).await;
    match waited {
        Ok(status) => status.unwrap().clone(),
        Err(_) => panic!("not within {PATIENCE:?}: {what}; {:?}", handle.status().borrow()),
    }
}
