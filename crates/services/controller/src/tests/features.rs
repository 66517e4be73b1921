//! Tests of the feature level while controllers have different versions.

use std::collections::BTreeMap;

use strom_grpc_client::{CallError, ControllerClient, MetadataCache, MetadataWatcher, Peers, RetrySafety};
use strom_metadata::{FeatureRange, STROM_VERSION, SUPPORTED_FEATURES};
use strom_proto::v1;
use strom_proto::v1::feature_update::UpgradeType;
use strom_tasks::Shutdown;
use strom_types::{BrokerId, ErrorCode, MetadataOffset};
use tokio::time::{Instant, sleep};

use super::quorum::{Member, start, start_with, stop};
use super::{LIMIT, Node, create, eventually, register, socket, unfence};

/// The features of a controller that reports none.
const FIRST_RELEASE: FeatureRange = FeatureRange { min: 0, max: 0 };

async fn set_level(client: &ControllerClient, level: i32) -> Result<u64, CallError> {
    let request = v1::UpdateFeaturesRequest {
        updates: vec![v1::FeatureUpdate {
            name: STROM_VERSION.into(),
            level,
            upgrade_type: UpgradeType::Upgrade.into(),
        }],
        validate_only: false,
    };
    let call = client.call(
        LIMIT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.update_features(request).await },
    );
    call.await.map(|reply| reply.metadata_offset)
}

#[tokio::test]
async fn a_new_cluster_begins_at_the_newest_level() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path());
    let level = eventually("a name", || {
        let image = node.metadata.image();
        (!image.cluster_id().is_empty()).then(|| image.feature_level())
    });
    assert_eq!(level.await, SUPPORTED_FEATURES.max);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_level_is_raised_only_after_all_controllers_are_upgraded() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let old = |node| start_with(dir, node, dir, |config| config.features = FIRST_RELEASE);
    let mut members: BTreeMap<i32, Member> = [(1, start(dir, 1)), (2, start(dir, 2)), (3, old(3))].into();
    let peers = Peers::new();
    let client = ControllerClient::new(peers.clone(), (1..=3).map(|node| socket(dir, node).1).collect());
    let stop_watches = Shutdown::new();
    let mut watching = Vec::new();
    let mut watch = |node| -> MetadataCache {
        let near = ControllerClient::new(peers.clone(), vec![socket(dir, node).1]);
        let (watcher, metadata) = MetadataWatcher::new(near, "test".into());
        watching.push(tokio::spawn(watcher.run(stop_watches.clone())));
        metadata
    };
    let caches = [1, 2].map(&mut watch);
    let epoch = register(&client, 7, "local:broker").await.expect("registers");
    unfence(&client, 7, epoch).await;
    let made = create(&client, "t", 2).await;
    for cache in &caches {
        assert!(cache.wait_for(MetadataOffset(made.metadata_offset), LIMIT).await);
        assert_eq!(cache.image().feature_level(), 1);
    }
    let refused = set_level(&client, 2).await.expect_err("controller 3 is too old");
    assert_eq!(refused.code(), ErrorCode::InvalidUpdateVersion);
    assert!(
        refused.to_string().contains("controller 3 (supports 1 to 1)"),
        "{refused}"
    );

    stop(members.remove(&3).expect("runs")).await;
    members.insert(3, start(dir, 3));
    let deadline = Instant::now() + LIMIT;
    let raised = loop {
        match set_level(&client, 2).await {
            Ok(index) => break index,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        sleep(std::time::Duration::from_millis(20)).await;
    };

    // The registration of a new broker process is an event from which each controller derives the partitions.
    let epoch = register(&client, 7, "local:broker")
        .await
        .expect("registers again");
    let last = MetadataOffset(u64::try_from(epoch).expect("an index"));
    assert!(last.get() > raised);
    let third = watch(3);
    for cache in caches.iter().chain([&third]) {
        assert!(cache.wait_for(last, LIMIT).await);
        let image = cache.image();
        assert_eq!((image.feature_level(), image.level_in_use()), (2, 2));
        let topic = image.topic_by_name("t").expect("exists");
        assert!(
            topic
                .partitions
                .values()
                .all(|state| state.leader != Some(BrokerId(7)))
        );
    }
    stop_watches.trigger("test");
    for watch in watching {
        watch.await.expect("no panic").expect("ends in order");
    }
    for member in members.into_values() {
        stop(member).await;
    }
}
