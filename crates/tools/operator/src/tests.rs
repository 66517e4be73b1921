//! Tasks, declarations, Secrets and statuses for given resources.

use serde_json::{Value, json};
use strom_declarations::{Change, ClusterState, Declarations, Plan, TopicState};
use strom_kafka_client::admin::users::Credential;
use strom_security::Principal;
use strom_security::acl::{AclBinding, Operation, PatternType, Permission, ResourceType, WILDCARD};
use strom_security::scram::ScramMechanism;

use crate::kind::ResourceKind::{self, Topics, Users};
use crate::kubernetes::{ByteString, Object, Secret};
use crate::status::{Failure, Outcome, Reason};
use crate::task::{Policy, Task};
use crate::{secret, spec};

fn policy() -> Policy {
    Policy {
        cluster: "main".to_owned(),
        deletes_topics: true,
        reserved_users: vec!["admin".to_owned(), "CN=robot".to_owned()],
    }
}

/// A resource of the cluster `main` that was created in this year.
fn resource(name: &str, year: u32, spec: &Value) -> Object {
    let metadata = json!({
        "name": name, "uid": format!("{name}-{year}"), "generation": 3,
        "creationTimestamp": format!("{year}-01-01T00:00:00Z"), "labels": {"strimzi.io/cluster": "main"},
    });
    serde_json::from_value(json!({"apiVersion": "kafka.strimzi.io/v1", "metadata": metadata, "spec": spec}))
        .unwrap()
}

fn for_orders(name: &str, year: u32) -> Object {
    resource(name, year, &json!({"topicName": "orders"}))
}

fn applied(mut resource: Object) -> Object {
    resource.metadata.finalizers = Some(vec![policy().finalizer()]);
    resource.status = json!({"topicName": "orders"});
    resource
}

fn deleted(mut resource: Object) -> Object {
    resource.metadata.deletion_timestamp = resource.metadata.creation_timestamp.clone();
    resource
}

fn annotated(mut resource: Object, key: &str, value: &str) -> Object {
    resource.metadata.annotations = Some([(format!("strimzi.io/{key}"), value.to_owned())].into());
    resource
}

fn tasks(kind: ResourceKind, resources: &[Object]) -> Vec<String> {
    let brief = |task| match task {
        Task::Apply(name) => format!("apply {name}"),
        Task::Delete(name) => format!("delete {name}"),
        Task::Refuse(failure) => format!("{:?}", failure.reason),
        other => format!("{other:?}"),
    };
    policy().tasks(kind, resources).into_iter().map(brief).collect()
}

fn changes(plan: &Plan) -> Vec<String> {
    assert!(plan.refusals.is_empty(), "{:?}", plan.refusals);
    plan.changes.iter().map(Change::summary).collect()
}

#[test]
fn the_resource_that_applied_a_topic_keeps_it_and_otherwise_the_oldest_gets_it() {
    let (old, new) = (for_orders("z", 2020), for_orders("a", 2021));
    assert_eq!(
        tasks(Topics, &[new.clone(), old.clone()]),
        ["ResourceConflict", "apply orders"]
    );
    assert_eq!(
        tasks(Topics, &[applied(new.clone()), old.clone()]),
        ["apply orders", "ResourceConflict"]
    );
    let paused = annotated(old.clone(), "pause-reconciliation", "true");
    assert_eq!(
        tasks(Topics, &[new.clone(), paused]),
        ["ResourceConflict", "ReportPaused"]
    );
    let unmanaged = annotated(applied(old.clone()), "managed", "false");
    assert_eq!(
        tasks(Topics, &[new.clone(), unmanaged]),
        ["apply orders", "ReportUnmanaged"]
    );
    let mut foreign = applied(old);
    foreign.metadata.labels = None;
    assert_eq!(tasks(Topics, &[new, foreign]), ["apply orders", "Release"]);
}

