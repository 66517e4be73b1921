//! `strom mirror move-registry`, and what the other commands report about a schema registry.

use super::fake_broker::FakeBroker;
use super::mirror_clusters::{COPYING, MirrorCluster, OF_TOPIC, PROMOTED, StoredRecord, run};
use super::strom;
use crate::ExitCode;

const ORDERS: StoredRecord = (
    0,
    r#"{"keytype":"SCHEMA","subject":"orders-value","version":1,"magic":1}"#,
    Some(r#"{"subject":"orders-value","version":1,"id":7,"schema":"\"string\"","deleted":false}"#),
);
/// Has the same id as `ORDERS`.
const AUDIT: StoredRecord = (
    1,
    r#"{"keytype":"SCHEMA","subject":"audit-value","version":1,"magic":1}"#,
    Some(r#"{"subject":"audit-value","version":1,"id":7,"schema":"\"long\"","deleted":false}"#),
);
const MARK: (&str, &str, i8) = ("strom.schema.registry", "true", OF_TOPIC);

/// The source and this cluster, before the registry moves.
fn clusters() -> (MirrorCluster, MirrorCluster) {
    let mut here = MirrorCluster::with_registry("new", &[ORDERS]);
    (here.copy.state, here.copy.observed_ms, here.forwards_writes) = (COPYING, 60_000, true);
    (MirrorCluster::with_registry("old", &[ORDERS]), here)
}

#[tokio::test]
async fn a_move_continues_where_it_was_interrupted() {
    let steps = [
        "action 10 _schemas",
        "cleanup.policy=compact",
        "strom.schema.registry=true",
    ];
    for (state, is_marked, option, expected) in [
        (COPYING, false, "--yes", &steps[..]),
        (COPYING, false, "--dry-run", &[]),
        (PROMOTED, false, "--yes", &steps[1..]),
        (PROMOTED, false, "--dry-run", &[]),
        (PROMOTED, true, "--yes", &[]),
        (
            PROMOTED,
            true,
            "--back --yes",
            &["strom.schema.registry=", "action 6 _schemas"],
        ),
        (PROMOTED, true, "--back --dry-run", &[]),
        (COPYING, false, "--back --yes", &[]),
    ] {
        let (source, mut here) = clusters();
        here.copy.state = state;
        here.configs.extend(is_marked.then_some(MARK));
        let (ran, changes) = here
            .changed_by(&format!("move-registry old {option}"), source)
            .await;
        assert_eq!(ran.code, ExitCode::Ok, "{option}: {}", ran.err);
        assert_eq!(changes, expected, "{option}");
    }
}

#[tokio::test]
async fn the_topic_of_a_running_registry_is_not_promoted_by_its_name() {
    let (mut source, here) = clusters();
    source.configs.push(MARK);
    let command = "promote old --topics _schemas --yes";
    let (ran, changes) = here.changed_by(command, source).await;
    assert_eq!((ran.code, changes.len()), (ExitCode::Failed, 0), "{}", ran.err);
    assert!(ran.err.contains("still accepts changes"), "{}", ran.err);
}

#[tokio::test]
async fn the_topic_of_a_registry_is_promoted_without_its_source_only_by_force() {
    let (_, mut here) = clusters();
    let here = FakeBroker::start(move |call| here.serve(call)).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("missing");
    let line = format!(
        "mirror promote old --topics _schemas --yes --source-config {}",
        file.display()
    );
    let ran = strom(&here.address, &line, "").await;
    assert_eq!(ran.code, ExitCode::Failed, "{}", ran.err);
    assert!(ran.err.contains("whether the old registry"), "{}", ran.err);
    let ran = strom(&here.address, &format!("{line} --force"), "").await;
    assert!(ran.err.contains("promoted 1 topic"), "{}", ran.err);
}

#[tokio::test]
async fn a_move_that_could_lose_schemas_is_refused() {
    type Fault = fn(&mut MirrorCluster, &mut MirrorCluster);
    let faults: [(&str, Fault); 7] = [
        ("still has members", |source, _| {
            (source.groups, source.has_members) = (vec![("schema-registry", "classic", "sr")], true);
        }),
        ("still accepts changes", |source, _| source.configs.push(MARK)),
        ("in the last minute", |_, here| here.copy.written_ms = 500),
        ("the id 7", |source, _| source.records.push(AUDIT)),
        ("cannot read 1 record", |source, _| {
            source.records.push((1, "other", Some("x")));
        }),
        ("the same records", |_, here| {
            here.records = vec![(0, AUDIT.1, AUDIT.2)];
        }),
        ("min.insync.replicas is 1", |source, here| {
            source.configs.push(("min.insync.replicas", "2", OF_TOPIC));
            here.configs.push(("min.insync.replicas", "1", OF_TOPIC));
        }),
    ];
    for (text, fault) in faults {
        let (mut source, mut here) = clusters();
        fault(&mut source, &mut here);
        let (ran, changes) = here.changed_by("move-registry old --yes", source).await;
        assert_eq!(
            (ran.code, changes.len()),
            (ExitCode::Failed, 0),
            "{text}: {}",
            ran.err
        );
        assert!(ran.err.contains(text), "{text}: {}", ran.err);
    }
}

#[tokio::test]
async fn a_move_names_the_schemas_that_cannot_be_parsed() {
    let value = r#"{"subject":"orders-value","version":1,"id":7,"schema":"\"Missing\"","deleted":false}"#;
    let (mut source, mut here) = clusters();
    source.records = vec![(0, ORDERS.1, Some(value))];
    here.records.clone_from(&source.records);
    let ran = run("move-registry old --dry-run", source, here).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert!(ran.err.contains("version 1 of orders-value"), "{}", ran.err);
}

#[tokio::test]
async fn a_registry_without_the_mark_or_with_an_ambiguous_id_is_an_obstacle() {
    for (records, is_marked, expected) in [
        (&[ORDERS][..], true, &[][..]),
        (&[ORDERS], false, &["registry_not_moved", "not_checked"]),
        (&[ORDERS, AUDIT], true, &["schema_ids_conflict"]),
    ] {
        let mut here = MirrorCluster::with_registry("new", records);
        here.configs.extend(is_marked.then_some(MARK));
        let ran = run(
            "check old -o json",
            MirrorCluster::with_registry("old", records),
            here,
        )
        .await;
        let report: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
        let obstacles = report["obstacles"].as_array().unwrap().iter();
        let kinds: Vec<&str> = obstacles.map(|one| one["kind"].as_str().unwrap()).collect();
        assert_eq!(kinds, expected, "{}", ran.out);
    }
}

#[tokio::test]
async fn a_plan_names_ids_that_mean_another_schema_here() {
    for (own, is_named) in [(ORDERS, false), (AUDIT, true)] {
        let ran = run(
            "plan old",
            clusters().0,
            MirrorCluster::with_registry("new", &[own]),
        )
        .await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert_eq!(
            ran.out.contains("old registry: 7 (audit-value)"),
            is_named,
            "{}",
            ran.out
        );
    }
}

#[tokio::test]
async fn a_failover_of_any_topic_shows_the_lag_of_the_schemas() {
    let (_, mut here) = clusters();
    here.mirrored.push("orders");
    (
        here.copy.end_offset,
        here.copy.source_end_offset,
        here.copy.lag_ms,
    ) = (1, 3, 9_000);
    let broker = FakeBroker::start(move |call| here.serve(call)).await;
    let ran = strom(
        &broker.address,
        "mirror failover old --topics orders --dry-run",
        "",
    )
    .await;
    let text = "_schemas lacks at least 2 records, and was last complete 9 s ago";
    assert!(ran.err.contains(text), "{}", ran.err);
}

#[tokio::test]
async fn no_mirror_is_created_if_its_ids_mean_other_schemas_here() {
    for (own, option, code, created) in [
        (ORDERS, "", ExitCode::Ok, 1),
        (AUDIT, "", ExitCode::Failed, 0),
        (AUDIT, " --no-schema-check", ExitCode::Ok, 1),
    ] {
        let line = format!("create old --yes --no-acls --no-quotas{option}");
        let here = MirrorCluster::with_registry("new", &[own]);
        let (ran, changes) = here.changed_by(&line, clusters().0).await;
        assert_eq!((ran.code, changes.len()), (code, created), "{}", ran.err);
    }
}

#[tokio::test]
async fn late_records_get_a_warning_if_this_registry_lacks_ids_of_the_source() {
    for (own, is_warned) in [(&[ORDERS][..], false), (&[AUDIT], true), (&[], true)] {
        let (mut source, mut here) = (clusters().0, MirrorCluster::with_registry("new", own));
        source.topics.push(("orders", 1));
        here.topics.push(("orders", 1));
        here.mirrored = vec!["orders"];
        (here.copy.state, here.copy.promoted_offset) = (PROMOTED, 0);
        let ran = run("append-late old --all --dry-run", source, here).await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert_eq!(ran.err.contains("7 (orders-value)"), is_warned, "{}", ran.err);
    }
}

#[tokio::test]
async fn the_ids_of_a_deleted_topic_still_count() {
    for (highest_id, code) in [(0, ExitCode::Ok), (3, ExitCode::Failed)] {
        let mut here = MirrorCluster::with_registry("new", &[]);
        (here.topics, here.highest_schema_id) = (Vec::new(), highest_id);
        let ran = run("create old --yes --no-acls --no-quotas", clusters().0, here).await;
        assert_eq!(ran.code, code, "{}", ran.err);
    }
}

#[tokio::test]
async fn a_hidden_topic_does_not_count_as_a_registry_without_schemas() {
    let mut here = MirrorCluster::with_registry("new", &[]);
    (here.topics, here.hides) = (Vec::new(), Some(strom_kafka_codec::ApiKey::Metadata));
    let ran = run("create old --yes --no-acls --no-quotas", clusters().0, here).await;
    assert!(ran.err.contains("cannot be compared"), "{}", ran.err);
}
