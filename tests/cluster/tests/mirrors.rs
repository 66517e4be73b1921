//! End-to-end test of mirrors: one cluster copies the topics and groups of another one, and takes over.

mod groups;
mod late_records;
mod names;
mod restores;
mod switches;

use std::fs;

use bytes::Bytes;
use rdkafka::producer::{FutureRecord, Producer};
use strom_backup_reader::Backup;
use strom_cluster::codes::*;
use strom_cluster::group::{Member, wait_coordinator};
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::{broker, wait_in_sync};
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_kafka_codec::messages::describe_mirrors_response::MirrorPartition;
use strom_kafka_codec::messages::{
    AlterMirrorRequest, AlterSafeModeRequest, CreatePartitionsRequest, DescribeMirrorsRequest,
    OffsetFetchRequest, create_partitions_request, offset_fetch_request,
};
use strom_testkit::{Cluster, Wiring};
use tempfile::TempDir;

const TOPIC: &str = "orders";
const GROUP: &str = "readers";
pub(crate) const MIRROR: &str = "old";
/// The actions of AlterMirror.
pub(crate) const CREATE: i8 = 1;
pub(crate) const PROMOTE: i8 = 3;
const FAIL_OVER: i8 = 4;
const REVERT: i8 = 6;
/// The states of DescribeMirrors.
const COPYING: i8 = 0;
const PROMOTED: i8 = 3;
const FAILED: i8 = 4;
const DIVERGED: i8 = 6;

pub(crate) async fn source() -> Cluster {
    let cluster = Cluster::builder().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, TOPIC, 2, &[("retention.ms", "77000000")]).await;
    cluster
}

/// The folder with the mirror's file is also the object store.
fn store_url(folder: &TempDir) -> String {
    format!("file://{}", folder.path().display())
}

/// A cluster that can connect to the source.
async fn target(source: &Cluster, folder: &TempDir) -> Cluster {
    target_with(source, folder, &[]).await
}

async fn target_with(source: &Cluster, folder: &TempDir, settings: &[(&str, &str)]) -> Cluster {
    let file = folder.path().join(format!("{MIRROR}.properties"));
    fs::write(file, format!("bootstrap.servers={}", source.bootstrap())).unwrap();
    let mut builder = Cluster::builder();
    for (key, value) in settings {
        builder = builder.setting(key, value);
    }
    builder
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        .setting("strom.object.store.url", &store_url(folder))
        .setting("strom.backup.interval.ms", "1000")
        .setting("strom.mirror.config.dir", &folder.path().display().to_string())
        .start()
        .await
}

/// Creates the mirror for the topic and all groups, or changes the topic. Returns the error code.
pub(crate) async fn alter(cluster: &Cluster, action: i8) -> i16 {
    alter_with(cluster, action, false).await
}

async fn alter_with(cluster: &Cluster, action: i8, forward_writes: bool) -> i16 {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let request = AlterMirrorRequest {
        forward_writes,
        mirror: MIRROR.into(),
        action,
        topics: vec![TOPIC.into()],
        groups: Vec::from_iter((action == CREATE).then(|| ".*".into())),
        timeout_ms: 10_000,
        ..Default::default()
    };
    raw.call(0, &request).await.error_code
}

/// The partitions of the topic, or `None` if it does not exist yet.
async fn partitions(cluster: &Cluster) -> Option<Vec<MirrorPartition>> {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let described = raw.call(0, &DescribeMirrorsRequest::default()).await;
    let mirror = described.mirrors.into_iter().next()?;
    Some(mirror.mirror_topics.into_iter().next()?.partitions)
}

/// Waits until the copy ends where the source does, and consumers can read all of it.
pub(crate) async fn wait_copied(source: &Cluster, target: &Cluster) {
    let mut raw = RawClient::connect(&source.bootstrap()).await;
    let mut ends = Vec::new();
    for partition in 0..2 {
        ends.push(list_offset(&mut raw, TOPIC, partition, -1).await.offset);
    }
    until("the copy is complete", || async {
        let copied = partitions(target).await?;
        let copied = copied.iter().map(|partition| partition.end_offset);
        copied.eq(ends.iter().copied()).then_some(())
    })
    .await;
    // A mirror reports its leader's log end, which the high watermark reaches later.
    for (partition, end) in (0..).zip(ends) {
        until("the copy is replicated", || async {
            let mut raw = RawClient::connect(&target.bootstrap()).await;
            (list_offset(&mut raw, TOPIC, partition, -1).await.offset == end).then_some(())
        })
        .await;
    }
}

