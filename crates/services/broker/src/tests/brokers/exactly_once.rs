//! Complete transactions, from the coordinator to the last marker. Broker 2 coordinates them, and broker 1 leads the
//! partitions.

use std::time::Duration;

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::transaction_coordinator_client::TransactionCoordinatorClient;
use strom_proto::v1::{self, ProduceHead, TxnProducer};
use strom_types::{BrokerId, ErrorCode, ProducerEpoch, ProducerId, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep};

use super::cluster::{
    Cluster, PATIENCE, STATE_TOPIC, Settings, endpoint, eventually, key, new_partition, topic_record,
};
use super::transactions::{Producer, batch_of};

const ID: &str = "orders";
/// `transaction.version` of new clients, whose batches add their partitions, and of old clients.
const NEW: i32 = 2;
const OLD: i32 = 0;

fn start() -> Cluster {
    Cluster::start(Settings {
        partitions: 2,
        with_coordinators: true,
        ..Settings::default()
    })
}

/// A transactional producer.
struct Client {
    id: String,
    cluster: Cluster,
    coordinator: i32,
    version: i32,
    producer: TxnProducer,
    batches: Producer,
}

impl Client {
    async fn init(cluster: &Cluster, version: i32, timeout_ms: i32) -> Client {
        Client::of(ID, cluster, version, timeout_ms).await
    }

    /// Waits for the coordinator.
    async fn of(id: &str, cluster: &Cluster, version: i32, timeout_ms: i32) -> Client {
        let mut client = Client {
            id: id.to_owned(),
            cluster: cluster.clone(),
            coordinator: 2,
            version,
            producer: TxnProducer::default(),
            batches: Producer::new(cluster).await,
        };
        let deadline = Instant::now() + PATIENCE;
        client.producer = loop {
            let request = v1::InitTransactionsRequest {
                transactional_id: client.id.clone(),
                timeout_ms,
                ..Default::default()
            };
            let reply = client
                .stub()
                .init_transactions(request)
                .await
                .unwrap()
                .into_inner();
            if let Some(producer) = reply.producer {
                break producer;
            }
            let retriable = [
                ErrorCode::CoordinatorLoadInProgress as i32,
                ErrorCode::ConcurrentTransactions as i32,
            ];
            assert!(retriable.contains(&reply.error), "{}", reply.error);
            assert!(Instant::now() < deadline, "not in time: {}", reply.error);
            sleep(Duration::from_millis(5)).await;
        };
        client
    }

    fn stub(&self) -> TransactionCoordinatorClient<strom_grpc_client::Transport> {
        let peers = &self.cluster.node(3).peers;
        TransactionCoordinatorClient::new(
            peers
                .control(BrokerId(self.coordinator), &endpoint(self.coordinator))
                .unwrap(),
        )
    }

    /// Returns the error code and the offset of the record.
    async fn produce(&mut self, partition: i32, sequence: i32) -> (i32, i64) {
        let head = ProduceHead {
            transactional_id: self.id.clone(),
            adds_partitions: self.version == NEW,
            ..Default::default()
        };
        let epoch = ProducerEpoch(i16::try_from(self.producer.producer_epoch).unwrap());
        let records = batch_of(ProducerId(self.producer.producer_id), epoch, sequence);
        self.batches.send_to(partition, head, records).await;
        let (_, error, offset) = self.batches.reply().await;
        (error, offset)
    }

    async fn add_partitions(&self, topic: &str, partitions: &[i32]) -> Vec<i32> {
        self.add_partitions_of(topic, TopicId::ZERO, partitions).await
    }

    async fn add_partitions_of(&self, topic: &str, id: TopicId, partitions: &[i32]) -> Vec<i32> {
        let request = v1::AddPartitionsToTxnRequest {
            transactional_id: self.id.clone(),
            producer: Some(self.producer),
            topics: vec![v1::TxnTopic {
                topic: topic.into(),
                partitions: partitions.to_vec(),
                topic_id: topic_id_bytes(id),
            }],
            verify_only: false,
            transaction_version: self.version,
        };
        let reply = self.stub().add_partitions_to_txn(request).await;
        reply.unwrap().into_inner().errors
    }

    async fn end(&mut self, committed: bool) -> i32 {
        let request = v1::EndTxnRequest {
            transactional_id: self.id.clone(),
            producer: Some(self.producer),
            committed,
            transaction_version: self.version,
        };
        let reply = self.stub().end_txn(request).await.unwrap().into_inner();
        self.producer = reply.producer.unwrap_or(self.producer);
        reply.error
    }

    async fn describe(&self) -> v1::TransactionDescription {
        let request = v1::DescribeTransactionsRequest {
            transactional_ids: vec![self.id.clone()],
        };
        let reply = self.stub().describe_transactions(request).await;
        reply.unwrap().into_inner().transactions.remove(0)
    }