#[test]
fn a_topic_is_deleted_only_with_the_last_resource_that_applied_it() {
    let last = deleted(applied(for_orders("a", 2020)));
    assert_eq!(tasks(Topics, std::slice::from_ref(&last)), ["delete orders"]);
    let mut renamed = last.clone();
    renamed.spec = json!({"topicName": "payments"});
    assert_eq!(tasks(Topics, &[renamed]), ["delete orders"]);
    let mut of_strimzi = last.clone();
    of_strimzi.metadata.finalizers = Some(vec!["strimzi.io/topic-operator".to_owned()]);
    let mut without_status = last.clone();
    without_status.status = Value::Null;
    for kept in [
        of_strimzi,
        without_status,
        annotated(last.clone(), "managed", "false"),
        annotated(last.clone(), "pause-reconciliation", "true"),
    ] {
        assert_eq!(tasks(Topics, &[kept]), ["Abandon"]);
    }
    assert_eq!(
        tasks(Topics, &[last.clone(), for_orders("b", 2021)]),
        ["Abandon", "apply orders"]
    );
    let careful = Policy {
        deletes_topics: false,
        ..policy()
    };
    assert_eq!(careful.tasks(Topics, &[last]), [Task::Abandon]);
}

#[test]
fn reserved_users_are_neither_changed_nor_deleted() {
    let users = ["admin", "robot", "alice"].map(|name| applied(resource(name, 2020, &json!({}))));
    assert_eq!(
        tasks(Users, &users),
        ["ResourceConflict", "ResourceConflict", "apply alice"]
    );
    assert_eq!(
        tasks(Users, &users.map(deleted)),
        ["Abandon", "Abandon", "delete alice"]
    );
}

#[test]
fn a_topic_gets_exactly_the_declared_configs_and_keeps_its_throttles() {
    let config = json!({
        "cleanup.policy": ["compact", "delete"], "min.cleanable.dirty.ratio": 0.5, "preallocate": true,
        "retention.bytes": 1e12, "retention.ms": i64::MAX, "segment.bytes": "1GiB", "segment.ms": null,
    });
    let declared = spec::topic(&resource("orders", 2020, &json!({"config": config}))).unwrap();
    let has = [
        ("segment.ms", "5"),
        ("preallocate", "true"),
        ("leader.replication.throttled.replicas", "*"),
    ];
    let topic = TopicState {
        configs: has.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        ..TopicState::default()
    };
    let cluster = ClusterState {
        topics: ["orders", "other"]
            .map(|name| (name.to_owned(), topic.clone()))
            .into(),
        ..ClusterState::default()
    };
    assert_eq!(
        changes(&spec::topic_plan("orders", &declared, &cluster)),
        [
            "~ topic orders, cleanup.policy: compact,delete, min.cleanable.dirty.ratio: 0.5, retention.bytes: 1000000000000, \
          retention.ms: 9223372036854775807, segment.bytes: 1073741824, segment.ms: 5 → the default"
        ]
    );
    let nothing = Declarations::default();
    assert_eq!(
        changes(&spec::topic_plan("orders", &nothing, &cluster)),
        ["- topic orders"]
    );
}

#[test]
fn another_spelling_of_the_topic_name_deletes_no_topic() {
    let mut cluster = ClusterState::default();
    cluster.topics.insert("a".to_owned(), TopicState::default());
    for field in ["topic_name", "TopicName", "topic-name"] {
        let resource = resource("a", 2020, &json!({field: "b"}));
        let failure = spec::topic(&resource).unwrap_err();
        assert_eq!(failure.reason, Reason::InvalidResource, "{field}");
        let declared = Declarations::of_resource(Topics.name(), "a", &resource.spec).unwrap();
        let changes = changes(&spec::topic_plan("a", &declared, &cluster));
        assert!(
            changes.iter().all(|change| !change.starts_with('-')),
            "{changes:?}"
        );
    }
}