async fn committed(cluster: &Cluster) -> i64 {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let request = OffsetFetchRequest {
        group_id: GROUP.into(),
        topics: Some(vec![offset_fetch_request::OffsetFetchRequestTopic {
            name: TOPIC.into(),
            partition_indexes: vec![0],
        }]),
        ..Default::default()
    };
    let reply = raw.call(5, &request).await;
    let topic = reply.topics.first();
    topic.map_or(-1, |topic| topic.partitions[0].committed_offset)
}

async fn wait_state(cluster: &Cluster, state: i8) {
    until("the partitions have changed their states", || async {
        let partitions = partitions(cluster).await?;
        partitions
            .iter()
            .all(|partition| partition.state == state)
            .then_some(())
    })
    .await;
}

async fn read(cluster: &Cluster) -> [Vec<(i64, String)>; 2] {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    [
        read_all(&mut raw, TOPIC, 0, 0).await,
        read_all(&mut raw, TOPIC, 1, 0).await,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_takes_over_the_topics_and_groups_of_another_one() {
    let folder = TempDir::new().unwrap();
    let source = source().await;
    let mut old = RawClient::connect(&source.bootstrap()).await;
    produce_values(&mut old, TOPIC, 0, &["a", "b", "c"]).await;
    produce_values(&mut old, TOPIC, 1, &["x"]).await;
    wait_coordinator(&mut old, GROUP).await;
    assert_eq!(Member::new(GROUP).commit(&mut old, TOPIC, 2, "mark").await, NONE);

    let mut target = target(&source, &folder).await;
    assert_eq!(alter(&target, CREATE).await, NONE);
    wait_copied(&source, &target).await;
    assert_eq!(read(&target).await, read(&source).await);
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let refused = produce(&mut new, TOPIC, 0, batch(&["no"])).await;
    assert_eq!(refused.error_code, TOPIC_AUTHORIZATION_FAILED);

    // Another leader continues the copy. Its connections to the killed broker fail.
    target.allow_log("mirror");
    let leader = wait_in_sync(&target, TOPIC, 3).await;
    target.kill(broker(leader)).await;
    produce_values(&mut old, TOPIC, 0, &["d", "e"]).await;
    wait_copied(&source, &target).await;
    assert_eq!(read(&target).await, read(&source).await);

    // A member gets the offset that the group has committed there.
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let mut member = Member::new(GROUP);
    assert_eq!(member.join(&mut new).await.error_code, NONE);
    assert_eq!(committed(&target).await, 2);

    assert_eq!(delete_records(&mut old, TOPIC, 0, 1).await, (1, NONE));
    until("the start follows the source", || async {
        let mut new = RawClient::connect(&target.bootstrap()).await;
        (list_offset(&mut new, TOPIC, 0, -2).await.offset == 1).then_some(())
    })
    .await;

    assert_eq!(alter(&target, PROMOTE).await, NONE);
    wait_state(&target, PROMOTED).await;
    assert_eq!(produce_values(&mut new, TOPIC, 0, &["f"]).await, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_ends_the_copy_which_can_then_be_used() {
    let folder = TempDir::new().unwrap();
    let source = source().await;
    let mut old = RawClient::connect(&source.bootstrap()).await;
    produce_values(&mut old, TOPIC, 0, &["a", "b"]).await;
    let mut target = target(&source, &folder).await;
    // The copies log why they end.
    target.allow_log("copied");
    target.allow_log("mirror");
    assert_eq!(alter(&target, CREATE).await, NONE);
    wait_copied(&source, &target).await;
    assert_eq!(delete_topic(&mut old, TOPIC).await, NONE);
    create_topic(&mut old, TOPIC, 2, &[]).await;
    produce_values(&mut old, TOPIC, 0, &["another", "topic", "now"]).await;
    wait_state(&target, FAILED).await;
    assert_eq!(alter(&target, PROMOTE).await, INVALID_REQUEST);
    assert_eq!(alter(&target, FAIL_OVER).await, NONE);
    wait_state(&target, PROMOTED).await;
    let mut new = RawClient::connect(&target.bootstrap()).await;
    produce_values(&mut new, TOPIC, 0, &["c"]).await;
    let values = read(&target).await[0]
        .iter()
        .map(|(_, value)| value.clone())
        .collect::<Vec<_>>();
    assert_eq!(values, ["a", "b", "c"]);
}

/// A cluster that forwards writes to the source, and has copied it.
async fn forwarding_target(source: &Cluster, folder: &TempDir) -> Cluster {
    let mut target = target(source, folder).await;
    target.allow_log("mirror");
    target.allow_log("copied");
    assert_eq!(alter_with(&target, CREATE, true).await, NONE);
    wait_copied(source, &target).await;
    target
}

/// Writes to the first partition as a client does, which retries. Returns the offset.
async fn write(cluster: &Cluster, records: Bytes) -> i64 {
    until("the batch is acknowledged", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let reply = produce(&mut raw, TOPIC, 0, records.clone()).await;
        let retriable = [NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT];
        assert!(
            reply.error_code == NONE || retriable.contains(&reply.error_code),
            "{reply:?}"
        );
        (reply.error_code == NONE).then_some(reply.base_offset)
    })
    .await
}

async fn switch(cluster: &Cluster, action: i8, state: i8) {
    assert_eq!(alter(cluster, action).await, NONE);
    wait_state(cluster, state).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_continues_through_a_promotion_and_a_revert() {
    let folder = TempDir::new().unwrap();
    let source = source().await;
    let mut old = RawClient::connect(&source.bootstrap()).await;
    produce_values(&mut old, TOPIC, 0, &["direct"]).await;
    let target = forwarding_target(&source, &folder).await;
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let (id, epoch) = init_producer_id(&mut new).await;
    let of_producer = |sequence, value| sequenced(id, epoch, sequence, &[value]);

    assert_eq!(write(&target, of_producer(0, "forwarded")).await, 1);
    assert_eq!(
        read(&target).await[0].len(),
        2,
        "what is acknowledged can be read here"
    );
    let colliding = produce(&mut new, TOPIC, 0, sequenced(7, 0, 0, &["no"])).await;
    assert_eq!(colliding.error_code, INVALID_PRODUCER_ID_MAPPING);

    switch(&target, PROMOTE, PROMOTED).await;
    assert_eq!(write(&target, of_producer(0, "forwarded")).await, 1, "a retry");
    assert_eq!(write(&target, of_producer(1, "promoted")).await, 2);
    assert_eq!(write(&target, batch(&["not", "idempotent"])).await, 3);

    switch(&target, REVERT, COPYING).await;
    assert_eq!(write(&target, of_producer(1, "promoted")).await, 2, "a retry");
    assert_eq!(write(&target, of_producer(2, "reverted")).await, 5);
    assert_eq!(read(&target).await, read(&source).await);

    assert_eq!(delete_records(&mut new, TOPIC, 0, 2).await, (2, NONE));
    for raw in [&mut old, &mut new] {
        assert_eq!(list_offset(raw, TOPIC, 0, -2).await.offset, 2);
    }

    // A direct write ends the reverse copy, but not the promoted topic.
    switch(&target, PROMOTE, PROMOTED).await;
    produce_values(&mut old, TOPIC, 0, &["forgotten"]).await;
    assert_eq!(write(&target, of_producer(3, "here")).await, 6);
    until("the partition has diverged", || async {
        (partitions(&target).await?[0].state == DIVERGED).then_some(())
    })
    .await;
    assert_eq!(alter(&target, REVERT).await, INVALID_REQUEST);
    assert_eq!(write(&target, of_producer(4, "still")).await, 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_in_the_source_is_followed_only_after_safe_mode() {
    let folder = TempDir::new().unwrap();
    let source = source().await;
    let mut target = target(&source, &folder).await;
    target.allow_log("expiry are paused");
    target.allow_log("a mirror is incomplete");
    let mut old = RawClient::connect(&source.bootstrap()).await;
    let mut new = RawClient::connect(&target.bootstrap()).await;
    assert_eq!(
        new.call(0, &AlterSafeModeRequest { enabled: true })
            .await
            .error_code,
        NONE
    );
    produce_values(&mut old, TOPIC, 0, &["a", "b", "c"]).await;
    assert_eq!(alter(&target, CREATE).await, NONE);
    wait_copied(&source, &target).await;
    assert_eq!(delete_records(&mut old, TOPIC, 0, 2).await, (2, NONE));
    for value in ["d", "e"] {
        produce_values(&mut old, TOPIC, 0, &[value]).await;
        wait_copied(&source, &target).await;
    }
    let start = || async {
        let mut raw = RawClient::connect(&target.bootstrap()).await;
        let listed = list_offset(&mut raw, TOPIC, 0, -2).await;
        (listed.error_code == NONE).then_some(listed.offset)
    };
    assert_eq!(until("the log start is known", start).await, 0);
    assert_eq!(
        new.call(0, &AlterSafeModeRequest { enabled: false })
            .await
            .error_code,
        NONE
    );
    until("the records are deleted", || async {
        start().await.filter(|start| *start == 2)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_that_are_committed_here_reach_the_source() {
    let folder = TempDir::new().unwrap();
    let source = source().await;
    let mut old = RawClient::connect(&source.bootstrap()).await;
    produce_values(&mut old, TOPIC, 0, &["a", "b", "c"]).await;
    wait_coordinator(&mut old, GROUP).await;
    let target = forwarding_target(&source, &folder).await;
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let mut member = Member::new(GROUP);
    assert_eq!(member.join(&mut new).await.error_code, NONE);
    assert_eq!(member.sync(&mut new, &[]).await.error_code, NONE);
    // The second one is a reset.
    for offset in [3, 1] {
        assert_eq!(member.commit(&mut new, TOPIC, offset, "").await, NONE);
        until("the source has the offset", || async {
            assert_eq!(
                member
                    .heartbeat(&mut RawClient::connect(&target.bootstrap()).await)
                    .await,
                NONE
            );
            (committed(&source).await == offset).then_some(())
        })
        .await;
    }
    a_copied_transaction_does_not_delay_a_deletion(&source, &target, &folder).await;
}

/// Only the source can end the transaction.
async fn a_copied_transaction_does_not_delay_a_deletion(
    source: &Cluster,
    target: &Cluster,
    folder: &TempDir,
) {
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let enabled = alter_config(&mut new, (BROKER_RESOURCE, ""), "strom.backup.enable", "true").await;
    assert_eq!(enabled, NONE);
    let producer = librdkafka::producer_with(&source.bootstrap(), &[("transactional.id", "open")]);
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    let record = FutureRecord::to(TOPIC).partition(0).key("k").payload("open");
    producer.send(record, PATIENCE).await.unwrap();
    wait_copied(source, target).await;
    // A backup that has never worked delays no deletion anyway.
    until("there is a restore point", || async {
        let backup = Backup::open(&store_url(folder), &[], None).await.ok()?;
        backup.last_until(None).await.ok()
    })
    .await;
    assert_eq!(delete_topic(&mut new, TOPIC).await, NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_leads_to_this_cluster_only_interrupts_the_copy() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    let file = folder.path().join(format!("{MIRROR}.properties"));
    fs::write(&file, format!("bootstrap.servers={}", target.bootstrap())).unwrap();
    until("the address is refused", || async {
        let partitions = partitions(&target).await?;
        let is_refused = |partition: &MirrorPartition| partition.detail.contains("belongs to this cluster");
        partitions.iter().all(is_refused).then_some(())
    })
    .await;
    fs::write(&file, format!("bootstrap.servers={}", source.bootstrap())).unwrap();
    assert_eq!(write(&target, batch(&["a"])).await, 0);
}

async fn add_third_partition(raw: &mut RawClient) {
    let request = CreatePartitionsRequest {
        topics: vec![create_partitions_request::CreatePartitionsTopic {
            name: TOPIC.into(),
            count: 3,
            assignments: None,
        }],
        timeout_ms: 10_000,
        ..Default::default()
    };
    assert_eq!(raw.call(3, &request).await.results[0].error_code, NONE);
    wait_served(raw, TOPIC, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_is_added_at_the_source_is_copied() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    let mut raw = RawClient::connect(&source.bootstrap()).await;
    add_third_partition(&mut raw).await;
    produce_values(&mut raw, TOPIC, 2, &["a"]).await;
    until("the new partition is copied", || async {
        (partitions(&target).await?.get(2)?.end_offset == 1).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_copied_back_at_their_offsets() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = forwarding_target(&source, &folder).await;
    switch(&target, PROMOTE, PROMOTED).await;
    let producer = librdkafka::producer_with(&target.bootstrap(), &[("transactional.id", "billing")]);
    producer.init_transactions(PATIENCE).unwrap();
    for _ in 0..30 {
        producer.begin_transaction().unwrap();
        let record = FutureRecord::to(TOPIC).partition(0).key("k").payload("v");
        producer.send(record, PATIENCE).await.unwrap();
        producer.commit_transaction(PATIENCE).unwrap();
    }
    switch(&target, REVERT, COPYING).await;
    let mut raw = RawClient::connect(&source.bootstrap()).await;
    assert_eq!(list_offset(&mut raw, TOPIC, 0, -1).await.offset, 60);
}
