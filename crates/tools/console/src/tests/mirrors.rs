//! Tests the list of mirrors.

use axum::http::StatusCode;
use serde_json::json;
use strom_kafka_client::admin::mirrors::{CopyState, MIRRORS_LEVEL};
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::DescribeMirrorsResponse;
use strom_kafka_codec::messages::describe_mirrors_response::{
    DescribedMirror, MirrorGroup, MirrorPartition, MirrorProblem, MirrorTopic,
};

use super::fake_broker::{FakeBroker, api_versions};
use super::fake_cluster::{Records, answer, start};
use super::{Browser, config};

fn mirror() -> DescribedMirror {
    let partition = |state: CopyState, end_offset, lag_ms, detail: &'static str| MirrorPartition {
        state: state as i8,
        source_start_offset: 0,
        source_end_offset: 100,
        end_offset,
        lag_ms,
        detail: detail.into(),
        ..Default::default()
    };
    let topic = |name: &'static str, partitions| MirrorTopic {
        topic: name.into(),
        partitions,
    };
    let group = |name: &'static str, is_here, waits_for: &'static str| MirrorGroup {
        group_id: name.into(),
        is_here,
        waits_for: waits_for.into(),
        group_type: Some("consumer".into()),
        is_on_both_sides: name == "shipping",
    };
    let problem = |broker_id| MirrorProblem {
        broker_id,
        subject: "payments".into(),
        message: "a topic with this name exists here".into(),
        is_unanswered: false,
    };
    let failed = partition(CopyState::Failed, 50, 95_000, "the source has lost records");
    let waiting = partition(CopyState::Copying, 100, 0, "no answer");
    DescribedMirror {
        name: "old".into(),
        is_standby: true,
        source_cluster_id: Some("kafka".into()),
        mirror_topics: vec![
            topic("audit", vec![partition(CopyState::Copying, 97, 200, "")]),
            topic("orders", vec![failed, waiting]),
        ],
        mirror_groups: vec![
            group("audit", true, ""),
            group("billing", false, ""),
            group("reports", false, "its members at the source"),
            group("shipping", true, ""),
        ],
        problems: vec![problem(1), problem(2)],
        ..Default::default()
    }
}

async fn cluster_with_mirror() -> FakeBroker {
    let mut versions = api_versions();
    versions.finalized_features[0].max_version_level = MIRRORS_LEVEL;
    FakeBroker::start(move |call| match call.key {
        ApiKey::ApiVersions => call.reply(&versions),
        ApiKey::DescribeMirrors => call.reply(&DescribeMirrorsResponse {
            mirrors: vec![mirror()],
            ..Default::default()
        }),
        _ => answer(&Records::new(), call),
    })
    .await
}

#[tokio::test]
async fn failed_topics_and_waiting_groups_come_first() {
    let broker = cluster_with_mirror().await;
    let mut browser = Browser::open(config(&broker.address));
    let (_, list) = browser.get("/api/mirrors?sort=state&order=desc").await;
    let mirror = &list["mirrors"][0];
    assert_eq!(mirror["states"], json!({"FAILED": 1, "MIRRORING": 1}));
    assert_eq!(
        json!([mirror["lag_records"], mirror["lag_seconds"]]),
        json!([53, 95])
    );
    let topic = &mirror["topics"]["items"][0];
    assert_eq!(
        json!([topic["topic"], topic["copied_percent"], topic["detail"]]),
        json!(["orders", 75, "the source has lost records"])
    );
    let groups = mirror["groups"]["items"].as_array().unwrap();
    let groups: Vec<_> = groups.iter().map(|group| &group["group"]).collect();
    assert_eq!(groups, ["shipping", "reports", "billing", "audit"]);
    assert_eq!(
        json!([mirror["is_standby"], mirror["source_cluster_id"]]),
        json!([true, "kafka"])
    );
    assert_eq!(
        mirror["problems"],
        json!([{"subject": "payments", "message": "a topic with this name exists here", "brokers": [1, 2]}])
    );
}

#[tokio::test]
async fn a_search_does_not_change_the_figures() {
    let broker = cluster_with_mirror().await;
    let mut browser = Browser::open(config(&broker.address));
    let (_, list) = browser.get("/api/mirrors?search=aud").await;
    let mirror = &list["mirrors"][0];
    assert_eq!(mirror["topics"]["total"], 1);
    assert_eq!(mirror["lag_records"], 53);
    let audit = json!({
        "group": "audit", "group_type": "consumer", "is_here": true, "is_on_both_sides": false, "waits_for": null
    });
    assert_eq!(
        mirror["groups"],
        json!({"total": 4, "here": 2, "on_both_sides": 1, "matching": 1, "items": [audit]})
    );
}

#[tokio::test]
async fn clusters_without_the_feature_are_not_asked() {
    let broker = start(Records::new()).await;
    let (status, list) = Browser::open(config(&broker.address)).get("/api/mirrors").await;
    assert_eq!((status, &list["mirrors"]), (StatusCode::OK, &json!([])));
    assert_eq!(broker.count(ApiKey::DescribeMirrors), 0);
}
