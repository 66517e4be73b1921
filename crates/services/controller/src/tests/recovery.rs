//! Tests of the recovery after two of three disks are lost.

use std::collections::BTreeMap;
use std::fs;

use bytes::Bytes;
use strom_grpc_client::{ControllerClient, MetadataCache, MetadataWatcher, Peers, RetrySafety};
use strom_proto::v1;
use strom_tasks::Shutdown;
use strom_types::{BrokerId, MetadataOffset};

use super::quorum::{Member, start, start_with, stop};
use super::{LIMIT, create, describe_quorum, eventually, register, socket, unfence};
use crate::{ControllerConfig, SurvivingController};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_surviving_disk_is_enough_to_recover() {
    let dir = tempfile::tempdir().expect("a directory");
    let members: BTreeMap<i32, Member> = (1..=3).map(|node| (node, start(dir.path(), node))).collect();
    let endpoints: Vec<String> = (1..=3).map(|node| socket(dir.path(), node).1).collect();
    let client = ControllerClient::new(Peers::new(), endpoints);
    register(&client, 7, "local:broker").await.expect("registers");
    for member in members.into_values() {
        stop(member).await;
    }
    let data = |node: i32| dir.path().join(node.to_string());
    // Recover the controller with the longest log.
    let last = |node: i32| {
        let survivor = SurvivingController::open(&data(node)).expect("opens");
        assert_eq!(survivor.node().get(), node);
        survivor.last_entry()
    };
    let survivor = (1..=3).max_by_key(|node| last(*node)).expect("three");
    for lost in (1..=3).filter(|node| *node != survivor) {
        fs::remove_dir_all(data(lost)).expect("its own directory");
        assert!(
            SurvivingController::open(&data(lost)).is_err(),
            "nothing is there"
        );
    }
    let opened = SurvivingController::open(&data(survivor)).expect("opens");
    assert!(opened.image().broker(BrokerId(7)).is_some());
    opened.recover_alone().expect("recovers");

    let alone = start(dir.path(), survivor);
    let seen = describe_quorum(&client).await;
    let voters: Vec<(i32, u32)> = seen
        .voters
        .iter()
        .map(|voter| (voter.node_id, voter.generation))
        .collect();
    assert_eq!(
        voters,
        [(survivor, 1)],
        "the survivor is a new member with a new generation"
    );
    register(&client, 8, "local:broker").await.expect("registers");
    stop(alone).await;
}

fn watch(endpoints: Vec<String>) -> MetadataCache {
    let client = ControllerClient::new(Peers::new(), endpoints);
    let (watcher, metadata) = MetadataWatcher::new(client, "test".into());
    // The task ends with the test's runtime.
    tokio::spawn(watcher.run(Shutdown::new()));
    metadata
}

async fn first_producer_id(client: &ControllerClient, broker_epoch: i64) -> i64 {
    let request = v1::AllocateProducerIdsRequest {
        broker_id: 7,
        broker_epoch,
    };
    let call = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.allocate_producer_ids(request).await },
    );
    call.await.expect("a block").first
}

