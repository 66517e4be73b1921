//! Calls each API with clients that have all permissions, only those in the API table, none, or a denied one.

use std::collections::BTreeSet;

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::*;
use strom_metadata::SHARE_GROUPS_LEVEL;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_security::Principal;
use strom_security::acl::{Operation, PatternType, Permission, ResourceType};
use strom_types::ErrorCode;

use super::cluster::{Cluster, connection_of, record};
use super::every_version::{ELSEWHERE, Round, all};
use super::fetch::from;
use super::produce::{batch, produce};
use super::share_groups::{acknowledge, fetch};
use crate::api::{self, Access};

const AUTHORIZER: [(&str, &str); 2] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:root"),
];
const REFUSALS: [ErrorCode; 5] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::DelegationTokenAuthorizationFailed,
];
/// These APIs leave out what the client may not see, or are about the client itself.
const WITHOUT_REFUSAL: [ApiKey; 7] = [
    ApiKey::CreateDelegationToken,
    ApiKey::DescribeCluster,
    ApiKey::DescribeDelegationToken,
    ApiKey::DescribeHealth,
    ApiKey::DescribeTopicPartitions,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
];

/// Permissions for delegation tokens are tested in `security.rs`.
const ABOUT_TOKENS: [ResourceType; 2] = [ResourceType::DelegationToken, ResourceType::User];

type Names = BTreeSet<(ResourceType, String)>;

/// How ACLs name resources.
#[derive(Clone, Copy, Debug)]
enum Naming {
    Everything,
    ByName,
    ByFirstLetter,
}

impl Naming {
    const ALL: [Naming; 3] = [Naming::Everything, Naming::ByName, Naming::ByFirstLetter];

    fn patterns(self, of: ResourceType, names: &Names) -> BTreeSet<(PatternType, String)> {
        let names = names
            .iter()
            .filter(|(kind, name)| *kind == of && !name.is_empty());
        match self {
            Naming::Everything => [(PatternType::Literal, "*".to_owned())].into(),
            Naming::ByName => names
                .map(|(_, name)| (PatternType::Literal, name.clone()))
                .collect(),
            Naming::ByFirstLetter => names
                .map(|(_, name)| (PatternType::Prefixed, name[..1].to_owned()))
                .collect(),
        }
    }
}

fn root(_: ApiKey) -> Principal {
    Principal::user("root")
}

fn nobody(_: ApiKey) -> Principal {
    Principal::user("nobody")
}

/// A client with exactly the permissions in the API's row.
fn allowed(api: ApiKey) -> Principal {
    Principal::user(api.name())
}

/// A client that has the same permissions and is denied them by another ACL.
fn denied(api: ApiKey) -> Principal {
    Principal::user(&format!("denied {}", api.name()))
}

/// A client with the row's permissions for named resources, but none for the cluster.
fn without_cluster(api: ApiKey) -> Principal {
    Principal::user(&format!("without cluster {}", api.name()))
}

pub(super) fn needed(api: &api::Api) -> Vec<(Operation, ResourceType)> {
    match api.access {
        Access::Anyone => Vec::new(),
        Access::Cluster(operation) => vec![(operation, ResourceType::Cluster)],
        Access::Named(needed) => needed.to_vec(),
    }
}

/// An ACL that allows or denies an operation on the resources of a pattern.
fn rule(
    who: &Principal,
    operation: Operation,
    of: ResourceType,
    (pattern_type, name): (PatternType, &str),
    permission: Permission,
) -> v1::MetadataRecord {
    record(Record::Acl(v1::AclBinding {
        resource_type: of.code().into(),
        resource_name: name.into(),
        pattern_type: pattern_type.code().into(),
        principal: who.to_string(),
        host: "*".into(),
        operation: operation.code().into(),
        permission: permission.code().into(),
    }))
}

fn rules(naming: Naming, names: &Names) -> Vec<v1::MetadataRecord> {
    let mut rules = Vec::new();
    for api in api::table() {
        for (operation, resource_type) in needed(api) {
            for (pattern, name) in naming.patterns(resource_type, names) {
                let mut add = |who: Principal, permission| {
                    rules.push(rule(&who, operation, resource_type, (pattern, &name), permission));
                };
                add(allowed(api.key), Permission::Allow);
                add(denied(api.key), Permission::Allow);
                add(denied(api.key), Permission::Deny);
                if resource_type != ResourceType::Cluster {
                    add(without_cluster(api.key), Permission::Allow);
                }
            }
        }
    }
    rules
}

pub(super) async fn guarded(rules: Vec<v1::MetadataRecord>) -> Cluster {
    let cluster = Cluster::empty(&AUTHORIZER).await.and_topics().await;
    let cluster = cluster
        .and_transactions()
        .await
        .at_level(SHARE_GROUPS_LEVEL)
        .await;
    let at = cluster.controller.commit(rules);
    cluster.wait_for(at).await;
    cluster
}

async fn round(client: fn(ApiKey) -> Principal, rules: Vec<v1::MetadataRecord>) -> Round {
    let mut round = Round::new(guarded(rules).await, client);
    all(&mut round).await;
    round
}

