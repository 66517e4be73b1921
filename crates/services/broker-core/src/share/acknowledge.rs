//! Handles the acknowledgements of a request.

use std::sync::Arc;

use strom_proto::convert::topic_id_partition;
use strom_proto::v1::ShareAcknowledgements;
use strom_share_partitions::{AcknowledgeRequest, AcknowledgementBatch};
use strom_types::ErrorCode;

use super::pending_reply::{PendingAcknowledgement, PendingReply};
use super::session::ShareSession;

impl ShareSession {
    /// Passes the acknowledgements to their partitions. Their outcomes arrive at `reply`, in any order.
    /// `is_renew` = they may extend locks (KIP-1222).
    pub(super) fn acknowledge(
        &self,
        acknowledgements: Vec<ShareAcknowledgements>,
        is_renew: bool,
        reply: &Arc<PendingReply>,
    ) {
        for (index, of_partition) in acknowledgements.into_iter().enumerate() {
            let key = topic_id_partition(&of_partition.topic_id, of_partition.partition);
            let context = self.group().context();
            let pending = PendingAcknowledgement {
                reply: reply.clone(),
                index,
                replica: key.as_ref().ok().and_then(|key| context.partitions.get(*key)),
            };
            let Ok(key) = key else {
                pending.complete(ErrorCode::InvalidRequest);
                continue;
            };
            if let Some(replica) = &pending.replica {
                replica.count(|traffic| traffic.share_acknowledge_requests.add(1));
            }
            match self.group().partition(key) {
                Some(partition) => {
                    let request = self.acknowledge_request(of_partition, is_renew);
                    context.metrics.acknowledged(&request);
                    partition.acknowledge(&request, pending);
                }
                // After a leader change, no record is locked here.
                None => match &pending.replica {
                    Some(replica) if replica.admit_read(None, None).is_ok() => {
                        pending.complete(ErrorCode::InvalidRecordState);
                    }
                    _ => pending.complete_as_follower(),
                },
            }
        }
    }

    fn acknowledge_request(&self, of_partition: ShareAcknowledgements, is_renew: bool) -> AcknowledgeRequest {
        let batches = of_partition
            .batches
            .into_iter()
            .map(|batch| AcknowledgementBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                acknowledge_types: batch.types.iter().map(|id| id.cast_signed()).collect(),
            });
        AcknowledgeRequest {
            session: self.id(),
            is_renew,
            batches: batches.collect(),
        }
    }
}
