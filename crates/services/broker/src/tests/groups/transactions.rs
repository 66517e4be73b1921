//! Offsets that are committed in transactions. The tests fake the transaction coordinators.

use std::sync::Arc;

use bytes::Bytes;
use strom_broker_core::partition::PartitionJoin;
use strom_log::FaultStorage;
use strom_proto::convert::partition_key;
use strom_proto::v1;
use strom_proto::v1::group_coordinator_server::GroupCoordinator;
use strom_tasks::Shutdown;
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};
use tonic::Request;

use super::client::{Client, OK, code};
use super::node::{Lead, Node, data, until};
use super::restart::{commit_much, start_compacted};
use crate::grpc::txn_markers;

const GROUP: &str = "eos";
const PRODUCER: i64 = 7;

/// Commits offsets for partitions 0, 1, … of a topic in the transaction with this epoch.
async fn commit(node: &Node, epoch: i32, offsets: &[i64]) -> Vec<i32> {
    let partitions = (0..).zip(offsets);
    let partitions = partitions.map(|(partition, offset)| v1::OffsetCommitPartition {
        topic: "t".into(),
        topic_id: Bytes::new(),
        partition,
        offset: *offset,
        leader_epoch: 4,
        metadata: String::new(),
    });
    let commit = v1::OffsetCommitRequest {
        group_id: GROUP.into(),
        generation: -1,
        partitions: partitions.collect(),
        retention_ms: -1,
        ..Default::default()
    };
    let request = v1::TxnOffsetCommitRequest {
        commit: Some(commit),
        transactional_id: "id".into(),
        producer_id: PRODUCER,
        producer_epoch: epoch,
        adds_partition: true,
    };
    let reply = node.groups.txn_offset_commit(Request::new(request)).await;
    reply.unwrap().into_inner().errors
}

/// Ends the previous transaction with a marker in `epoch`, as its coordinator does.
async fn end(node: &Node, epoch: i32, commit: bool) -> i32 {
    let marker = v1::TxnMarker {
        producer_epoch: epoch,
        commit,
        transaction_version: 2,
        ..Default::default()
    };
    mark(node, marker).await
}

async fn mark(node: &Node, marker: v1::TxnMarker) -> i32 {
    let partition = node.partition();
    let request = v1::WriteTxnMarkersRequest {
        markers: vec![v1::TxnMarker {
            producer_id: PRODUCER,
            coordinator_epoch: 1,
            partitions: vec![partition_key(partition.key())],
            ..marker
        }],
        timeout_ms: 20_000,
    };
    let written = txn_markers::append(&request, |_| Ok(partition.clone()));
    let end = |partition, marker| txn_markers::end_in_groups(node.coordinators(), partition, marker);
    written.errors(end).await[0]
}

/// The stable offset of partition 0.
async fn stable(node: &Node) -> Result<i64, i32> {
    let request = v1::OffsetFetchRequest {
        group_id: GROUP.into(),
        member_epoch: -1,
        require_stable: true,
        partitions: vec![v1::OffsetFetchPartition {
            topic: "t".into(),
            partition: 0,
            ..Default::default()
        }],
        ..Default::default()
    };
    let reply = node.groups.offset_fetch(Request::new(request)).await;
    let reply = reply.unwrap().into_inner();
    assert_eq!(reply.error, OK);
    match reply.offsets[0].error {
        OK => Ok(reply.offsets[0].offset),
        error => Err(error),
    }
}

const UNSTABLE: Result<i64, i32> = Err(ErrorCode::UnstableOffsetCommit as i32);

#[tokio::test]
async fn offsets_take_effect_at_the_end_of_their_transaction() {
    let (node, _) = Node::in_memory();
    node.loaded().await;
    assert_eq!(commit(&node, 0, &[5, 6]).await, [OK, OK]);
    assert_eq!(commit(&node, 0, &[7]).await, [OK]);
    assert_eq!(stable(&node).await, UNSTABLE);
    assert_eq!(
        Client::new(&node.groups, GROUP).fetch_all().await.unwrap().len(),
        2
    );
    assert_eq!(end(&node, 1, true).await, OK);
    assert_eq!(stable(&node).await, Ok(7));
    assert_eq!(commit(&node, 1, &[8]).await, [OK]);
    assert_eq!(stable(&node).await, UNSTABLE);
    assert_eq!(end(&node, 2, false).await, OK);
    assert_eq!(stable(&node).await, Ok(7));
    // Each transaction is verified once.
    let asked = node.transactions.requests.lock().clone();
    let epochs: Vec<_> = asked.iter().map(|joining| joining.producer_epoch).collect();
    assert_eq!(epochs, [ProducerEpoch(0), ProducerEpoch(1)]);
    let first = &asked[0];
    assert_eq!(
        (&*first.transactional_id, first.producer_id),
        ("id", ProducerId(PRODUCER))
    );
    assert_eq!(
        (&*first.partitions, first.joins),
        (&[node.partition().key()][..], PartitionJoin::ByBatch)
    );
}

