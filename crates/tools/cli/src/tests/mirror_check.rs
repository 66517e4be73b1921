//! `strom mirror check` decides whether the source cluster can be switched off.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_producers_response::ProducerState;

use super::mirror_clusters::{COPYING, MirrorCluster, OF_DEFAULT, OF_TOPIC, run};
use crate::ExitCode;

/// Changes the source and this cluster.
type Fault = fn(&mut MirrorCluster, &mut MirrorCluster);

const FAULTS: [(&str, &str, Fault); 22] = [
    ("topics_not_copied", "clicks", |source, _| {
        source.topics.push(("clicks", 1));
    }),
    ("topics_not_promoted", "orders (COPYING)", |_, here| {
        here.copy.state = 0;
    }),
    ("topics_diverged", "orders", |_, here| here.copy.state = 6),
    ("records_missing", "orders-0", |source, _| source.log_end = 101),
    ("records_missing", "orders-0", |_, here| {
        here.copy.late_records = 1;
    }),
    ("direct_writes", "orders", |_, here| here.copy.written_ms = 500),
    ("open_transactions", "producer 7 in orders", |source, _| {
        source.producers.push(ProducerState {
            producer_id: 7,
            current_txn_start_offset: 90,
            ..Default::default()
        });
    }),
    ("active_groups", "billing", |source, _| source.has_members = true),
    ("groups_not_copied", "billing", |_, here| here.committed = -1),
    (
        "offsets_behind",
        "billing (orders-0 is at 40 instead of 50)",
        |_, here| here.committed = 40,
    ),
    (
        "offsets_behind",
        "jobs (orders-0 is at 49 instead of 59)",
        |source, _| {
            source.groups = vec![("jobs", "share", "share")];
            source.committed = 60;
        },
    ),
    (
        "configs_differ",
        "orders (retention.ms is 5 instead of 1000)",
        |_, here| {
            here.configs = vec![("retention.ms", "5", OF_DEFAULT)];
        },
    ),
    (
        "configs_differ",
        "orders (confluent.value.schema.validation is false instead of true)",
        |source, here| {
            source
                .configs
                .push(("confluent.value.schema.validation", "true", OF_TOPIC));
            here.configs
                .push(("confluent.value.schema.validation", "false", OF_DEFAULT));
        },
    ),
    (
        "less_durable",
        "orders (min.insync.replicas is 1 instead of 2)",
        |source, here| {
            source.configs.push(("min.insync.replicas", "2", OF_TOPIC));
            here.configs.push(("min.insync.replicas", "1", OF_DEFAULT));
        },
    ),
    (
        "not_checked",
        "topics that the user may not describe",
        |source, _| {
            source.hides = Some(ApiKey::Metadata);
        },
    ),
    (
        "not_checked",
        "transactional ids that the user may not describe",
        |source, _| {
            source.hides = Some(ApiKey::DescribeTransactions);
        },
    ),
    (
        "not_checked",
        "topics that the user may not describe",
        |source, here| {
            (source.has_acls, here.has_acls) = (true, true);
            source.hidden_prefix = Some("audit-");
        },
    ),
    (
        "not_checked",
        "groups that the user may not describe",
        |source, _| source.is_restricted = true,
    ),
    ("not_checked", "another cluster than old", |source, _| {
        source.id = Some("third");
    }),
    ("acls_missing", "User:alice", |source, _| source.has_acls = true),
    ("not_checked", "ACLs", |source, _| source.is_restricted = true),
    ("not_checked", "this same cluster", |source, here| {
        source.id = here.id;
    }),
];

#[tokio::test]
async fn the_source_is_not_needed_after_a_complete_migration() {
    let ahead = MirrorCluster {
        committed: 110,
        high_watermark: 120,
        ..MirrorCluster::new("new")
    };
    let ran = run("check old --require-ready", MirrorCluster::new("old"), ahead).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}{}", ran.out, ran.err);
    assert_eq!(
        ran.out.lines().last(),
        Some("ready: the source cluster can be switched off")
    );
    assert!(ran.out.contains("group configs are not compared"), "{}", ran.out);
}

