//! Receives the results of a turn while it runs, since some messages must be sent before its disk write and others
//! after it.

use std::sync::Arc;

use strom_proto::v1::RaftEnvelope;

use crate::driver::proposals::ProposalId;
use crate::driver::reads::ReadId;
use crate::error::{PeerUnreachable, ProposeError, ReadError};
use crate::identity::RaftId;
use crate::store::SnapshotSource;

/// A snapshot to stream to `to` in chunks. Report to the driver whether it arrived
/// ([`crate::Driver::report_snapshot`]).
pub struct OutgoingSnapshot {
    pub to: RaftId,
    /// Contains one message, the `MsgSnapshot`.
    pub envelope: RaftEnvelope,
    pub source: Arc<dyn SnapshotSource>,
}

/// Receives messages and outcomes. No method may block.
pub trait Outbox {
    fn send(&mut self, to: RaftId, envelope: RaftEnvelope) -> Result<(), PeerUnreachable>;

    fn send_snapshot(&mut self, snapshot: OutgoingSnapshot);

    /// The index at which the proposal was applied here, or why its outcome is unknown.
    fn proposed(&mut self, id: ProposalId, outcome: Result<u64, ProposeError>);

    fn read_ready(&mut self, id: ReadId, outcome: Result<u64, ReadError>);
}
