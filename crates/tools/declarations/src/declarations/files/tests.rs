//! Resources as Kubernetes lists them, and as tools render them.

use strom_security::Principal;
use strom_security::acl::{AclBinding, Operation, PatternType, Permission, ResourceType};

use super::*;
use crate::cluster_state::{ClusterState, TopicState};
use crate::comparison::{Comparison, PruneKind};

fn read(text: &str) -> Result<Declarations, Error> {
    Declarations::of_files(&[("a.yaml".to_owned(), text.to_owned())])
}

/// An item of a list from Kubernetes, which declares `year` partitions.
fn listed(name: &str, topic: &str, year: u32, metadata: &str) -> String {
    format!(
        "- kind: KafkaTopic\n  metadata: {{name: {name}, creationTimestamp: '{year}-01-01T00:00:00Z', {metadata}}}\n  \
         spec: {{topicName: {topic}, partitions: {year}}}\n"
    )
}

fn partitions(items: &[String]) -> Vec<String> {
    let declared = read(&format!("kind: List\nitems:\n{}", items.concat())).unwrap();
    assert_eq!(
        declared.topics.len() + declared.notes.len(),
        items.len(),
        "{:?}",
        declared.notes
    );
    let topics = declared.topics.iter();
    topics
        .map(|(name, topic)| format!("{name} {}", topic.value.partitions.as_ref().unwrap().value))
        .collect()
}

const UNMANAGED: &str = "annotations: {strimzi.io/managed: 'false'}";
const PAUSED: &str = "annotations: {strimzi.io/pause-reconciliation: 'true'}";

#[test]
fn the_resource_that_the_operator_chooses_is_applied() {
    let (old, new) = (listed("z", "orders", 2020, ""), listed("a", "orders", 2021, ""));
    assert_eq!(partitions(&[new.clone(), old.clone()]), ["orders 2020"]);
    let applied = new.clone() + "  status: {topicName: orders}\n";
    assert_eq!(partitions(&[applied, old]), ["orders 2021"]);
    for metadata in [UNMANAGED, "deletionTimestamp: '2022-01-01T00:00:00Z'"] {
        assert_eq!(
            partitions(&[listed("z", "orders", 2020, metadata), new.clone()]),
            ["orders 2021"]
        );
    }
    let renamed = listed("r", "sales", 2020, "") + "  status: {topicName: before}\n";
    let internal = listed("i", "__consumer_offsets", 2020, "");
    assert!(
        partitions(&[
            listed("z", "orders", 2020, PAUSED),
            new.clone(),
            renamed,
            internal
        ])
        .is_empty()
    );

    let of_other_cluster = listed("z", "orders", 2020, "labels: {strimzi.io/cluster: other}");
    assert!(
        read(&(new + of_other_cluster.as_str()))
            .unwrap_err()
            .to_string()
            .contains("declared twice")
    );
}

#[test]
fn the_topics_and_users_of_skipped_resources_are_not_pruned() {
    let text = listed("audit", "audit", 2020, UNMANAGED)
        + format!("- {{kind: KafkaUser, metadata: {{name: bob, {PAUSED}}}}}").as_str();
    let mut current = ClusterState::default();
    for name in ["audit", "other"] {
        current.topics.insert(name.to_owned(), TopicState::default());
    }
    current.acls.insert(AclBinding {
        resource_type: ResourceType::Topic,
        resource_name: "audit".to_owned(),
        pattern_type: PatternType::Literal,
        principal: Principal::user("CN=bob"),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    });
    let entity = vec![("user".to_owned(), Some("bob".to_owned()))];
    current
        .quotas
        .insert(entity, [("producer_byte_rate".to_owned(), 5.0)].into());
    let declared = read(&text).unwrap();
    let comparison = Comparison {
        declared: &declared,
        current: &current,
        prune: &[PruneKind::Topics, PruneKind::Acls, PruneKind::Quotas],
        set_passwords: false,
    };
    assert_eq!(comparison.plan().lines(), ["- topic other", "1 to delete"]);
}

#[test]
fn other_kinds_are_skipped_but_typos_are_not() {
    let with = |version: &str, kind: &str| read(&format!("apiVersion: {version}\nkind: {kind}\ndata: {{}}"));
    for (version, kind) in [("kafka.strimzi.io/v1", "KafkaConnect"), ("v1", "Secret")] {
        assert_eq!(
            with(version, kind).unwrap().notes,
            [format!("a.yaml:1: skipped a resource of kind {kind}")]
        );
    }
    for (version, kind) in [
        ("kafka.strimzi.io/v1", "Topic"),
        ("v1", "KafkaTopics"),
        ("", "Topic"),
    ] {
        assert!(with(version, kind).is_err(), "{version} {kind}");
    }
}

#[test]
fn all_invalid_resources_are_reported_at_once() {
    let error = read("kind: KafkaTopic\n---\nkind: KafkaQuota\n").unwrap_err();
    assert_eq!(
        error.to_string(),
        "a.yaml:1: metadata is missing\na.yaml:3: spec is missing"
    );
}

#[test]
fn rendered_values_mean_the_same_as_in_kubernetes() {
    let text = "
kind: KafkaTopic
metadata: {name: a, labels: {strimzi.io/cluster: main}}
spec:
  partitions: 3.0
  config: {<<: &defaults {retention.ms: 6.048e+08, segment.ms: 1}, segment.ms: null, preallocate: off}
";
    let spec =
        serde_json::json!({"partitions": 3, "config": {"retention.ms": 6.048e8, "preallocate": false}});
    let planned = |declared: &Declarations| {
        let comparison = Comparison {
            declared,
            current: &ClusterState::default(),
            prune: &[],
            set_passwords: false,
        };
        comparison.plan().lines()
    };
    let of_operator = Declarations::of_resource(TOPIC, "a", &spec).unwrap();
    assert_eq!(planned(&read(text).unwrap()), planned(&of_operator));
    let without_operator = read(&text.replace("strimzi.io/cluster", "team"));
    assert!(
        without_operator
            .unwrap_err()
            .to_string()
            .contains("segment.ms has no value")
    );
}
