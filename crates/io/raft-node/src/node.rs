//! Runs a driver in production: on a thread of its own, which may block on the disk, and a future that waits for its
//! end.

use std::collections::HashMap;
use std::fs;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use strom_proto::v1::RaftEnvelope;
use thiserror::Error;
use tokio::sync::{oneshot, watch};

use crate::config::RaftConfig;
use crate::driver::{
    Driver, DriverConfig, DriverError, OpenError, Outbox, OutgoingSnapshot, ProposalId, ReadId, panic_text,
};
use crate::error::{PeerUnreachable, ProposeError, ReadError};
use crate::handle::RaftHandle;
use crate::identity::{self, IdentityError, RaftId, StorageId};
use crate::inbox::{DeliveryReporter, Inbox, NewMember, PeerEvent, Request};
use crate::state_machine::StateMachine;
use crate::status::RaftStatus;
use crate::store::{RocksStore, Store};
use crate::transport::{SnapshotTransfer, Transport};

/// Why a node stopped before its shutdown.
#[derive(Debug, Error)]
pub enum RunError {
    #[error(transparent)]
    Driver(#[from] DriverError),
    #[error("the raft thread panicked: {0}")]
    Panicked(String),
    #[error("the raft thread cannot be started: {0}")]
    Thread(std::io::Error),
}

/// An opened node. It sends nothing before [`RaftNode::run`].
pub struct RaftNode<S: StateMachine> {
    driver: Driver<S, RocksStore>,
    inbox: Arc<Inbox>,
    outbox: NodeOutbox,
    status: watch::Sender<RaftStatus>,
    id: Arc<AtomicU64>,
    tick: Duration,
}

impl<S: StateMachine> RaftNode<S> {
    /// Opens or creates the storage, and restores the latest snapshot into `machine`. Blocks on the disk.
    pub fn open(
        config: &RaftConfig,
        machine: S,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, RaftHandle), OpenError> {
        let with_path = |error| match error {
            OpenError::Identity(source) => OpenError::Directory {
                path: config.data_dir.clone(),
                source,
            },
            error => error,
        };
        let (store, marked) = open_store(config).map_err(with_path)?;
        // Random enough for election timeouts, and to distinguish two runs of one node.
        let (seed, _) = uuid::Uuid::new_v4().as_u64_pair();
        let driver = Driver::open(
            DriverConfig::new(config, StorageId::random(), seed),
            store,
            machine,
        )
        .map_err(with_path)?;
        if let (Some(identity), false) = (driver.identity(), marked) {
            identity::write_marker(&config.data_dir, identity).map_err(|error| with_path(error.into()))?;
        }
        let inbox = Arc::new(Inbox::default());
        let reporter = DeliveryReporter::new(inbox.clone());
        transport.attach(reporter.clone());
        let (status, watched) = watch::channel(driver.status());
        let id = Arc::new(AtomicU64::new(driver.id().get()));
        let handle = RaftHandle {
            inbox: inbox.clone(),
            status: watched,
            id: id.clone(),
            node_id: config.node_id,
            cluster_id: config.cluster_id.as_str().into(),
            snapshot_bytes_max: config.tuning.snapshot_bytes_max,
        };
        let outbox = NodeOutbox {
            transport,
            reporter,
            proposals: HashMap::new(),
            reads: HashMap::new(),
        };
        Ok((
            RaftNode {
                driver,
                inbox,
                outbox,
                status,
                id,
                tick: config.tick,
            },
            handle,
        ))
    }

    /// The state machine before the node runs.
    pub fn machine(&self) -> &S {
        self.driver.machine()
    }

    /// Runs until `shutdown` resolves, or until the node fails. Dropping the future stops the node too.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
        let closer = CloseInboxOnDrop(self.inbox.clone());
        let (ended, mut end) = oneshot::channel();
        let thread = thread::Builder::new()
            .name("raft".into())
            .spawn(move || {
                let outcome = self.run_thread();
                // The future may have been dropped.
                let _ = ended.send(outcome);
            })
            .map_err(RunError::Thread)?;
        let outcome = tokio::select! {
            biased;
            outcome = &mut end => outcome,
            () = shutdown => {
                closer.0.close();
                end.await
            }
        };
        match outcome {
            Ok(outcome) => Ok(outcome?),
            // A panic dropped the sender. The thread is about to end, so the join is short.
            Err(_) => match thread.join() {
                Err(panic) => Err(RunError::Panicked(panic_text(panic.as_ref()))),
                Ok(()) => Err(RunError::Panicked("without a message".into())),
            },
        }
    }

    fn run_thread(mut self) -> Result<(), DriverError> {
        loop {
            let outcome = self.run_turns();
            if let Ok(Some(member)) = &outcome {
                self.driver.abandon(&mut self.outbox);
                let restarted = match member {
                    NewMember::Joined(generation) => self.driver.join(*generation),
                    NewMember::SoleVoter(start) => self.driver.become_sole_voter(start),
                };
                self.driver = match restarted {
                    Ok(joined) => joined,
                    Err(error) => {
                        self.inbox.close();
                        return Err(DriverError::Join(Box::new(error)));
                    }
                };
                self.id.store(self.driver.id().get(), Ordering::Release);
                continue;
            }
            self.inbox.close();
            self.driver.abandon(&mut self.outbox);
            return outcome.map(drop);
        }
    }

