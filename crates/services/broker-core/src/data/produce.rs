//! The produce stream. Each partition's batches are appended in the order of their arrival, and a request is answered
//! when they are acknowledged.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strom_proto::convert::topic_id_partition;
use strom_proto::splice::{Payload, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{
    LeaderHint, ProduceHead, ProducePartition, ProducePartitionReply, ProduceReplyHead, RecordError,
};
use strom_records::ReceivedBatch;
use strom_replication::Acks;
use strom_transport::Caller;
use strom_types::{ErrorCode, ProducerBatch, Role, TopicIdPartition};
use tokio::time::{MissedTickBehavior, interval};
use tracing::{debug, warn};

use super::DataContext;
use super::pending_batch::{CheckedBatch, PendingBatch, TransactionJoin};
use super::pending_reply::{PendingReply, failed, refused};
use super::produce_streams::StreamId;
use super::sequence_gate::FailedSequences;
use super::validation::BatchValidation;
use super::verification::TransactionVerification;
use crate::partition::{Ack, Partition, PartitionJoin, ProduceError, ProduceOptions};
use crate::partitions::Partitions;

/// Interval of the check for requests that have timed out.
const TIMEOUT_CHECK: Duration = Duration::from_millis(100);

pub(super) async fn serve(
    context: Arc<DataContext>,
    caller: Caller,
    stream_id: Option<StreamId>,
    mut requests: SplicedStream<ProduceHead>,
    sender: SplicedSender<ProduceReplyHead>,
) {
    let fence = match stream_id.map(|stream_id| context.produce_streams.open(stream_id)) {
        None => strom_tasks::Shutdown::new(),
        Some(Some(fence)) => fence,
        Some(None) => return,
    };
    // Lets `ProduceStreams` forget the stream when it has ended.
    let _ended = fence.token().drop_guard();
    let mut stream = ProduceStream {
        validation: BatchValidation::new(context.check_permits.clone(), context.memory.clone()),
        verification: TransactionVerification::new(context.transactions.clone(), context.memory.clone()),
        context,
        caller,
        sender,
        open: VecDeque::new(),
        failed_sequences: FailedSequences::default(),
    };
    let mut tick = interval(TIMEOUT_CHECK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut ended = false;
    while !(ended && stream.validation.is_empty() && stream.verification.is_empty()) {
        tokio::select! {
            biased;
            () = fence.cancelled() => {
                debug!("a newer stream of the same sender fenced this produce stream");
                return;
            }
            _ = tick.tick() => stream.expire(),
            ready = stream.validation.next(), if !stream.validation.is_empty() => {
                for ready in ready {
                    stream.take_checked(ready);
                }
            }
            Some((lane, verified)) = stream.verification.next(), if !stream.verification.is_empty() => {
                stream.append(verified);
                while let Some(next) = stream.verification.resume(lane) {
                    stream.append(next);
                }
            }
            request = requests.next(), if !ended && stream.validation.has_room() => match request {
                Some(Ok(request)) => {
                    let context = &stream.context;
                    context.backpressure.wait(|dir| appends_to(&request.head, &context.partitions, dir)).await;
                    // If the stream was fenced during the wait, batches of the sender's next stream may already be
                    // appended.
                    if fence.is_triggered() {
                        return;
                    }
                    stream.handle_request(request);
                }
                Some(Err(error)) => {
                    warn!(%error, "a produce stream broke");
                    return;
                }
                None => ended = true,
            },
        }
    }
}

struct ProduceStream {
    context: Arc<DataContext>,
    caller: Caller,
    sender: SplicedSender<ProduceReplyHead>,
    validation: BatchValidation,
    verification: TransactionVerification,
    /// Requests without a reply, oldest first. Some may have been answered since.
    open: VecDeque<OpenRequest>,
    failed_sequences: FailedSequences,
}

struct OpenRequest {
    pending_reply: Arc<PendingReply>,
    partitions: Vec<ProducePartition>,
}

impl ProduceStream {
    fn handle_request(&mut self, request: SplicedMessage<ProduceHead>) {
        let SplicedMessage { head, mut payload } = request;
        let received = self.context.broker.clock().mono();
        let pending_reply = Arc::new(PendingReply::new(&head, received, self.sender.clone()));
        let acks = i16::try_from(head.acks)
            .map_err(|_| ErrorCode::InvalidRequiredAcks)
            .and_then(Acks::try_from);
        let transaction = transaction_of(&head);
        for (index, part) in head.partitions.iter().enumerate() {
            let options = acks.map(|acks| ProduceOptions {
                acks,
                zstd_allowed: head.zstd_allowed,
                transaction: transaction.as_ref().map(|transaction| transaction.joins),
                expected_offset: part.expected_offset,
            });
            let found = self.partition_of(part, &mut payload, options);
            match found {
                Ok((partition, received, options)) => {
                    let part = PendingBatch {
                        partition,
                        received,
                        options,
                        transaction: transaction.clone(),
                        pending_reply: pending_reply.clone(),
                        index,
                    };
                    if let Some(ready) = self.validation.begin(part) {
                        self.take_checked(ready);
                    }
                }
                Err(code) => pending_reply.set(index, failed(code)),
            }
        }
        let is_complete = |oldest: &OpenRequest| oldest.pending_reply.is_complete();
        while self.open.front().is_some_and(is_complete) {
            self.open.pop_front();
        }
        if !pending_reply.is_complete() {
            self.open.push_back(OpenRequest {
                pending_reply,
                partitions: head.partitions,
            });
        }
    }

    /// Finds the partition and takes its records from the payload.
    fn partition_of(
        &mut self,
        part: &ProducePartition,
        payload: &mut Payload,
        options: Result<ProduceOptions, ErrorCode>,
    ) -> Result<(Arc<Partition>, ReceivedBatch, ProduceOptions), ErrorCode> {
        let length = usize::try_from(part.length).unwrap_or(usize::MAX);
        let records = payload
            .take_bytes(length)
            .map_err(|_| ErrorCode::InvalidRequest)?;
        let received = ReceivedBatch::new(records);
        let options = options?;
        let key =
            topic_id_partition(&part.topic_id, part.partition).map_err(|_| ErrorCode::InvalidRequest)?;
        let Some(partition) = self.context.partitions.get(key) else {
            let code = ErrorCode::NotLeaderOrFollower;
            self.record_failure(key, received.producer_batch(), code);
            return Err(code);
        };
        self.authorize(&partition)?;
        Ok((partition, received, options))
    }

    /// Brokers may write only to dead-letter topics. Only the batch is refused, since the stream carries the dead
    /// letters of other groups, too.
    fn authorize(&self, partition: &Partition) -> Result<(), ErrorCode> {
        if !self.caller.is_certified() || partition.config().accepts_dead_letters {
            return Ok(());
        }
        let what = "Produce for other topics than dead-letter topics";
        let checked = self.caller.check_role(&[Role::Gateway], &what);
        checked.map_err(|_| ErrorCode::ClusterAuthorizationFailed)
    }

    /// Appends a validated batch, unless it has to wait for its transaction to be verified.
    fn take_checked(&mut self, (part, checked): CheckedBatch) {
        let ready = match checked {
            Ok(batch) => self.verification.begin(part, batch),
            Err(error) => Some((part, Err(error))),
        };
        if let Some(ready) = ready {
            self.append(ready);
        }
    }

    fn append(&mut self, (part, checked): CheckedBatch) {
        let PendingBatch {
            partition,
            received,
            pending_reply,
            index,
            ..
        } = part;
        let key = partition.key();
        let batch = received.producer_batch();
        // If this was the only other reference to the buffer, the log can patch the batch header in place.
        drop(received);
        if batch.is_some_and(|batch| self.failed_sequences.rejects(key, batch)) {
            return pending_reply.set(index, failed(ErrorCode::NotLeaderOrFollower));
        }
        let ack = Ack {
            sink: pending_reply.clone(),
            index,
        };
        let appended = checked.and_then(|batch| partition.append_produced(batch, ack));
        partition.count(|traffic| traffic.produce_requests.add(1));
        if let Err(error) = appended {
            partition.count(|traffic| traffic.failed_produce_requests.add(1));
            self.record_failure(key, batch, error.code());
            self.context.broker.metrics().produce_refused(error.code());
            pending_reply.set(index, refusal(&partition, &error));
        }
    }

    /// Records a rejected batch, so that the producer's later batches are not appended before it.
    fn record_failure(&mut self, key: TopicIdPartition, batch: Option<ProducerBatch>, code: ErrorCode) {
        if let Some(batch) = batch {
            self.failed_sequences.record(key, batch, code);
        }
    }

    fn expire(&mut self) {
        let now = self.context.broker.clock().mono();
        let awaited = |part: &ProducePartition| {
            let key = topic_id_partition(&part.topic_id, part.partition).ok()?;
            self.context.partitions.get(key)?.awaited_follower()
        };
        self.open.retain(|open| {
            if open.pending_reply.is_complete() {
                return false;
            }
            let expired = open.pending_reply.deadline <= now;
            if expired {
                let awaited_at = |index| awaited(open.partitions.get(index)?);
                open.pending_reply.time_out(now, awaited_at);
            }
            !expired
        });
    }
}

fn appends_to(head: &ProduceHead, partitions: &Partitions, dir: &Path) -> bool {
    let parts = head.partitions.iter();
    let mut keys = parts.filter_map(|part| topic_id_partition(&part.topic_id, part.partition).ok());
    keys.any(|key| partitions.is_hosted_in(key, dir))
}

fn transaction_of(head: &ProduceHead) -> Option<TransactionJoin> {
    (!head.transactional_id.is_empty()).then(|| TransactionJoin {
        transactional_id: head.transactional_id.as_str().into(),
        joins: match head.adds_partitions {
            true => PartitionJoin::ByBatch,
            false => PartitionJoin::ByProducer,
        },
    })
}

fn refusal(partition: &Partition, error: &ProduceError) -> ProducePartitionReply {
    match error {
        ProduceError::Invalid(invalid) => {
            let faults = invalid.record_faults().iter().map(|fault| RecordError {
                batch_index: fault.batch_index,
                message: fault.message.to_string(),
            });
            refused(error.code(), invalid.to_string(), faults.collect(), None)
        }
        ProduceError::Refused(code @ ErrorCode::NotLeaderOrFollower) => {
            let (leader, epoch) = partition.leader();
            let hint = LeaderHint {
                leader_id: leader.map_or(-1, |id| id.get()),
                leader_epoch: epoch.get(),
            };
            refused(*code, String::new(), Vec::new(), Some(hint))
        }
        // Gateways have checked the client's permissions.
        ProduceError::Refused(code @ ErrorCode::TopicAuthorizationFailed) => {
            let message = "the topic is a copy of one in another cluster until it is promoted".to_owned();
            refused(*code, message, Vec::new(), None)
        }
        ProduceError::Refused(code @ ErrorCode::InvalidProducerIdMapping) if partition.forwards_writes() => {
            let message = "the producer's id is older than the mirror of this topic; restart the producer";
            refused(*code, message.to_owned(), Vec::new(), None)
        }
        ProduceError::Refused(code @ ErrorCode::InvalidTopicException)
            if partition.config().is_schema_registry =>
        {
            let message =
                "only the schema registry writes to this topic, because it has strom.schema.registry=true";
            refused(*code, message.to_owned(), Vec::new(), None)
        }
        ProduceError::Refused(code) => failed(*code),
    }
}
