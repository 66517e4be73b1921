//! Sends envelopes and snapshots to the other members.

pub mod grpc;
pub mod memory;
mod peers;
mod service;
mod snapshot_assembler;

use strom_proto::v1::RaftEnvelope;

use crate::driver::OutgoingSnapshot;
use crate::error::PeerUnreachable;
use crate::identity::RaftId;
use crate::inbox::DeliveryReporter;

/// Called on the raft thread, so no method may block. Envelopes may be lost, duplicated and reordered.
pub trait Transport: Send + Sync + 'static {
    /// Called once, before anything is sent. The transport reports failures to `reporter`.
    fn attach(&self, reporter: DeliveryReporter);

    fn send(&self, to: RaftId, envelope: RaftEnvelope) -> Result<(), PeerUnreachable>;

    /// Streams a snapshot in the background. Dropping the transfer reports a failure to raft.
    fn send_snapshot(&self, transfer: SnapshotTransfer);
}

/// A snapshot on its way to a peer. Reports the outcome to raft, at the latest when it is dropped. Without such a
/// report, raft would never send anything to that peer again.
pub struct SnapshotTransfer {
    pub snapshot: OutgoingSnapshot,
    reporter: Option<DeliveryReporter>,
}

impl SnapshotTransfer {
    pub(crate) fn new(snapshot: OutgoingSnapshot, reporter: DeliveryReporter) -> Self {
        SnapshotTransfer {
            snapshot,
            reporter: Some(reporter),
        }
    }

    /// Reports that the peer has received the whole snapshot.
    pub fn delivered(mut self) {
        self.report(true);
    }

    fn report(&mut self, delivered: bool) {
        if let Some(reporter) = self.reporter.take() {
            reporter.snapshot(self.snapshot.to, delivered);
        }
    }
}

impl Drop for SnapshotTransfer {
    fn drop(&mut self) {
        self.report(false);
    }
}

/// The transport of a quorum with a single member.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Transport for NoPeers {
    fn attach(&self, _reporter: DeliveryReporter) {}

    fn send(&self, _to: RaftId, _envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        Err(PeerUnreachable)
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        drop(transfer);
    }
}
