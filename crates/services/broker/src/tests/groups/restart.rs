//! After a restart, a coordinator has everything that it has confirmed.

use std::sync::Arc;

use bytes::Bytes;
use strom_broker_core::partition::{Ack, AckResult, AckSink};
use strom_log::{AppendInfo, DiskStorage, FaultStorage};
use strom_metadata::STROM_VERSION;
use strom_proto::v1::{self, metadata_record::Record};
use strom_records::{BatchBuilder, NewRecord};
use strom_tasks::Shutdown;
use strom_types::{ErrorCode, LeaderEpoch};
use tokio::sync::mpsc;

use super::client::{Client, OK, code};
use super::node::{Lead, Node, SILENT, data, until};

const SESSION_MS: i32 = 30_000;

#[tokio::test]
async fn groups_and_offsets_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let disk = || Arc::new(DiskStorage::open(folder.path()).unwrap());
    let node = Node::start(disk(), folder.path(), Lead::alone(1));
    node.loaded().await;
    let client = Client::new(&node.groups, "g");
    let joined = client.join_and_sync(SESSION_MS).await;
    assert_eq!(client.commit_all(Some(&joined), &[("t", 0, 8, "m")]).await, [OK]);
    assert_eq!(Client::new(&node.groups, "simple").commit("t", 9).await, OK);
    assert_eq!(client.delete_offset("none").await.error, OK);
    node.stop();

    let node = Node::start(disk(), folder.path(), Lead::alone(2));
    node.loaded().await;
    let client = Client::new(&node.groups, "g");
    assert_eq!(client.committed("t").await, Ok(8));
    assert_eq!(Client::new(&node.groups, "simple").committed("t").await, Ok(9));
    let described = client.describe().await;
    assert_eq!(
        (&*described.state, &*described.protocol_name),
        ("Stable", "range")
    );
    assert_eq!(described.members[0].member_id, joined.member_id);
    assert_eq!(described.members[0].assignment, joined.member_id.as_bytes());
    // The member does not notice the restart.
    assert_eq!(client.heartbeat(&joined).await, OK);
    assert_eq!(client.commit_all(Some(&joined), &[("t", 0, 10, "")]).await, [OK]);
    assert_eq!(client.committed("t").await, Ok(10));
    node.stop();
}

#[tokio::test]
async fn confirmed_commits_survive_a_power_loss() {
    for seed in 0..8 {
        let (node, disk) = Node::in_memory();
        node.loaded().await;
        let client = Client::new(&node.groups, "g");
        let joined = client.join_and_sync(SESSION_MS).await;
        for offset in 0..20 {
            assert_eq!(
                client.commit_all(Some(&joined), &[("t", 0, offset, "")]).await,
                [OK]
            );
        }
        // Without a clean stop, and with a commit in flight.
        let open = client.clone();
        let on_its_way = tokio::spawn(async move { open.commit("late", 1).await });
        tokio::task::yield_now().await;
        let disk = disk.after_power_loss(seed);
        let node = Node::start(Arc::new(disk), data(), Lead::alone(2));
        node.loaded().await;
        let client = Client::new(&node.groups, "g");
        assert_eq!(client.committed("t").await, Ok(19), "seed {seed}");
        assert_eq!(client.heartbeat(&joined).await, OK, "seed {seed}");
        on_its_way.abort();
    }
}

/// A node whose topic is compacted when the test starts the cleaner.
pub(super) fn start_compacted(disk: FaultStorage, lead: Lead) -> Node {
    let configs = [("cleanup.policy", "compact"), ("segment.bytes", "1048576")];
    let node = Node::start_with(Arc::new(disk), data(), &[lead], &configs);
    node.apply(vec![Record::Feature(v1::FeatureRecord {
        name: STROM_VERSION.into(),
        level: 2,
        level_in_use: 0,
    })]);
    node
}