#[tokio::test]
async fn a_repeated_marker_does_not_end_an_old_clients_next_transaction() {
    let (node, _) = Node::in_memory();
    node.loaded().await;
    let number = |number| v1::TxnMarker {
        number,
        ..Default::default()
    };
    assert_eq!(commit(&node, 0, &[5]).await, [OK]);
    assert_eq!(mark(&node, number(1)).await, OK);
    assert_eq!(stable(&node).await, Ok(-1));
    assert_eq!(commit(&node, 0, &[6]).await, [OK]);
    assert_eq!(mark(&node, number(1)).await, OK);
    assert_eq!(
        stable(&node).await,
        UNSTABLE,
        "the next transaction is still open"
    );
    assert_eq!(mark(&node, number(2)).await, OK);
    assert_eq!(stable(&node).await, Ok(-1));
}

#[tokio::test]
async fn offsets_are_written_only_after_the_transaction_is_verified() {
    let (node, _) = Node::in_memory();
    node.loaded().await;
    let end_of_log = node.partition().log().log_end_offset();
    let cases = [
        (ErrorCode::InvalidTxnState, ErrorCode::InvalidTxnState),
        (
            ErrorCode::ConcurrentTransactions,
            ErrorCode::ConcurrentTransactions,
        ),
        (ErrorCode::NotCoordinator, ErrorCode::CoordinatorLoadInProgress),
    ];
    for (answer, told) in cases {
        *node.transactions.refuses_with.lock() = Some(answer);
        assert_eq!(commit(&node, 0, &[5]).await, [code(told)]);
    }
    assert_eq!(node.partition().log().log_end_offset(), end_of_log);
    assert_eq!(stable(&node).await, Ok(-1));
    // A zombie.
    *node.transactions.refuses_with.lock() = None;
    assert_eq!(end(&node, 3, false).await, OK);
    assert_eq!(
        commit(&node, 2, &[5]).await,
        [code(ErrorCode::InvalidProducerEpoch)]
    );
    assert_eq!(end(&node, 2, true).await, code(ErrorCode::InvalidProducerEpoch));
    assert_eq!(commit(&node, -1, &[5]).await, [code(ErrorCode::InvalidRequest)]);
}

#[tokio::test]
async fn transactions_survive_a_restart() {
    let disk = FaultStorage::default();
    let start = |disk: FaultStorage, epoch| Node::start(Arc::new(disk), data(), Lead::alone(epoch));
    let node = start(disk.clone(), 1);
    node.loaded().await;
    assert_eq!(commit(&node, 0, &[5]).await, [OK]);

    let disk = disk.after_kill();
    let node = start(disk.clone(), 2);
    // A coordinator that is still loading rejects markers.
    until("the marker is written", || async {
        let error = end(&node, 1, true).await;
        assert!(
            [OK, code(ErrorCode::NotLeaderOrFollower)].contains(&error),
            "{error}"
        );
        error == OK
    })
    .await;
    assert_eq!(stable(&node).await, Ok(5));
    assert_eq!(commit(&node, 1, &[6]).await, [OK]);
    assert_eq!(end(&node, 2, false).await, OK);
    assert_eq!(commit(&node, 2, &[7]).await, [OK]);

    let disk = disk.after_kill();
    let node = start(disk.clone(), 3);
    node.loaded().await;
    assert_eq!(stable(&node).await, UNSTABLE);
    assert_eq!(end(&node, 3, false).await, OK);
    assert_eq!(stable(&node).await, Ok(5));
    let node = start(disk.after_kill(), 4);
    node.loaded().await;
    assert_eq!(stable(&node).await, Ok(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_keeps_committed_offsets() {
    let disk = FaultStorage::default();
    let node = start_compacted(disk.clone(), Lead::alone(1));
    node.loaded().await;
    for epoch in 0..20 {
        let offset = i64::from(epoch);
        assert_eq!(commit(&node, epoch, &[offset, offset]).await, [OK, OK]);
        assert_eq!(end(&node, epoch + 1, epoch < 10).await, OK);
    }
    commit_much(&node).await;
    assert_eq!(commit(&node, 20, &[20]).await, [OK]);
    let log = node.partition().log();
    let written = log.size_bytes();
    let stop = Shutdown::new();
    let compacting = node.compact(stop.clone());
    until("most of the log is removed", || async {
        log.size_bytes() < written / 2
    })
    .await;
    stop.trigger("the test is over");
    compacting.await.unwrap();

    let node = Node::start(Arc::new(disk.after_kill()), data(), Lead::alone(2));
    node.loaded().await;
    assert_eq!(stable(&node).await, UNSTABLE);
    assert_eq!(end(&node, 21, false).await, OK);
    assert_eq!(stable(&node).await, Ok(9));
    let fetched = Client::new(&node.groups, GROUP).fetch_all().await.unwrap();
    assert_eq!(fetched.iter().map(|one| one.offset).collect::<Vec<_>>(), [9, 9]);
}