fn refusing(round: &Round) -> BTreeSet<&'static str> {
    let refused = round
        .codes
        .iter()
        .filter(|(_, code)| REFUSALS.iter().any(|refusal| *refusal as i16 == *code));
    refused.map(|(api, _)| *api).collect()
}

/// Collects the resources that handlers check. A super user's requests reach every check.
async fn names() -> Names {
    let round = round(root, Vec::new()).await;
    assert_eq!(refusing(&round), BTreeSet::new());
    let asked = round.cluster.gateway.checked.lock();
    asked.iter().map(|(_, _, of, name)| (*of, name.clone())).collect()
}

#[tokio::test]
async fn the_permissions_in_the_api_table_are_sufficient() {
    let names = names().await;
    for naming in Naming::ALL {
        let round = round(allowed, rules(naming, &names)).await;
        assert_eq!(refusing(&round), BTreeSet::new(), "{naming:?}");
    }
}

async fn assert_refuses(client: fn(ApiKey) -> Principal, rules: Vec<v1::MetadataRecord>) {
    let served = api::table().iter();
    let guarded = served.filter(|api| !matches!(api.access, Access::Anyone));
    let others = guarded.filter(|api| !ELSEWHERE.contains(&api.key) && !WITHOUT_REFUSAL.contains(&api.key));
    let expected: BTreeSet<&str> = others.map(|api| api.key.name()).collect();
    let round = round(client, rules).await;
    assert_eq!(refusing(&round), expected);
    assert_eq!(round.cluster.controller.calls(), 0);
    for broker in &round.cluster.brokers {
        let calls: BTreeSet<&str> = broker.take_calls().into_iter().collect();
        // These APIs leave out resources instead of refusing the request.
        assert!(
            calls.is_subset(&["list_groups", "list_transactions"].into()),
            "{calls:?}"
        );
    }
}

#[tokio::test]
async fn without_permissions_requests_are_refused_and_change_nothing() {
    let names = names().await;
    assert_refuses(nobody, rules(Naming::Everything, &names)).await;
    for naming in Naming::ALL {
        assert_refuses(denied, rules(naming, &names)).await;
    }
}

#[tokio::test]
async fn handlers_check_every_permission_in_the_api_table() {
    let mut checked = BTreeSet::new();
    for client in [root, nobody, without_cluster] {
        let round = round(client, rules(Naming::Everything, &Names::new())).await;
        let permissions = round.cluster.gateway.checked.lock();
        checked.extend(
            permissions
                .iter()
                .map(|(api, operation, of, _)| (*api, *operation, *of)),
        );
    }
    let mut never_checked = Vec::new();
    for api in api::table().iter().filter(|api| !ELSEWHERE.contains(&api.key)) {
        for (operation, of) in needed(api) {
            let is_checked = checked.contains(&(api.key.name(), operation, of));
            if !is_checked && !ABOUT_TOKENS.contains(&of) {
                never_checked.push(format!("{} {operation} {of}", api.key));
            }
        }
    }
    assert!(never_checked.is_empty(), "{never_checked:?}");
}

#[tokio::test]
async fn records_require_write_and_read_permission() {
    const REFUSED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
    let cluster = guarded(rules(Naming::Everything, &Names::new())).await;
    for (client, code) in [
        (nobody as fn(ApiKey) -> Principal, REFUSED),
        (denied, REFUSED),
        (allowed, 0),
        (root, 0),
    ] {
        let writer = connection_of(client(ApiKey::Produce), None);
        let produced = cluster.send_on(&writer, 12, &produce("orders", batch(0))).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, code);
        assert_eq!(cluster.data.produced().partitions.is_empty(), code != 0);
        let reader = connection_of(client(ApiKey::Fetch), None);
        let fetched = cluster.send_on(&reader, 12, &from(0)).await;
        let partition = &fetched.responses[0].partitions[0];
        assert_eq!(partition.error_code, code);
        let records = partition.records.as_ref().map_or(0, |records| records.len());
        assert_eq!(records == 0, code != 0);
    }
}

#[tokio::test]
async fn consumers_of_share_groups_require_read_permission() {
    let alice = Principal::user("alice");
    let may = |of, name| {
        let pattern = (PatternType::Literal, name);
        rule(&alice, Operation::Read, of, pattern, Permission::Allow)
    };
    let cluster = guarded(Vec::new()).await.at_level(SHARE_GROUPS_LEVEL).await;
    let client = connection_of(alice.clone(), Some(1));
    let refused = ErrorCode::GroupAuthorizationFailed as i16;
    assert_eq!(
        cluster.send_on(&client, 2, &fetch(0, &[0])).await.error_code,
        refused
    );
    assert_eq!(
        cluster
            .send_on(&client, 2, &acknowledge(1, &[0]))
            .await
            .error_code,
        refused
    );
    let codes = async |expected: i16| {
        let fetched = cluster.send_on(&client, 2, &fetch(0, &[0])).await;
        assert_eq!(fetched.responses[0].partitions[0].error_code, expected);
        let acknowledged = cluster.send_on(&client, 2, &acknowledge(1, &[0])).await;
        assert_eq!(acknowledged.responses[0].partitions[0].error_code, expected);
    };
    let at = cluster.controller.commit(vec![may(ResourceType::Group, "g")]);
    cluster.wait_for(at).await;
    codes(ErrorCode::TopicAuthorizationFailed as i16).await;
    assert!(cluster.share.take_requests().is_empty());
    let at = cluster
        .controller
        .commit(vec![may(ResourceType::Topic, "orders")]);
    cluster.wait_for(at).await;
    codes(0).await;
}