/// Commits the same hundred offsets repeatedly, which writes some megabytes.
pub(super) async fn commit_much(node: &Node) {
    node.loaded().await;
    let client = Client::new(&node.groups, "g");
    let metadata = "x".repeat(4_000);
    for round in 0..12 {
        let offsets: Vec<_> = (0..100).map(|n| ("t", n, round, &*metadata)).collect();
        assert_eq!(client.commit_all(None, &offsets).await, [OK; 100]);
    }
    assert!(node.partition().log().size_bytes() > 4 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unused_log_is_compacted_after_a_clean_stop() {
    let disk = FaultStorage::default();
    let node = start_compacted(disk.clone(), Lead::alone(1));
    commit_much(&node).await;
    node.stop();
    let node = start_compacted(disk.after_kill(), Lead::elsewhere(2));
    let log = node.partition().log();
    assert!(!log.is_loaded() && log.size_bytes() > 4 << 20);
    let stop = Shutdown::new();
    let compacting = node.compact(stop.clone());
    until("most of the log is removed", || async {
        log.size_bytes() < 2 << 20
    })
    .await;
    stop.trigger("the test is over");
    compacting.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_live_offsets_are_loaded_from_a_compacted_log() {
    let disk = FaultStorage::default();
    let node = start_compacted(disk.clone(), Lead::alone(1));
    commit_much(&node).await;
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
    assert!(node.partition().log().size_bytes() < written / 2);
    let fetched = Client::new(&node.groups, "g").fetch_all().await.unwrap();
    assert_eq!(fetched.len(), 100);
    assert!(fetched.iter().all(|offset| offset.offset == 11));
}

#[tokio::test]
async fn requests_are_answered_only_after_the_committed_log_is_loaded() {
    let disk = FaultStorage::default();
    let node = Node::start(Arc::new(disk.clone()), data(), Lead::alone(1));
    node.loaded().await;
    assert_eq!(Client::new(&node.groups, "g").commit("t", 8).await, OK);
    // Killed before a checkpoint of the high watermark. The other replica is in sync, but has not fetched yet.
    let both = Lead {
        isr: &[1, SILENT],
        ..Lead::alone(2)
    };
    let node = Node::start(Arc::new(disk.after_kill()), data(), both);
    let client = Client::new(&node.groups, "g");
    let loading = code(ErrorCode::CoordinatorLoadInProgress);
    until("the coordinator loads", || async {
        client.committed("t").await == Err(loading)
    })
    .await;
    assert_eq!(client.commit("t", 9).await, loading);
    assert_eq!(client.join("", SESSION_MS).await.error, loading);
    assert_eq!(super::client::list(&node.groups, &[]).await, Err(loading));
    assert_eq!(node.partition().high_watermark(), 0);
    // The controller removes the silent replica from the ISR, so the log is committed.
    node.lead(Lead {
        partition_epoch: 21,
        ..Lead::alone(2)
    });
    node.loaded().await;
    assert_eq!(client.committed("t").await, Ok(8));
}

#[tokio::test]
async fn unknown_records_are_ignored() {
    let disk = FaultStorage::default();
    let node = Node::start(Arc::new(disk.clone()), data(), Lead::alone(1));
    node.loaded().await;
    assert_eq!(Client::new(&node.groups, "g").commit("t", 8).await, OK);
    let group = b"\0\x03\0\x01k";
    let next_generation = b"\x7f\0\0\x01k";
    let cut_short = b"\0\x01\0\x05g";
    let newer_value = b"\0\x01\0\x01g\0\x01u\0\0\0\0";
    append(
        &node,
        1,
        &[
            (Some(group), Some(b"\0\0\0\0\0\x01")),
            (Some(group), None),
            (Some(next_generation), Some(b"?")),
            (Some(cut_short), Some(b"\0\x03")),
            (Some(newer_value), Some(b"\0\x63??")),
            (None, Some(b"no key")),
        ],
    )
    .await;
    assert_eq!(Client::new(&node.groups, "g").commit("t", 9).await, OK);

    let node = Node::start(Arc::new(disk.after_kill()), data(), Lead::alone(2));
    node.loaded().await;
    let client = Client::new(&node.groups, "g");
    assert_eq!(client.committed("t").await, Ok(9));
    assert_eq!(client.committed("u").await, Ok(-1));
    assert_eq!(client.fetch_all().await.unwrap().len(), 1);
}

#[tokio::test]
async fn appends_may_exceed_the_limit_for_clients_and_are_in_one_batch() {
    let disk = FaultStorage::default();
    let small = [("max.message.bytes", "1000"), ("segment.bytes", "1048576")];
    let node = Node::start_with(Arc::new(disk.clone()), data(), &[Lead::alone(1)], &small);
    node.loaded().await;
    let client = Client::new(&node.groups, "g");
    let note = "x".repeat(4000);
    let offsets: Vec<(&str, i32, i64, &str)> = (0..50).map(|n| ("topic", n, i64::from(n), &*note)).collect();
    assert_eq!(client.commit_all(None, &offsets).await, [OK; 50]);
    let batches = node.partition().log().read(0, 1, 50, true).unwrap();
    assert_eq!(batches.next_offset, 50, "the first batch has all of them");
    let too_long = offsets.repeat(6);
    let refused = client.commit_all(None, &too_long).await;
    assert_eq!(refused, [code(ErrorCode::UnknownServerError); 300]);

    let node = Node::start(Arc::new(disk.after_kill()), data(), Lead::alone(2));
    node.loaded().await;
    let fetched = Client::new(&node.groups, "g").fetch_all().await.unwrap();
    assert_eq!(fetched.len(), 50);
    assert!(
        fetched
            .iter()
            .all(|offset| offset.offset == i64::from(offset.partition))
    );
}

struct AckChannel(mpsc::UnboundedSender<Result<AppendInfo, ErrorCode>>);

impl AckSink for AckChannel {
    fn acknowledge(&self, _: usize, outcome: AckResult) {
        self.0.send(outcome).unwrap();
    }
}

type KeyValue<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// Appends records directly to the log, without the coordinator.
async fn append(node: &Node, epoch: i32, records: &[KeyValue<'_>]) {
    let mut builder = BatchBuilder::new();
    for (key, value) in records {
        let record = NewRecord {
            timestamp: 1,
            key: *key,
            value: *value,
            headers: &[],
        };
        builder.push(&record).unwrap();
    }
    let batch: Bytes = builder.build().unwrap();
    let (sender, mut told) = mpsc::unbounded_channel();
    let sink = Arc::new(AckChannel(sender));
    let ack = Ack { sink, index: 0 };
    node.partition()
        .append_as_coordinator(batch, LeaderEpoch(epoch), ack)
        .unwrap();
    told.recv().await.unwrap().unwrap();
}