#[tokio::test]
async fn each_obstacle_changes_the_verdict_and_only_on_request_the_exit_code() {
    for (kind, name, fault) in FAULTS {
        let (mut source, mut here) = (MirrorCluster::new("old"), MirrorCluster::new("new"));
        fault(&mut source, &mut here);
        let ran = run("check old -o json", source.clone(), here.clone()).await;
        assert_eq!(ran.code, ExitCode::Ok, "{kind}: {}", ran.err);
        let report: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
        let obstacles = report["obstacles"].as_array().unwrap();
        assert_eq!(obstacles.len(), 1, "{kind}: {}", ran.out);
        assert_eq!(obstacles[0]["kind"], kind);
        assert!(obstacles[0]["names"].to_string().contains(name), "{}", ran.out);
        assert_eq!(report["is_ready"], false);
        let ran = run("check old --require-ready", source, here).await;
        assert_eq!(ran.code, ExitCode::Unhealthy, "{kind}");
        assert!(ran.out.lines().last().unwrap().starts_with("not ready"));
    }
}

#[tokio::test]
async fn acls_that_the_source_has_revoked_are_named_but_are_no_obstacle() {
    for (has_authorizer, has_acls, is_named) in
        [(true, false, true), (true, true, false), (false, false, false)]
    {
        let (mut source, mut here) = (MirrorCluster::new("old"), MirrorCluster::new("new"));
        (source.has_authorizer, source.has_acls, here.has_acls) = (has_authorizer, has_acls, true);
        let ran = run("check old --require-ready", source, here).await;
        assert_eq!(ran.code, ExitCode::Ok, "{}{}", ran.out, ran.err);
        let names_the_acl = ran.out.contains("stay in force") && ran.out.contains("User:alice");
        assert_eq!(names_the_acl, is_named, "{}", ran.out);
    }
}

#[tokio::test]
async fn a_check_of_some_topics_has_no_verdict_for_the_whole_source() {
    let mut source = MirrorCluster::new("old");
    source.topics.push(("clicks", 1));
    let ran = run(
        "check old --topics orders --require-ready",
        source,
        MirrorCluster::new("new"),
    )
    .await;
    assert_eq!(ran.code, ExitCode::Ok, "{}{}", ran.out, ran.err);
    assert!(
        ran.out.ends_with("but --topics leaves out 1 topic\n"),
        "{}",
        ran.out
    );
}

#[tokio::test]
async fn a_key_that_only_the_source_has_deleted_is_a_difference() {
    let compacted = |id, records| {
        let mut cluster = MirrorCluster::new(id);
        cluster.configs = vec![("cleanup.policy", "compact", OF_TOPIC)];
        (cluster.records, cluster.copy.state) = (records, COPYING);
        cluster
    };
    let (open, closed, last) = ((0, "a", Some("open")), (1, "a", None), (2, "b", Some("open")));
    for (copied, code) in [
        (vec![open, closed, last], ExitCode::Ok),
        (vec![open, last], ExitCode::Failed),
    ] {
        let ran = run(
            "check old",
            compacted("old", vec![last]),
            compacted("new", copied),
        )
        .await;
        assert_eq!(ran.code, code, "{}{}", ran.out, ran.err);
        let text = "orders-0 differs in the last value of 1 key, first at offset 0";
        assert_eq!(ran.out.contains(text), code == ExitCode::Failed, "{}", ran.out);
    }
}

#[tokio::test]
async fn groups_whose_consumers_do_not_join_are_named() {
    let (mut source, mut here) = (MirrorCluster::new("old"), MirrorCluster::new("new"));
    source.groups = vec![("flink", "classic", ""), ("billing", "classic", "")];
    here.groups.push(("flink", "classic", ""));
    let ran = run("check old", source, here).await;
    assert!(ran.out.contains("they do not join: flink\n"), "{}", ran.out);
}