#[tokio::test]
async fn a_hidden_topic_looks_like_a_missing_one() {
    let cluster = guarded(rules(Naming::Everything, &Names::new())).await;
    let client = connection_of(nobody(ApiKey::Metadata), None);
    let topic = |name: &'static str| metadata_request::MetadataRequestTopic {
        name: Some(name.into()),
        ..Default::default()
    };
    let mut request = MetadataRequest {
        topics: Some(["orders", "missing"].map(topic).into()),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let named = cluster.send_on(&client, 12, &request).await;
    for topic in &named.topics {
        assert_eq!(topic.error_code, ErrorCode::TopicAuthorizationFailed as i16);
        assert!(topic.topic_id.is_nil() && topic.partitions.is_empty());
    }
    request.topics = None;
    assert!(cluster.send_on(&client, 12, &request).await.topics.is_empty());
    let reader = connection_of(allowed(ApiKey::Fetch), None);
    let seen = cluster.send_on(&reader, 12, &request).await;
    assert!(
        seen.topics
            .iter()
            .any(|topic| topic.name.as_deref() == Some("orders"))
    );
}

#[tokio::test]
async fn clients_that_may_not_create_topics_get_a_permanent_error() {
    let alice = Principal::user("alice");
    let may = |operation| {
        let new = (PatternType::Prefixed, "new-");
        rule(&alice, operation, ResourceType::Topic, new, Permission::Allow)
    };
    let request = MetadataRequest {
        topics: Some(vec![metadata_request::MetadataRequestTopic {
            name: Some("new-1".into()),
            ..Default::default()
        }]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let cluster = guarded(vec![may(Operation::Describe)]).await;
    let at = connection_of(alice.clone(), None);
    let refused = cluster.send_on(&at, 12, &request).await;
    assert_eq!(
        refused.topics[0].error_code,
        ErrorCode::TopicAuthorizationFailed as i16
    );
    let created = cluster.controller.commit(vec![may(Operation::Create)]);
    cluster.wait_for(created).await;
    for code in [ErrorCode::UnknownTopicOrPartition, ErrorCode::None] {
        let topic = &cluster.send_on(&at, 12, &request).await.topics[0];
        assert_eq!(topic.error_code, code as i16, "created by the first request");
    }
}

#[tokio::test]
async fn a_transactional_id_requires_write_permission() {
    let alice = Principal::user("alice");
    let may = |operation, of, name| {
        rule(
            &alice,
            operation,
            of,
            (PatternType::Literal, name),
            Permission::Allow,
        )
    };
    let cluster = guarded(vec![
        may(Operation::Write, ResourceType::TransactionalId, "alices"),
        may(Operation::All, ResourceType::Topic, "*"),
        may(Operation::All, ResourceType::Group, "*"),
    ])
    .await;
    let alice = connection_of(alice.clone(), None);
    for (id, expected) in [
        ("alices", 0),
        ("bobs", ErrorCode::TransactionalIdAuthorizationFailed as i16),
    ] {
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.into(),
            v3_and_below_topics: vec![add_partitions_to_txn_request::AddPartitionsToTxnTopic {
                name: "orders".into(),
                partitions: vec![0],
            }],
            ..Default::default()
        };
        let added = cluster.send_on(&alice, 3, &add).await;
        let added = added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code;
        let end = EndTxnRequest {
            transactional_id: id.into(),
            committed: true,
            ..Default::default()
        };
        let ended = cluster.send_on(&alice, 3, &end).await.error_code;
        let commit = TxnOffsetCommitRequest {
            transactional_id: id.into(),
            group_id: "g".into(),
            topics: vec![txn_offset_commit_request::TxnOffsetCommitRequestTopic {
                name: "orders".into(),
                partitions: vec![Default::default()],
                ..Default::default()
            }],
            ..Default::default()
        };
        let committed = cluster.send_on(&alice, 3, &commit).await;
        let committed = committed.topics[0].partitions[0].error_code;
        assert_eq!([added, ended, committed], [expected; 3], "{id}");
    }
}

#[tokio::test]
async fn clients_cannot_fetch_as_replicas() {
    let cluster = guarded(Vec::new()).await;
    let root = connection_of(root(ApiKey::Fetch), None);
    let as_replica = FetchRequest {
        replica_id: 1,
        ..from(0)
    };
    let fetched = cluster.send_on(&root, 12, &as_replica).await;
    let partition = &fetched.responses[0].partitions[0];
    assert_eq!(partition.error_code, ErrorCode::TopicAuthorizationFailed as i16);
    assert!(
        partition
            .records
            .as_ref()
            .is_none_or(|records| records.is_empty())
    );
}
