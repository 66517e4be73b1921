//! Collects the reply to a request: the outcomes of its acknowledgements, and the fetched records.

use std::sync::Arc;

use strom_locks::Mutex;
use strom_proto::splice::{Payload, SplicedMessage, SplicedSender};
use strom_proto::v1::{
    FetchTimes, LeaderHint, ShareAcknowledgementsReply, ShareFetchPartitionReply, ShareReplyHead,
};
use strom_types::{BrokerId, ErrorCode};

use super::stream_replies::ReplyMemory;
use crate::partition::Partition;

pub(super) struct PendingReply {
    open: Mutex<OpenReply>,
    sender: SplicedSender<ShareReplyHead>,
}

struct OpenReply {
    /// Number of outcomes that are still unknown. The reply is sent when it reaches zero.
    missing: usize,
    head: ShareReplyHead,
    payload: Payload,
    memory: Option<ReplyMemory>,
}

/// The records of a reply.
#[derive(Default)]
pub(super) struct FetchedRecords {
    pub(super) partitions: Vec<ShareFetchPartitionReply>,
    pub(super) payload: Payload,
    pub(super) memory: Option<ReplyMemory>,
    pub(super) has_more: bool,
}

impl PendingReply {
    /// A reply to a request with this number of acknowledged partitions. `fetches` = it also fetches records.
    pub(super) fn new(
        head: ShareReplyHead,
        acknowledgements: usize,
        fetches: bool,
        sender: SplicedSender<ShareReplyHead>,
    ) -> Arc<Self> {
        let open = OpenReply {
            // One more, so that the reply is not sent before the whole request has been handled.
            missing: acknowledgements + usize::from(fetches) + 1,
            head: ShareReplyHead {
                acknowledgements: vec![ShareAcknowledgementsReply::default(); acknowledgements],
                ..head
            },
            payload: Payload::new(),
            memory: None,
        };
        Arc::new(PendingReply {
            open: Mutex::new(open),
            sender,
        })
    }

    /// Call this when the whole request has been handled. Its outcomes may still be unknown.
    pub(super) fn handled(&self) {
        self.complete(|_| {});
    }

    pub(super) fn fetched(&self, records: FetchedRecords, times: FetchTimes) {
        self.complete(|open| {
            open.head.partitions = records.partitions;
            open.head.times = Some(times);
            open.head.has_more = records.has_more;
            open.payload = records.payload;
            open.memory = records.memory;
        });
    }

    fn complete(&self, set: impl FnOnce(&mut OpenReply)) {
        let mut open = self.open.lock();
        set(&mut open);
        open.missing = open.missing.saturating_sub(1);
        if open.missing == 0 {
            let head = std::mem::take(&mut open.head);
            let message = SplicedMessage::new(head, std::mem::take(&mut open.payload));
            self.send(message, open.memory.take());
        }
    }

    /// The records are locked for the consumer, so the reply waits for room in the queue. If the stream has ended, its
    /// sessions end, too.
    fn send(&self, message: SplicedMessage<ShareReplyHead>, memory: Option<ReplyMemory>) {
        let sender = self.sender.clone();
        match memory {
            None => {
                if let Err(Ok(message)) = sender.try_send(message) {
                    tokio::spawn(async move { sender.send(message).await });
                }
            }
            Some(ReplyMemory { sending, unsent }) => {
                tokio::spawn(async move {
                    let _ = sender.send_with(message, sending).await;
                    drop(unsent);
                });
            }
        }
    }
}

/// The acknowledgements of one partition whose outcome is not known yet.
pub(super) struct PendingAcknowledgement {
    pub(super) reply: Arc<PendingReply>,
    /// Position of the partition in the request.
    pub(super) index: usize,
    /// `None` = this broker does not have the partition.
    pub(super) replica: Option<Arc<Partition>>,
}

impl PendingAcknowledgement {
    pub(super) fn complete(self, outcome: ErrorCode) {
        self.complete_with(outcome, None);
    }

    /// Reports that this broker does not lead the partition, with the current leader.
    pub(super) fn complete_as_follower(self) {
        let leader = self.replica.as_deref().map(leader_hint);
        self.complete_with(ErrorCode::NotLeaderOrFollower, leader);
    }

    fn complete_with(self, outcome: ErrorCode, current_leader: Option<LeaderHint>) {
        if let Some(replica) = self.replica.as_ref().filter(|_| !outcome.is_none()) {
            replica.count(|traffic| traffic.failed_share_acknowledge_requests.add(1));
        }
        self.reply.complete(|open| {
            if let Some(reply) = open.head.acknowledgements.get_mut(self.index) {
                reply.error = outcome as i32;
                reply.current_leader = current_leader;
            }
        });
    }
}

/// The leader as this broker knows it (KIP-951).
pub(super) fn leader_hint(replica: &Partition) -> LeaderHint {
    let (leader, epoch) = replica.leader();
    LeaderHint {
        leader_id: leader.map_or(-1, BrokerId::get),
        leader_epoch: epoch.get(),
    }
}