    /// Runs until the node stops. Returns early if it has to continue as a new member.
    fn run_turns(&mut self) -> Result<Option<NewMember>, DriverError> {
        let mut ticker = Ticker {
            next: Instant::now() + self.tick,
            every: self.tick,
        };
        loop {
            let until = if self.driver.has_ready() {
                Instant::now()
            } else {
                ticker.next
            };
            let batch = self.inbox.next_batch(until);
            if batch.closed {
                return Ok(None);
            }
            for event in batch.peers {
                self.on_peer(event)?;
            }
            if ticker.is_due(Instant::now()) {
                self.driver.tick()?;
            }
            let mut joins = None;
            for request in batch.requests {
                match request {
                    Request::Restart(member) => joins = Some(member),
                    request => self.on_request(request),
                }
            }
            if joins.is_some() {
                return Ok(joins);
            }
            if self.driver.has_ready() {
                self.driver.on_ready(&mut self.outbox)?;
            }
            let status = self.driver.status();
            self.status.send_if_modified(|current| {
                let changed = *current != status;
                if changed && (current.role != status.role || current.leader != status.leader) {
                    tracing::info!(role = ?status.role, term = status.term, leader = ?status.leader, "raft role");
                }
                *current = status;
                changed
            });
        }
    }

    fn on_peer(&mut self, event: PeerEvent) -> Result<(), DriverError> {
        match event {
            PeerEvent::Envelope(envelope) => self.driver.step(&envelope),
            PeerEvent::Snapshot(snapshot) => self.driver.install_snapshot(snapshot),
            PeerEvent::Unreachable(peer) => {
                self.driver.report_unreachable(peer);
                Ok(())
            }
            PeerEvent::SnapshotReport { peer, delivered } => {
                self.driver.report_snapshot(peer, delivered);
                Ok(())
            }
        }
    }

    fn on_request(&mut self, request: Request) {
        // A caller that went away does not want the answer.
        match request {
            Request::Propose { term, data, reply } => match self.driver.propose(term, data) {
                Ok(id) => drop(self.outbox.proposals.insert(id, reply)),
                Err(error) => drop(reply.send(Err(error))),
            },
            Request::ReadIndex(reply) => match self.driver.read_index() {
                Ok(id) => drop(self.outbox.reads.insert(id, reply)),
                Err(error) => drop(reply.send(Err(error))),
            },
            Request::Describe(reply) => drop(reply.send(self.driver.describe())),
            Request::Transfer(node, reply) => drop(reply.send(self.driver.transfer_leadership(node))),
            Request::ChangeMembers(change, reply) => drop(reply.send(self.driver.change_members(&change))),
            Request::StepDown => self.driver.step_down(),
            Request::Suspend => self.driver.suspend(),
            // Handled in `run_turns`.
            Request::Restart(_) => {}
        }
    }
}

/// Skips missed ticks. A burst of ticks after a pause would start an election.
struct Ticker {
    next: Instant,
    every: Duration,
}

impl Ticker {
    fn is_due(&mut self, now: Instant) -> bool {
        let due = now >= self.next;
        if due {
            self.next = now + self.every;
        }
        due
    }
}

/// Opens the database and checks that this node has used it before. The flag says whether the marker file exists.
fn open_store(config: &RaftConfig) -> Result<(RocksStore, bool), OpenError> {
    fs::create_dir_all(&config.data_dir).map_err(IdentityError::Io)?;
    let marker = identity::read_marker(&config.data_dir)?;
    if let Some(marker) = &marker {
        marker.check(config.node_id, &config.cluster_id)?;
    }
    let path = config.data_dir.join("raft");
    if let (Some(marker), false) = (&marker, path.exists()) {
        return Err(IdentityError::StorageLost(marker.storage).into());
    }
    let store = RocksStore::open(&path)?;
    identity::reconcile(marker.as_ref(), store.header().identity.as_ref())?;
    Ok((store, marker.is_some()))
}

/// Closes the inbox even if the node panics, so that no caller waits forever.
struct CloseInboxOnDrop(Arc<Inbox>);

impl Drop for CloseInboxOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// The outbox of the raft thread: the transport and the callers that wait for an outcome.
struct NodeOutbox {
    transport: Arc<dyn Transport>,
    reporter: DeliveryReporter,
    proposals: HashMap<ProposalId, oneshot::Sender<Result<u64, ProposeError>>>,
    reads: HashMap<ReadId, oneshot::Sender<Result<u64, ReadError>>>,
}

impl Outbox for NodeOutbox {
    fn send(&mut self, to: RaftId, envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        self.transport.send(to, envelope)
    }

    fn send_snapshot(&mut self, snapshot: OutgoingSnapshot) {
        self.transport
            .send_snapshot(SnapshotTransfer::new(snapshot, self.reporter.clone()));
    }

    fn proposed(&mut self, id: ProposalId, outcome: Result<u64, ProposeError>) {
        if let Some(reply) = self.proposals.remove(&id) {
            drop(reply.send(outcome));
        }
    }

    fn read_ready(&mut self, id: ReadId, outcome: Result<u64, ReadError>) {
        if let Some(reply) = self.reads.remove(&id) {
            drop(reply.send(outcome));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_makes_one_tick() {
        let start = Instant::now();
        let every = Duration::from_millis(50);
        let mut ticker = Ticker {
            next: start + every,
            every,
        };
        assert!(!ticker.is_due(start));
        assert!(ticker.is_due(start + every));
        let resumed = start + Duration::from_secs(60);
        assert!(ticker.is_due(resumed));
        assert!(!ticker.is_due(resumed));
        assert!(!ticker.is_due(resumed + every / 2));
        assert!(ticker.is_due(resumed + every));
    }
}