#[test]
fn a_user_loses_only_its_own_undeclared_rights() {
    let rights = |name: &str, login: &str| {
        let acls = json!([{"resource": {"type": "topic", "name": "a", "patternType": "prefix"}, "operation": "Read"}]);
        let spec = json!({
            "authentication": {"type": login}, "authorization": {"type": "simple", "acls": acls},
            "quotas": {"producerByteRate": 5},
        });
        spec::user(&resource(name, 2020, &spec)).unwrap()
    };
    let mut cluster = ClusterState::default();
    for user in ["alice", "bob"] {
        cluster.acls.insert(AclBinding {
            resource_type: ResourceType::Topic,
            resource_name: "a".to_owned(),
            pattern_type: PatternType::Prefixed,
            principal: Principal::user(user),
            host: WILDCARD.to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        });
        let entity = vec![("user".to_owned(), Some(user.to_owned()))];
        cluster
            .quotas
            .insert(entity, [("producer_byte_rate".to_owned(), 5.0)].into());
        cluster.credentials.insert(Credential {
            user: user.to_owned(),
            mechanism: ScramMechanism::Sha512.code(),
            iterations: 4096,
        });
    }
    let mut same = rights("alice", "scram-sha-512");
    same.declarations.set_password("alice", "secret");
    let plan =
        |declared, set_passwords| changes(&spec::user_plan("alice", declared, &cluster, set_passwords));
    assert!(plan(&same.declarations, false).is_empty());
    assert_eq!(
        plan(&same.declarations, true),
        ["~ user alice, SCRAM-SHA-512: (hidden) → (hidden)"]
    );
    let certified = rights("alice", "tls-external");
    assert_eq!(certified.name, "CN=alice");
    let moved = plan(&certified.declarations, false);
    let count = |sign: char, user: &str| {
        moved
            .iter()
            .filter(|line| line.starts_with(sign) && line.contains(user))
            .count()
    };
    assert_eq!(
        (count('+', "CN=alice"), count('-', "alice"), moved.len()),
        (2, 3, 5),
        "{moved:?}"
    );
}

#[test]
fn acls_that_strimzi_accepts_are_accepted() {
    let acls = json!([
        {"resource": {"type": "group", "name": "g"}, "operations": ["Write"]},
        {"resource": {"type": "cluster", "name": "main"}, "operations": ["IdempotentWrite"]},
        {"resource": {"type": "transactionalId", "name": "t"}, "operations": ["All"], "type": "deny", "host": "10.0.0.1"},
    ]);
    let user = spec::user(&resource(
        "a",
        2020,
        &json!({"authorization": {"type": "simple", "acls": acls}}),
    ));
    let plan = spec::user_plan("a", &user.unwrap().declarations, &ClusterState::default(), false);
    assert_eq!(changes(&plan).len(), 3);
}

#[test]
fn errors_name_the_field() {
    let login = |key: &str, value: Value| json!({"authentication": {"type": "scram-sha-512", key: value}});
    let (invalid, unsupported) = (Reason::InvalidResource, Reason::NotSupported);
    for (kind, spec, reason, start) in [
        (Topics, json!({"replicas": 70_000}), invalid, "spec.replicas: "),
        (Topics, json!({"topicName": 7}), invalid, "spec.topicName: "),
        (
            Topics,
            json!({"config": {"a.b": [[1]]}}),
            invalid,
            "spec.config.a.b[0]: ",
        ),
        (
            Users,
            json!({"quotas": {"producerByteRate": -1}}),
            invalid,
            "spec.quotas.producerByteRate: ",
        ),
        (
            Users,
            json!({"authorization": {"type": "opa"}}),
            unsupported,
            "spec.authorization.type: ",
        ),
        (
            Users,
            json!({"authentication": {"type": "oauth"}}),
            unsupported,
            "spec.authentication.type: ",
        ),
        // Only files of `strom apply` have these.
        (Users, json!({"user_name": "admin"}), invalid, "spec.user_name: "),
        (
            Users,
            login("passwordFile", json!("a.txt")),
            invalid,
            "spec.authentication.passwordFile: ",
        ),
        (
            Users,
            login("password", json!("${A}")),
            invalid,
            "spec.authentication.password: ",
        ),
    ] {
        let resource = resource("a", 2020, &spec);
        let failure = match kind {
            Topics => spec::topic(&resource).unwrap_err(),
            Users => spec::user(&resource).unwrap_err(),
        };
        assert!(
            failure.reason == reason && failure.message.starts_with(start),
            "{spec}: {failure:?}"
        );
    }
}

fn secret_of(user: &Object, existing: Option<&Secret>, password: &str) -> Result<Secret, Failure> {
    secret::with_password(
        user,
        &spec::user(user).unwrap().secret.unwrap(),
        existing,
        password,
    )
}

