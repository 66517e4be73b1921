//! Transactions in partitions with three replicas. The tests fake their coordinators.

use bytes::Bytes;
use strom_broker_core::partition::{JoiningPartitions, PartitionJoin, TransactionCoordinators};
use strom_proto::convert::partition_key;
use strom_proto::splice::{self, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{self, ProduceHead, ProducePartition, ProduceReplyHead};
use strom_records::{BatchBuilder, NewRecord};
use strom_replication::Acks;
use strom_types::{BrokerId, ErrorCode, ProducerEpoch, ProducerId};
use tokio::sync::{Mutex, mpsc, oneshot};
use tonic::metadata::MetadataMap;

use super::cluster::{Cluster, Settings, endpoint, eventually, key};
use super::follower_reads::Consumer;
use super::writing::Writer;
use crate::grpc::txn_markers;

/// A verification request of a leader to a coordinator.
pub(super) struct VerificationRequest {
    joining: JoiningPartitions,
    /// The answer for all partitions.
    answer: oneshot::Sender<Result<(), ErrorCode>>,
}

/// Coordinators whose answers the test sends.
pub(super) struct StandInCoordinators {
    requests: mpsc::UnboundedSender<VerificationRequest>,
    received: Mutex<mpsc::UnboundedReceiver<VerificationRequest>>,
}

impl Default for StandInCoordinators {
    fn default() -> Self {
        let (requests, received) = mpsc::unbounded_channel();
        StandInCoordinators {
            requests,
            received: Mutex::new(received),
        }
    }
}

#[tonic::async_trait]
impl TransactionCoordinators for StandInCoordinators {
    async fn verify(&self, joining: JoiningPartitions) -> Vec<ErrorCode> {
        let count = joining.partitions.len();
        let (answer, answered) = oneshot::channel();
        let _ = self.requests.send(VerificationRequest { joining, answer });
        let answer = answered.await.unwrap_or(Err(ErrorCode::NotCoordinator));
        vec![answer.err().unwrap_or(ErrorCode::None); count]
    }
}

impl StandInCoordinators {
    async fn next(&self) -> VerificationRequest {
        self.received.lock().await.recv().await.unwrap()
    }
}

/// A gateway's produce stream.
pub(super) struct Producer {
    requests: SplicedSender<ProduceHead>,
    replies: SplicedStream<ProduceReplyHead>,
}

impl Producer {
    /// To broker 1.
    pub(super) async fn new(cluster: &Cluster) -> Self {
        Producer::to(cluster, 1).await
    }

    pub(super) async fn to(cluster: &Cluster, broker: i32) -> Self {
        let transport = cluster
            .node(3)
            .peers
            .data(BrokerId(broker), &endpoint(broker))
            .unwrap();
        let (requests, body) = splice::channel(1 << 20);
        let path = "/strom.v1.BrokerData/Produce";
        let replies = splice::open(transport, path, MetadataMap::new(), body, 1 << 20).await;
        Producer {
            requests,
            replies: replies.unwrap(),
        }
    }

    async fn send(&self, correlation: u64, transactional_id: &str, records: Bytes) {
        let head = ProduceHead {
            correlation,
            transactional_id: transactional_id.into(),
            ..Default::default()
        };
        self.send_to(0, head, records).await;
    }

    pub(super) async fn send_to(&self, partition: i32, head: ProduceHead, records: Bytes) {
        let head = ProduceHead {
            acks: -1,
            timeout_ms: 20_000,
            partitions: vec![ProducePartition {
                topic_id: key(partition).topic_id.as_bytes().to_vec().into(),
                partition,
                length: u32::try_from(records.len()).unwrap(),
                expected_offset: None,
            }],
            ..head
        };
        self.requests
            .send(SplicedMessage::new(head, records))
            .await
            .unwrap();
    }

    /// Returns the correlation id, the error code and the first offset.
    pub(super) async fn reply(&mut self) -> (u64, i32, i64) {
        let reply = self.replies.next().await.unwrap().unwrap().head;
        (
            reply.correlation,
            reply.partitions[0].error,
            reply.partitions[0].base_offset,
        )
    }
}

/// A batch with one record of producer 7.
fn batch(epoch: i16, sequence: i32) -> Bytes {
    batch_of(ProducerId(7), ProducerEpoch(epoch), sequence)
}

pub(super) fn batch_of(producer: ProducerId, epoch: ProducerEpoch, sequence: i32) -> Bytes {
    let mut batch = BatchBuilder::new()
        .producer(producer, epoch, sequence)
        .transactional(true);
    let record = NewRecord {
        timestamp: 1_700_000_000_000,
        value: Some(b"v"),
        ..NewRecord::default()
    };
    batch.push(&record).unwrap();
    batch.build().unwrap()
}

/// Sends a marker for producer 7 to `broker`, like its coordinator.
pub(super) async fn end(cluster: &Cluster, broker: i32, marker: v1::TxnMarker) -> i32 {
    let request = v1::WriteTxnMarkersRequest {
        markers: vec![v1::TxnMarker {
            producer_id: 7,
            partitions: vec![partition_key(key(0))],
            ..marker
        }],
        timeout_ms: 20_000,
    };
    let partitions = cluster.node(broker).partitions.clone();
    let find = |_: &v1::PartitionKey| partitions.get(key(0)).ok_or(ErrorCode::NotLeaderOrFollower);
    let no_groups = |_, _| async { ErrorCode::NotLeaderOrFollower };
    txn_markers::append(&request, find).errors(no_groups).await[0]
}

pub(super) fn abort(producer_epoch: i32, transaction_version: i32) -> v1::TxnMarker {
    v1::TxnMarker {
        producer_epoch,
        transaction_version,
        coordinator_epoch: 1,
        ..Default::default()
    }
}

/// Begins a transaction by producing one record.
pub(super) async fn begin(cluster: &Cluster, producer: &mut Producer, epoch: i16, sequence: i32) -> i64 {
    producer.send(1, "t", batch(epoch, sequence)).await;
    let question = cluster.node(1).transactions.next().await;
    question.answer.send(Ok(())).unwrap();
    let (_, error, offset) = producer.reply().await;
    assert_eq!(error, 0);
    offset
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_committed_poll_wakes_when_the_marker_is_replicated() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    assert_eq!(begin(&cluster, &mut producer, 0, 0).await, 0);
    cluster.converge().await;
    let mut consumers = Vec::new();
    for (broker, any_replica) in [(1, false), (2, true)] {
        let mut consumer = Consumer::of(&cluster, broker).await;
        consumer.request_under(1, 0, any_replica, true).await;
        // The later poll, which reads uncommitted records, is answered first.
        consumer.request_under(2, 0, any_replica, false).await;
        let reply = consumer.reply().await;
        let part = &reply.partitions[0];
        assert_eq!(
            (reply.correlation, part.high_watermark, part.last_stable_offset),
            (2, 1, 0)
        );
        consumers.push(consumer);
    }
    assert_eq!(end(&cluster, 1, abort(0, 1)).await, 0);
    for mut consumer in consumers {
        let reply = consumer.reply().await;
        let part = &reply.partitions[0];
        assert_eq!(
            (reply.correlation, part.high_watermark, part.last_stable_offset),
            (1, 2, 2)
        );
        let aborted: Vec<_> = part
            .aborted
            .iter()
            .map(|txn| (txn.producer_id, txn.first_offset))
            .collect();
        assert_eq!((aborted, part.length > 0), (vec![(7, 0)], true));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_was_open_at_a_restore_point_is_not_compacted_until_that_is_read() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    producer.send(1, "", super::writing::batch(&[b"older"])).await;
    assert_eq!(producer.reply().await, (1, 0, 0));
    assert_eq!(begin(&cluster, &mut producer, 0, 0).await, 1);
    let leader = cluster.partition(1, 0);
    let held = leader.held_end().unwrap();
    assert_eq!(held.log.end, 2);
    let commit = v1::TxnMarker {
        commit: true,
        ..abort(0, 1)
    };
    assert_eq!(end(&cluster, 1, commit).await, 0);
    assert_eq!(leader.compactable_end(), Some(1));
    drop(held);
    assert_eq!(leader.compactable_end(), Some(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_batch_of_a_transaction_waits_for_its_verification_and_other_batches_do_not() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    producer.send(1, "t", batch(3, 0)).await;
    producer.send(2, "t", batch(3, 1)).await;
    let question = cluster.node(1).transactions.next().await;
    let joining = &question.joining;
    assert_eq!(
        (&*joining.transactional_id, joining.producer_id),
        ("t", ProducerId(7))
    );
    assert_eq!(
        (joining.producer_epoch, joining.joins),
        (ProducerEpoch(3), PartitionJoin::ByProducer)
    );
    producer.send(3, "", super::writing::batch(&[b"plain"])).await;
    assert_eq!(producer.reply().await, (3, 0, 0));
    question.answer.send(Ok(())).unwrap();
    let mut replies = [producer.reply().await, producer.reply().await];
    replies.sort_unstable();
    assert_eq!(replies, [(1, 0, 1), (2, 0, 2)]);
    // A transactional batch without a transactional id is rejected.
    producer.send(4, "", batch(3, 2)).await;
    assert_eq!(producer.reply().await.1, ErrorCode::InvalidRecord as i32);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_partitions_of_a_request_are_verified_together() {
    const PARTITIONS: i32 = 20;
    let cluster = Cluster::start(Settings {
        partitions: PARTITIONS,
        ..Settings::default()
    });
    let mut producer = Producer::new(&cluster).await;
    let records = batch(0, 0);
    let all = (0..PARTITIONS).map(|partition| ProducePartition {
        topic_id: key(partition).topic_id.as_bytes().to_vec().into(),
        partition,
        length: u32::try_from(records.len()).unwrap(),
        expected_offset: None,
    });
    let head = ProduceHead {
        acks: -1,
        timeout_ms: 20_000,
        transactional_id: "t".into(),
        adds_partitions: true,
        partitions: all.collect(),
        ..Default::default()
    };
    let payload = Bytes::from(records.repeat(usize::try_from(PARTITIONS).unwrap()));
    producer
        .requests
        .send(SplicedMessage::new(head, payload))
        .await
        .unwrap();
    let question = cluster.node(1).transactions.next().await;
    let mut joining = question.joining.partitions.clone();
    joining.sort_unstable();
    assert_eq!(joining, (0..PARTITIONS).map(key).collect::<Vec<_>>());
    question.answer.send(Ok(())).unwrap();
    let reply = producer.replies.next().await.unwrap().unwrap().head;
    let errors = reply.partitions.iter().map(|partition| partition.error);
    assert_eq!(errors.sum::<i32>(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_batch_does_not_open_a_transaction() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    let leader = cluster.partition(1, 0);
    assert_eq!(begin(&cluster, &mut producer, 0, 0).await, 0);
    assert_eq!(end(&cluster, 1, abort(0, 1)).await, 0);
    let refused = ErrorCode::InvalidTxnState as i32;
    // The coordinator rejects it.
    producer.send(2, "t", batch(0, 1)).await;
    let question = cluster.node(1).transactions.next().await;
    question.answer.send(Err(ErrorCode::InvalidTxnState)).unwrap();
    assert_eq!(producer.reply().await, (2, refused, -1));
    // The coordinator confirmed it before the transaction was aborted.
    let mut producer = Producer::new(&cluster).await;
    producer.send(3, "t", batch(0, 1)).await;
    let question = cluster.node(1).transactions.next().await;
    assert_eq!(end(&cluster, 1, abort(0, 1)).await, 0);
    question.answer.send(Ok(())).unwrap();
    assert_eq!(producer.reply().await, (3, refused, -1));
    let end = leader.log().log_end_offset();
    eventually(
        || {
            format!(
                "the last stable offset reaches {end}: {:?}",
                leader.unified_log().last_stable_offset(end)
            )
        },
        || leader.unified_log().last_stable_offset(leader.high_watermark()) == Ok(end),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_change_during_a_verification_does_not_fail_the_transaction() {
    let cluster = Cluster::start(Settings::default());
    cluster.converge().await;
    // The gateway learns of the new leader before that broker does.
    let mut producer = Producer::to(&cluster, 2).await;
    producer.send(1, "t", batch(0, 0)).await;
    let coordinators = &cluster.node(2).transactions;
    let question = coordinators.next().await;
    cluster.elect(2, &[1, 2, 3]);
    let (leader, writer) = (cluster.partition(2, 0), Writer::new());
    eventually(
        || "broker 2 leads".into(),
        || writer.write(&leader, Acks::All, b"plain").is_ok(),
    )
    .await;
    question.answer.send(Ok(())).unwrap();
    let retriable = ErrorCode::NotEnoughReplicas as i32;
    assert_eq!(producer.reply().await, (1, retriable, -1));
    producer.send(2, "t", batch(0, 0)).await;
    coordinators.next().await.answer.send(Ok(())).unwrap();
    assert_eq!(producer.reply().await, (2, 0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_of_old_coordinators_and_epochs_are_rejected_but_repeated_ones_succeed() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    begin(&cluster, &mut producer, 4, 0).await;
    let late = ErrorCode::InvalidProducerEpoch as i32;
    assert_eq!(end(&cluster, 1, abort(3, 2)).await, late);
    assert_eq!(
        end(&cluster, 1, abort(4, 2)).await,
        late,
        "the marker of the previous transaction"
    );
    assert_eq!(
        end(&cluster, 2, abort(5, 2)).await,
        ErrorCode::NotLeaderOrFollower as i32
    );
    assert_eq!(
        end(&cluster, 1, abort(40_000, 2)).await,
        ErrorCode::InvalidRequest as i32
    );
    for _ in 0..3 {
        assert_eq!(end(&cluster, 1, abort(5, 2)).await, 0);
        assert_eq!(cluster.partition(1, 0).log().log_end_offset(), 2);
    }
    let zombie = v1::TxnMarker {
        coordinator_epoch: 0,
        ..abort(6, 2)
    };
    let fenced = ErrorCode::TransactionCoordinatorFenced as i32;
    assert_eq!(end(&cluster, 1, zombie).await, fenced);
    // The next transaction has the marker's epoch, and its sequences restart at 0.
    producer.send(2, "t", batch(4, 1)).await;
    assert_eq!(producer.reply().await.1, late);
    assert_eq!(begin(&cluster, &mut producer, 5, 0).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_marker_does_not_end_an_old_clients_next_transaction() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    let number = |number| v1::TxnMarker {
        number,
        ..abort(0, 1)
    };
    begin(&cluster, &mut producer, 0, 0).await;
    assert_eq!(end(&cluster, 1, number(4)).await, 0);
    assert_eq!(begin(&cluster, &mut producer, 0, 1).await, 2);
    for late in [4, 3] {
        assert_eq!(end(&cluster, 1, number(late)).await, 0, "it was already written");
    }
    let leader = cluster.partition(1, 0);
    let open_from = |leader: &strom_broker_core::partition::Partition| {
        let state = leader.log().producer_state(ProducerId(7)).unwrap().unwrap();
        state.txn_start_offset
    };
    assert_eq!((open_from(&leader), leader.log().log_end_offset()), (2, 3));
    assert_eq!(end(&cluster, 1, number(5)).await, 0);
    assert_eq!(open_from(&leader), -1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_knows_the_open_transactions() {
    let cluster = Cluster::start(Settings::default());
    let mut producer = Producer::new(&cluster).await;
    begin(&cluster, &mut producer, 0, 0).await;
    assert_eq!(end(&cluster, 1, abort(0, 1)).await, 0);
    assert_eq!(begin(&cluster, &mut producer, 0, 1).await, 2);
    cluster.converge().await;
    cluster.elect(2, &[1, 2, 3]);
    let leader = cluster.partition(2, 0);
    let mut writer = Writer::new();
    eventually(
        || "broker 2 leads".into(),
        || writer.write(&leader, Acks::All, b"plain").is_ok(),
    )
    .await;
    writer.outcome().await.unwrap();
    assert_eq!(
        leader.unified_log().last_stable_offset(leader.high_watermark()),
        Ok(2)
    );
    let state = leader.log().producer_state(ProducerId(7)).unwrap().unwrap();
    assert_eq!((state.txn_start_offset, state.coordinator_epoch), (2, 1));
    let commit = v1::TxnMarker {
        commit: true,
        ..abort(0, 1)
    };
    assert_eq!(end(&cluster, 2, commit).await, 0);
    cluster.converge().await;
    for broker in 1..=3 {
        let partition = cluster.partition(broker, 0);
        let end = partition.high_watermark();
        assert_eq!(
            partition.unified_log().last_stable_offset(end),
            Ok(end),
            "broker {broker}"
        );
        let aborted = partition.log().aborted_transactions(0, end).unwrap();
        assert_eq!(
            aborted.iter().map(|txn| txn.first_offset).collect::<Vec<_>>(),
            [0]
        );
    }
}
