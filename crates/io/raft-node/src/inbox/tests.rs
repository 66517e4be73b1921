//! Tests of the inbox's limits and order, and of the reports on snapshot transfers.

use super::*;
use crate::driver::OutgoingSnapshot;
use crate::store::{SnapshotMeta, SnapshotSource, StoreError};
use crate::transport::SnapshotTransfer;

fn take(inbox: &Inbox) -> Batch {
    inbox.next_batch(Instant::now())
}

fn envelope(bytes: usize) -> RaftEnvelope {
    RaftEnvelope {
        messages: vec![Bytes::from(vec![0; bytes])],
        ..RaftEnvelope::default()
    }
}

fn snapshot() -> IncomingSnapshot {
    IncomingSnapshot {
        envelope: envelope(1),
        chunks: Vec::new(),
    }
}

#[test]
fn envelopes_are_bounded_by_count_and_bytes() {
    let inbox = Inbox::default();
    for _ in 0..ENVELOPES_MAX {
        inbox.push_envelope(envelope(1)).unwrap();
    }
    assert_eq!(inbox.push_envelope(envelope(1)), Err(PushError::Full));
    assert_eq!(take(&inbox).peers.len(), BATCH_MAX);
    inbox.push_envelope(envelope(ENVELOPE_BYTES_MAX)).unwrap();
    assert_eq!(inbox.push_envelope(envelope(1)), Err(PushError::Full));
    assert_eq!(take(&inbox).peers.len(), 1);
    inbox.push_envelope(envelope(1)).unwrap();
}

#[test]
fn a_snapshot_ends_the_peer_events_of_a_batch_but_requests_do_not_wait() {
    let inbox = Inbox::default();
    inbox.push_envelope(envelope(1)).unwrap();
    inbox.push_snapshot(snapshot()).unwrap();
    assert_eq!(inbox.push_snapshot(snapshot()), Err(PushError::Full));
    inbox.push_envelope(envelope(1)).unwrap();
    let (reply, _answer) = oneshot::channel();
    inbox.push_request(Request::ReadIndex(reply)).unwrap();
    let batch = take(&inbox);
    assert_eq!((batch.peers.len(), batch.requests.len()), (2, 1));
    assert_eq!(take(&inbox).peers.len(), 1);
}

#[test]
fn a_closed_inbox_refuses_everything() {
    let inbox = Inbox::default();
    inbox.push_envelope(envelope(1)).unwrap();
    inbox.close();
    assert_eq!(inbox.push_envelope(envelope(1)), Err(PushError::Closed));
    assert_eq!(inbox.push_snapshot(snapshot()), Err(PushError::Closed));
    let batch = inbox.next_batch(Instant::now() + std::time::Duration::from_secs(60));
    assert!(batch.closed);
}

#[test]
fn closing_answers_every_waiting_request() {
    let inbox = Inbox::default();
    let answers: Vec<_> = (0..2 * BATCH_MAX)
        .map(|_| {
            let (reply, answer) = oneshot::channel();
            inbox
                .push_request(Request::Propose {
                    term: 1,
                    data: Bytes::new(),
                    reply,
                })
                .unwrap();
            answer
        })
        .collect();
    inbox.close();
    for mut answer in answers {
        assert!(matches!(answer.try_recv(), Ok(Err(ProposeError::ShuttingDown))));
    }
}

struct Empty;

impl SnapshotSource for Empty {
    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta::default()
    }
    fn chunk(&self, _number: u32) -> Result<Option<Bytes>, StoreError> {
        Ok(None)
    }
}

#[test]
fn a_dropped_transfer_is_reported_as_a_failure() {
    let inbox = Arc::new(Inbox::default());
    let to = RaftId::from_raft(2).unwrap();
    let transfer = || {
        let snapshot = OutgoingSnapshot {
            to,
            envelope: envelope(1),
            source: Arc::new(Empty),
        };
        SnapshotTransfer::new(snapshot, DeliveryReporter::new(inbox.clone()))
    };
    drop(transfer());
    transfer().delivered();
    let reports: Vec<bool> = take(&inbox)
        .peers
        .into_iter()
        .filter_map(|event| match event {
            PeerEvent::SnapshotReport { peer, delivered } if peer == to => Some(delivered),
            _ => None,
        })
        .collect();
    assert_eq!(reports, vec![false, true]);
}
