//! An in-memory network between members of one process, which can drop, duplicate and delay envelopes and isolate
//! members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_locks::Mutex;
use strom_proto::v1::RaftEnvelope;

use crate::driver::IncomingSnapshot;
use crate::error::PeerUnreachable;
use crate::handle::RaftHandle;
use crate::identity::RaftId;
use crate::inbox::DeliveryReporter;
use crate::store::read_snapshot;
use crate::transport::{SnapshotTransfer, Transport};

/// The probabilities of faults for each envelope, in percent.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    pub drop_percent: u64,
    pub repeat_percent: u64,
    /// A delayed envelope is delivered when the next one is sent to any member.
    pub delay_percent: u64,
}

#[derive(Default)]
struct Network {
    members: BTreeMap<RaftId, RaftHandle>,
    isolated: BTreeSet<RaftId>,
    faults: Faults,
    held: Vec<(RaftId, RaftEnvelope)>,
    random: u64,
}

/// The shared network. Each member has its own [`MemoryTransport`].
#[derive(Clone, Default)]
pub struct MemoryNetwork(Arc<Mutex<Network>>);

impl MemoryNetwork {
    pub fn new(seed: u64) -> Self {
        let network = MemoryNetwork::default();
        network.0.lock().random = seed | 1;
        network
    }

    pub fn transport(&self, me: RaftId) -> Arc<MemoryTransport> {
        Arc::new(MemoryTransport {
            me,
            network: self.clone(),
            reporter: Mutex::new(None),
        })
    }

    /// Connects a member, also after a restart.
    pub fn connect(&self, id: RaftId, handle: RaftHandle) {
        self.0.lock().members.insert(id, handle);
    }

    pub fn disconnect(&self, id: RaftId) {
        self.0.lock().members.remove(&id);
    }

    pub fn isolate(&self, id: RaftId, isolated: bool) {
        let mut network = self.0.lock();
        if isolated {
            network.isolated.insert(id);
        } else {
            network.isolated.remove(&id);
        }
    }

    pub fn set_faults(&self, faults: Faults) {
        self.0.lock().faults = faults;
    }
}

impl Network {
    fn chance(&mut self, percent: u64) -> bool {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % 100 < percent
    }

    fn reachable(&self, from: RaftId, to: RaftId) -> Option<&RaftHandle> {
        let cut = self.isolated.contains(&from) || self.isolated.contains(&to);
        self.members.get(&to).filter(|_| !cut)
    }

    fn deliver(&self, from: RaftId, to: RaftId, envelope: RaftEnvelope) {
        if let Some(member) = self.reachable(from, to) {
            // A full inbox drops the envelope, like a real network.
            let _ = member.step(envelope);
        }
    }
}

/// The transport of one member of a [`MemoryNetwork`].
pub struct MemoryTransport {
    me: RaftId,
    network: MemoryNetwork,
    reporter: Mutex<Option<DeliveryReporter>>,
}

impl Transport for MemoryTransport {
    fn attach(&self, reporter: DeliveryReporter) {
        *self.reporter.lock() = Some(reporter);
    }

    fn send(&self, to: RaftId, envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        let mut network = self.network.0.lock();
        let faults = network.faults;
        if network.reachable(self.me, to).is_none() {
            return Err(PeerUnreachable);
        }
        for (to, held) in std::mem::take(&mut network.held) {
            if let Some(from) = RaftId::from_raft(held.from) {
                network.deliver(from, to, held);
            }
        }
        if network.chance(faults.drop_percent) {
            return Ok(());
        }
        if network.chance(faults.repeat_percent) {
            network.deliver(self.me, to, envelope.clone());
        }
        if network.chance(faults.delay_percent) {
            network.held.push((to, envelope));
        } else {
            network.deliver(self.me, to, envelope);
        }
        Ok(())
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        let snapshot = &transfer.snapshot;
        let Ok(chunks) = read_snapshot(snapshot.source.as_ref()) else {
            return;
        };
        let member = self.network.0.lock().reachable(self.me, snapshot.to).cloned();
        let incoming = IncomingSnapshot {
            envelope: snapshot.envelope.clone(),
            chunks,
        };
        if member.is_some_and(|member| member.install_snapshot(incoming).is_ok()) {
            transfer.delivered();
        }
    }
}