    async fn reaches(&self, state: &str) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let described = self.describe().await;
            if described.state == state {
                return;
            }
            assert!(Instant::now() < deadline, "not yet {state}: {described:?}");
            sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Waits until all transactions before `end` have ended.
async fn wait_until_stable(cluster: &Cluster, partition: i32, end: i64) {
    let leader = cluster.partition(1, partition);
    let stable = || leader.unified_log().last_stable_offset(leader.high_watermark());
    eventually(
        || {
            format!(
                "the last stable offset of partition {partition} reaches {end}: {:?}",
                stable()
            )
        },
        || stable() == Ok(end),
    )
    .await;
}

fn aborted(cluster: &Cluster, partition: i32) -> Vec<i64> {
    let leader = cluster.partition(1, partition);
    let aborted = leader.log().aborted_transactions(0, leader.high_watermark());
    aborted.unwrap().iter().map(|txn| txn.first_offset).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_ends_in_all_of_its_partitions() {
    let cluster = start();
    let mut client = Client::init(&cluster, NEW, 60_000).await;
    for partition in [0, 1] {
        assert_eq!(client.produce(partition, 0).await, (0, 0));
        let leader = cluster.partition(1, partition);
        assert_eq!(
            leader.unified_log().last_stable_offset(leader.high_watermark()),
            Ok(0)
        );
    }
    let described = client.describe().await;
    assert_eq!((described.error, &*described.state), (0, "Ongoing"));
    assert_eq!(described.topics[0].partitions, [0, 1]);
    let before = client.producer;
    assert_eq!(client.end(true).await, 0);
    assert_eq!(client.producer.producer_epoch, before.producer_epoch + 1);
    wait_until_stable(&cluster, 0, 2).await;
    wait_until_stable(&cluster, 1, 2).await;

    assert_eq!(client.produce(1, 0).await, (0, 2));
    assert_eq!(client.end(false).await, 0);
    wait_until_stable(&cluster, 1, 4).await;
    assert_eq!((aborted(&cluster, 0), aborted(&cluster, 1)), (vec![], vec![2]));
    client.reaches("CompleteAbort").await;
    let request = v1::ListTransactionsRequest {
        states: vec!["CompleteAbort".into(), "Lost".into()],
        duration_ms: -1,
        id_pattern: Some("ord.*".into()),
        ..Default::default()
    };
    let listed = client
        .stub()
        .list_transactions(request)
        .await
        .unwrap()
        .into_inner();
    assert_eq!((listed.error, listed.unknown_states), (0, vec!["Lost".into()]));
    assert_eq!(listed.transactions[0].transactional_id, ID);
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_that_end_together_get_all_their_markers() {
    const CLIENTS: i64 = 40;
    let cluster = start();
    let ended = (0..CLIENTS).map(|n| {
        let cluster = &cluster;
        async move {
            let mut client = Client::of(&format!("id-{n}"), cluster, NEW, 60_000).await;
            assert_eq!(client.add_partitions("t", &[0, 1]).await, [0, 0]);
            assert_eq!(client.end(n % 2 == 0).await, 0);
            let state = if n % 2 == 0 {
                "CompleteCommit"
            } else {
                "CompleteAbort"
            };
            client.reaches(state).await;
        }
    });
    futures::future::join_all(ended).await;
    for partition in [0, 1] {
        assert_eq!(cluster.partition(1, partition).log().log_end_offset(), CLIENTS);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_clients_batch_outside_its_transaction_is_rejected() {
    let cluster = start();
    let mut client = Client::init(&cluster, OLD, 60_000).await;
    assert_eq!(client.add_partitions("t", &[0]).await, [0]);
    assert_eq!(client.produce(0, 0).await, (0, 0));
    let refused = ErrorCode::TransactionAbortable as i32;
    assert_eq!(client.produce(1, 0).await, (refused, -1));
    assert_eq!(cluster.partition(1, 1).log().log_end_offset(), 0);
    assert_eq!(client.end(true).await, 0);
    wait_until_stable(&cluster, 0, 2).await;
    // A batch that arrives after the end of the transaction.
    assert_ne!(client.produce(0, 1).await.0, 0);
    assert_eq!(cluster.partition(1, 0).log().log_end_offset(), 2);

    cluster.configure(None, "transaction.partition.verification.enable", "false");
    assert_eq!(client.produce(1, 0).await, (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_coordinator_completes_transactions_that_are_ending() {
    let cluster = start();
    let mut client = Client::init(&cluster, NEW, 60_000).await;
    assert_eq!(client.produce(0, 0).await, (0, 0));
    assert_eq!(client.produce(1, 0).await, (0, 0));
    // Markers cannot reach the partitions.
    cluster.cut(2, 1).await;
    assert_eq!(client.end(true).await, 0);
    assert_eq!(client.describe().await.state, "PrepareCommit");
    cluster.change(|partition| {
        if partition.topic_id == STATE_TOPIC.as_bytes()[..] {
            partition.leader = 3;
            partition.leader_epoch += 1;
        }
    });
    wait_until_stable(&cluster, 0, 2).await;
    wait_until_stable(&cluster, 1, 2).await;
    assert_eq!((aborted(&cluster, 0), aborted(&cluster, 1)), (vec![], vec![]));
    client.coordinator = 3;
    client.reaches("CompleteCommit").await;
    assert_eq!(client.produce(0, 0).await, (0, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_without_a_lease_confirms_nothing() {
    let cluster = start();
    let client = Client::init(&cluster, OLD, 60_000).await;
    assert_eq!(client.add_partitions("t", &[0]).await, [0]);
    cluster.node(2).context.revoke_lease();
    let refused = ErrorCode::NotCoordinator as i32;
    assert_eq!(client.add_partitions("t", &[0]).await, [refused]);
    let all = v1::ListTransactionsRequest {
        duration_ms: -1,
        ..Default::default()
    };
    let listed = client.stub().list_transactions(all).await.unwrap().into_inner();
    assert_eq!(listed.error, refused, "a partial list would look complete");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_aborted_after_its_timeout_and_its_client_fenced() {
    let cluster = start();
    let mut client = Client::init(&cluster, NEW, 1_000).await;
    assert_eq!(client.produce(0, 0).await, (0, 0));
    wait_until_stable(&cluster, 0, 2).await;
    assert_eq!(aborted(&cluster, 0), [0]);
    assert_eq!(
        client.produce(0, 1).await.0,
        ErrorCode::InvalidProducerEpoch as i32
    );
    client.reaches("CompleteAbort").await;
    assert_eq!(client.end(true).await, ErrorCode::ProducerFenced as i32);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_missing_in_old_metadata_does_not_count_as_deleted() {
    let cluster = start();
    let mut client = Client::init(&cluster, NEW, 60_000).await;
    cluster.pause_metadata(2);
    let new = TopicIdPartition::new(TopicId::from_bytes([7; 16]), 0);
    let records = vec![topic_record(new.topic_id, "new"), new_partition(new, 1, 2)];
    cluster.commit(|_| (records, ()));
    assert_eq!(client.add_partitions("new", &[0]).await, [0]);
    assert_eq!(client.end(true).await, 0);
    // The heartbeat replies announce newer metadata.
    sleep(Duration::from_millis(100)).await;
    assert_eq!(client.describe().await.state, "PrepareCommit");
    cluster.resume_metadata(2);
    client.reaches("CompleteCommit").await;
    let leader = cluster.node(1).partitions.get(new).unwrap();
    assert_eq!(leader.log().log_end_offset(), 1, "the marker");
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_are_not_sent_to_a_deleted_topic_with_the_same_name() {
    let cluster = start();
    let mut client = Client::init(&cluster, NEW, 60_000).await;
    let [old, new] = [7, 17].map(|id| TopicIdPartition::new(TopicId::from_bytes([id; 16]), 0));
    let create = |partition: TopicIdPartition, leader| {
        let partition_record = new_partition(partition, leader, 1);
        vec![topic_record(partition.topic_id, "again"), partition_record]
    };
    cluster.commit(|_| (create(old, 1), ()));
    assert_eq!(client.add_partitions_of("again", old.topic_id, &[0]).await, [0]);
    assert_eq!(client.end(true).await, 0);
    client.reaches("CompleteCommit").await;
    // Neither the coordinator nor the old topic's leader knows the new topic yet.
    cluster.pause_metadata(1);
    cluster.pause_metadata(2);
    let removal = Record::RemoveTopic(v1::RemoveTopicRecord {
        topic_id: old.topic_id.as_bytes().to_vec().into(),
    });
    cluster.commit(|_| (vec![removal], ()));
    cluster.commit(|_| (create(new, 3), ()));
    let early = client.add_partitions_of("again", new.topic_id, &[0]).await;
    assert_eq!(early, [ErrorCode::CoordinatorNotAvailable as i32]);
    cluster.resume_metadata(1);
    cluster.resume_metadata(2);
    assert_eq!(client.add_partitions_of("again", new.topic_id, &[0]).await, [0]);
    assert_eq!(client.end(true).await, 0);
    client.reaches("CompleteCommit").await;
    let leader = cluster.node(3).partitions.get(new).unwrap();
    assert_eq!(leader.log().log_end_offset(), 1, "the marker");
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_with_a_deleted_topic_can_end() {
    let cluster = start();
    let mut client = Client::init(&cluster, NEW, 60_000).await;
    assert_eq!(client.produce(0, 0).await, (0, 0));
    let removal = Record::RemoveTopic(v1::RemoveTopicRecord {
        topic_id: key(0).topic_id.as_bytes().to_vec().into(),
    });
    cluster.commit(|_| (vec![removal], ()));
    assert_eq!(client.end(true).await, 0);
    client.reaches("CompleteCommit").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_need_the_clusters_feature_level() {
    let cluster = start();
    let client = Client::init(&cluster, NEW, 60_000).await;
    cluster.finalize_features(strom_metadata::TRANSACTIONS_LEVEL - 1);
    let request = v1::InitTransactionsRequest {
        transactional_id: ID.into(),
        timeout_ms: 1_000,
        ..Default::default()
    };
    let reply = client
        .stub()
        .init_transactions(request)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(reply.error, ErrorCode::UnsupportedVersion as i32);
}
