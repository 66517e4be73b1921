//! `strom mirror plan` names what is not copied, and what a mirror cannot promise.

use strom_kafka_codec::ApiKey;

use super::mirror_clusters::{MirrorCluster, OF_BROKER, OF_DEFAULT, OF_GROUP, OF_TOPIC, run};
use crate::ExitCode;

fn empty() -> MirrorCluster {
    MirrorCluster {
        topics: Vec::new(),
        levels: (10, 10),
        ..MirrorCluster::new("new")
    }
}

async fn assert_named(source: MirrorCluster, here: MirrorCluster, texts: &[&str]) {
    let ran = run("plan old", source, here).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    for text in texts {
        assert!(ran.out.contains(text), "{text}:\n{}", ran.out);
    }
}

#[tokio::test]
async fn an_ordinary_plan_has_no_tasks() {
    let ran = run("plan old -o json", MirrorCluster::new("old"), empty()).await;
    let plan: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    assert_eq!(plan["groups"], 1);
    assert_eq!(plan["group_types"][0]["type"], "classic");
    assert!(plan["topics"][0]["problem"].is_null());
    assert_eq!(plan["tasks"], serde_json::json!([]));
    assert_eq!(plan["notes"].as_array().unwrap().len(), 2, "{}", ran.out);
}

#[tokio::test]
async fn a_low_feature_level_is_a_task() {
    let here = MirrorCluster {
        levels: (10, 9),
        ..empty()
    };
    assert_named(MirrorCluster::new("old"), here, &["below strom.version 10"]).await;
}

#[tokio::test]
async fn changed_and_omitted_configs_are_named() {
    let source = MirrorCluster {
        configs: vec![
            ("delete.retention.ms", "-1", OF_DEFAULT),
            ("segment.bytes", "102400", OF_TOPIC),
            ("write.caching", "true", OF_TOPIC),
            ("min.insync.replicas", "2", OF_TOPIC),
            ("unclean.leader.election.enable", "true", OF_DEFAULT),
            ("message.format.version", "0.10.2-IV0", OF_DEFAULT),
        ],
        ..MirrorCluster::new("old")
    };
    let texts = [
        "without write.caching; with another segment.bytes",
        "delete.retention.ms=-1 becomes 9223372036854775807",
        "segment.bytes=102400 becomes 1048576",
        "min.insync.replicas=2 is not copied",
        "below min.insync.replicas",
        "unclean leader elections",
        "does not report retention.ms",
        "before Kafka 0.11 cannot be copied: orders",
    ];
    assert_named(source, empty(), &texts).await;
}

#[tokio::test]
async fn groups_are_named_by_type() {
    let source = MirrorCluster {
        groups: vec![
            ("jobs", "share", "share"),
            ("sinks", "classic", "connect"),
            ("manual", "", ""),
        ],
        configs: vec![
            ("share.delivery.count.limit", "999", OF_GROUP),
            ("share.other", "1", OF_GROUP),
        ],
        ..MirrorCluster::new("old")
    };
    let here = MirrorCluster {
        group_level: 0,
        ..empty()
    };
    let texts = [
        "1 share group, with start offsets and group configs: jobs",
        "1 connect group",
        "only if the mirror's user has ClusterAction: jobs",
        "finished records again if they return: jobs",
        "before you start them here: manual",
        "these share groups cannot start here: jobs",
        "share.delivery.count.limit must be less",
        "Unknown group config name: share.other",
    ];
    assert_named(source, here, &texts).await;
}

#[tokio::test]
async fn limits_of_the_source_are_named() {
    let source = MirrorCluster {
        id: None,
        topics: vec![
            ("orders", 1),
            ("__amazon_msk_canary", 1),
            ("__consumer_offsets", 1),
        ],
        log_end: -1,
        is_restricted: true,
        lacking_apis: vec![ApiKey::WriteTxnMarkers, ApiKey::ListTransactions],
        ..MirrorCluster::new("old")
    };
    let texts = [
        "no cluster id",
        "internal topics are not copied: __amazon_msk_canary\n",
        "replica id -2",
        "WriteTxnMarkers",
        "Alter and ClusterAction",
        "check the ACLs of the source by hand",
        "check the sizes of the topics by hand",
        "check the transactional ids by hand",
    ];
    assert_named(source, empty(), &texts).await;
    assert_named(empty(), empty(), &["this same cluster"]).await;
}

#[tokio::test]
async fn only_topics_outside_the_mirror_are_left_out() {
    let with_clicks = |id| MirrorCluster {
        topics: vec![("clicks", 1), ("orders", 1)],
        ..MirrorCluster::new(id)
    };
    let ran = run("plan old -o json", with_clicks("old"), with_clicks("new")).await;
    let plan: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    assert_eq!(plan["topics"][0]["problem"], "exists here, and is left out");
    assert!(plan["topics"][1]["problem"].is_null(), "{}", ran.out);
}

#[tokio::test]
async fn misspelled_patterns_and_a_missing_authorizer_are_tasks() {
    let source = MirrorCluster {
        has_acls: true,
        ..MirrorCluster::new("old")
    };
    let ran = run("plan old --topics ord.*,klicks --groups biling", source, empty()).await;
    for text in [
        "no topic of the source: klicks\n",
        "no group of the source: biling\n",
        "set authorizer.class.name",
    ] {
        assert!(ran.out.contains(text), "{text}:\n{}", ran.out);
    }
}

#[tokio::test]
async fn a_group_that_runs_here_already_is_named() {
    let here = MirrorCluster {
        has_members: true,
        ..empty()
    };
    assert_named(
        MirrorCluster::new("old"),
        here,
        &["leave them out with --exclude-groups: billing"],
    )
    .await;
}

#[tokio::test]
async fn lists_that_may_be_incomplete_are_named() {
    for (key, text) in [
        (ApiKey::Metadata, "describe all topics"),
        (ApiKey::DescribeTransactions, "describe all transactional ids"),
    ] {
        let source = MirrorCluster {
            hides: Some(key),
            ..MirrorCluster::new("old")
        };
        assert_named(source, empty(), &[text]).await;
    }
}

#[tokio::test]
async fn lower_limits_for_groups_are_named() {
    let mut source = MirrorCluster::new("old");
    source.configs.extend([
        ("offset.metadata.max.bytes", "65536", OF_BROKER),
        ("offsets.retention.minutes", "60", OF_BROKER),
        ("group.max.size", "many", OF_BROKER),
    ]);
    let ran = run("plan old -o json", source, empty()).await;
    let plan: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    let task = "raise offset.metadata.max.bytes from 4096 to the source's 65536";
    assert_eq!(plan["tasks"], serde_json::json!([task]));
}

#[tokio::test]
async fn the_steps_to_move_a_schema_registry_are_named() {
    let source = MirrorCluster {
        topics: vec![("_schemas", 1), ("orders", 1)],
        ..MirrorCluster::new("old")
    };
    assert_named(
        source,
        empty(),
        &["1. mirror _schemas", "strom mirror move-registry old"],
    )
    .await;
}