async fn create_served(client: &ControllerClient, epoch: i64, name: &str) -> MetadataOffset {
    unfence(client, 7, epoch).await;
    MetadataOffset(create(client, name, 1).await.metadata_offset)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_metadata_is_removed_everywhere_and_no_id_is_reused() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut members: BTreeMap<i32, Member> = (1..=3).map(|node| (node, start(dir.path(), node))).collect();
    let endpoints: Vec<String> = (1..=3).map(|node| socket(dir.path(), node).1).collect();
    let client = ControllerClient::new(Peers::new(), endpoints.clone());
    let epoch = register(&client, 7, "local:broker").await.expect("registers");
    let kept = create_served(&client, epoch, "kept").await;
    let (metadata, near) = (watch(endpoints.clone()), watch(endpoints[2..].to_vec()));
    assert!(near.wait_for(kept, LIMIT).await);
    stop(members.remove(&3).expect("runs")).await;

    let lost = create_served(&client, epoch, "lost").await;
    let lost_ids = first_producer_id(&client, epoch).await;
    let lost_epoch = register(&client, 8, "local:broker").await.expect("registers");
    let last = MetadataOffset(u64::try_from(lost_epoch).expect("an index"));
    assert!(metadata.wait_for(last.max(lost), LIMIT).await);
    let before = metadata.image();
    for member in members.into_values() {
        stop(member).await;
    }
    let survivor = SurvivingController::open(&dir.path().join("3")).expect("opens");
    assert!(survivor.last_entry().1 < lost, "it lacks the last entries");
    survivor.recover_alone().expect("recovers");

    let alone = start(dir.path(), 3);
    // Write more entries than were lost.
    for id in 10..20 {
        let epoch = register(&client, id, "local:broker").await.expect("registers");
        assert!(epoch > lost_epoch);
    }
    assert!(first_producer_id(&client, epoch).await > lost_ids);
    let now = watch(endpoints);
    eventually("the old watcher has the recovered metadata", || {
        let (old, new) = (metadata.image(), now.image());
        (old.index > last && old == new).then_some(())
    })
    .await;
    let after = metadata.image();
    assert!(after.topic_by_name("lost").is_none() && after.broker(BrokerId(8)).is_none());
    let (key, state) = after.partitions().next().expect("the topic that was kept");
    let known = before.partition(key).expect("known before");
    assert!(state.leader_epoch > known.leader_epoch && state.partition_epoch > known.partition_epoch);
    stop(alone).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_topic_with_remote_data_is_remembered_after_the_recovery() {
    let dir = tempfile::tempdir().expect("a directory");
    let start_tiered = |node: i32| {
        start_with(dir.path(), node, dir.path(), |config: &mut ControllerConfig| {
            let enabled = ("remote.log.storage.system.enable".to_owned(), "true".to_owned());
            config.core.settings.static_configs.extend([enabled]);
        })
    };
    let members: Vec<Member> = (1..=3).map(start_tiered).collect();
    let endpoints: Vec<String> = (1..=3).map(|node| socket(dir.path(), node).1).collect();
    let client = ControllerClient::new(Peers::new(), endpoints.clone());
    let epoch = register(&client, 7, "local:broker").await.expect("registers");
    unfence(&client, 7, epoch).await;
    let topic_id = Bytes::from_static(&[7; 16]);
    let creation = v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: "tiered".into(),
            partitions: 1,
            replication_factor: -1,
            configs: [("remote.storage.enable".to_owned(), "true".to_owned())].into(),
            topic_id: topic_id.clone(),
            ..Default::default()
        }],
        validate_only: false,
    };
    let created = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        creation,
        |mut stub, request| async move { stub.create_topics(request).await },
    );
    assert_eq!(created.await.expect("an answer").results[0].error, None);
    let deletion = v1::DeleteTopicsRequest {
        topics: vec![v1::TopicName {
            topic_id: topic_id.clone(),
            ..Default::default()
        }],
    };
    let deleted = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        deletion,
        |mut stub, request| async move { stub.delete_topics(request).await },
    );
    deleted.await.expect("an answer");
    for member in members {
        stop(member).await;
    }

    let open = |node: i32| SurvivingController::open(&dir.path().join(node.to_string())).expect("opens");
    let survivor = (1..=3)
        .max_by_key(|node| open(*node).last_entry())
        .expect("three");
    open(survivor).recover_alone().expect("recovers");
    let alone = start_tiered(survivor);
    let broker_epoch = register(&client, 7, "local:broker").await.expect("registers");
    let metadata = watch(endpoints);
    let removed = || -> Vec<String> {
        let image = metadata.image();
        image
            .removed_topics()
            .map(|topic| topic.name.to_string())
            .collect()
    };
    eventually("the topic is known", || (removed() == ["tiered"]).then_some(())).await;
    let report = v1::ForgetRemovedTopicsRequest {
        broker_id: 7,
        broker_epoch,
        topic_ids: vec![topic_id],
    };
    let forgotten = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        report,
        |mut stub, request| async move { stub.forget_removed_topics(request).await },
    );
    forgotten.await.expect("an answer");
    eventually("the topic is forgotten", || removed().is_empty().then_some(())).await;
    stop(alone).await;
}