#[test]
fn a_user_whose_certificate_strimzi_has_issued_needs_no_change() {
    let spec = json!({
        "authentication": {"type": "tls", "validityDays": 90, "renewalDays": 9}, "quotas": {"producerByteRate": 1},
    });
    let user = spec::user(&resource("alice", 2020, &spec)).unwrap();
    assert!(user.has_issued_certificate && user.secret.is_none());
    let planned = changes(&spec::user_plan(
        "alice",
        &user.declarations,
        &ClusterState::default(),
        false,
    ));
    assert!(
        planned.len() == 1 && planned[0].contains("CN=alice"),
        "{planned:?}"
    );
}

#[test]
fn a_secret_with_strimzis_prefix_is_adopted() {
    let mut user = resource(
        "alice",
        2020,
        &json!({"authentication": {"type": "scram-sha-512"}}),
    );
    for (reported, name) in [
        ("bob", "alice"),
        ("alice", "alice"),
        ("kafka-alice", "kafka-alice"),
    ] {
        user.status = json!({"secret": reported});
        assert_eq!(secret::name_of(&user), name);
    }
    let written = secret_of(&user, None, "secret").unwrap();
    assert_eq!(written.metadata.name.as_deref(), Some("kafka-alice"));
    let jaas = written.data.unwrap().remove("sasl.jaas.config").unwrap().0;
    assert!(String::from_utf8(jaas).unwrap().contains(r#"username="alice""#));
    user.status = Value::Null;
    user.metadata.annotations = Some([(secret::NAME_ANNOTATION.to_owned(), "kafka-alice".to_owned())].into());
    assert_eq!(secret::name_of(&user), "kafka-alice");
}

#[test]
fn only_secrets_that_were_created_for_a_user_are_owned_and_overwritten() {
    let spec = json!({"authentication": {"type": "scram-sha-512"}});
    let (user, successor) = (resource("alice", 2020, &spec), resource("alice", 2021, &spec));
    let owners = |secret: &Secret| -> Vec<String> {
        let owners = secret.metadata.owner_references.iter().flatten();
        owners.map(|owner| owner.uid.clone()).collect()
    };
    let created = secret_of(&user, None, "one").unwrap();
    assert_eq!(owners(&created), ["alice-2020"]);
    assert_eq!(secret_of(&user, Some(&created), "one").unwrap(), created);
    let adopted = secret_of(&successor, Some(&created), "two").unwrap();
    assert_eq!(owners(&adopted), ["alice-2021"]);
    assert_eq!(secret::stored_password(Some(&adopted)).as_deref(), Some("two"));
    assert!(owners(&secret::detached(&user, created).unwrap()).is_empty());
    let mut foreign = Secret {
        data: Some([("password".to_owned(), ByteString(b"one".into()))].into()),
        ..Secret::default()
    };
    foreign.metadata.labels = Some([("operator.strom/password-source".to_owned(), "true".to_owned())].into());
    assert_eq!(
        secret_of(&user, Some(&foreign), "one").unwrap().metadata,
        foreign.metadata
    );
    for existing in [foreign, Secret::default()] {
        assert_eq!(
            secret_of(&user, Some(&existing), "two").unwrap_err().reason,
            Reason::ResourceConflict
        );
    }
}

#[test]
fn the_status_changes_only_with_the_outcome_or_the_generation() {
    let mut user = resource("alice", 2020, &json!({}));
    let ready = Outcome::User {
        name: "alice".to_owned(),
        secret: None,
    };
    user.status = ready.status_change(&user, "monday").unwrap();
    assert_eq!(ready.status_change(&user, "tuesday"), None);
    user.metadata.generation = Some(4);
    let status = ready.status_change(&user, "tuesday").unwrap();
    assert_eq!(status["observedGeneration"], 4);
    assert_eq!(
        status["conditions"],
        json!([{"type": "Ready", "status": "True", "lastTransitionTime": "monday"}])
    );
    let failed = Outcome::Failed(Reason::KafkaError.because("no"));
    assert_eq!(
        failed.status_change(&user, "friday").unwrap()["conditions"][0],
        json!({"type": "Ready", "status": "False", "lastTransitionTime": "friday", "reason": "KafkaError", "message": "no"})
    );
}
