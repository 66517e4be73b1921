//! ACLs, users, quotas and tokens: changes apply from the client's next request on.

use std::sync::Arc;

use bytes::Bytes;
use strom_kafka_codec::messages::*;
use strom_metadata::SECURITY_LEVEL;
use strom_security::Principal;
use strom_types::ErrorCode;

use super::cluster::{Cluster, connection, connection_of};
use super::fetch::from;
use crate::net::ConnectionInfo;

const ANY: i8 = 1;
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const ALLOW: i8 = 3;

const SETTINGS: [(&str, &str); 3] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:root"),
    ("delegation.token.secret.key", "master"),
];

pub(super) async fn guarded() -> Cluster {
    let cluster = Cluster::empty(&SETTINGS).await.and_topics().await;
    cluster.at_level(SECURITY_LEVEL).await
}

pub(super) fn user(name: &str) -> Arc<ConnectionInfo> {
    connection_of(Principal::user(name), None)
}

#[tokio::test]
async fn an_acl_applies_from_the_next_request_until_it_is_deleted() {
    let cluster = guarded().await;
    let (root, alice) = (user("root"), user("alice"));
    let fetched = async || {
        let response = cluster.send_on(&alice, 12, &from(0)).await;
        response.responses[0].partitions[0].error_code
    };
    assert_eq!(fetched().await, ErrorCode::TopicAuthorizationFailed as i16);
    let creation = |operation| create_acls_request::AclCreation {
        resource_type: TOPIC,
        resource_name: "orders".into(),
        resource_pattern_type: LITERAL,
        principal: "User:alice".into(),
        host: "*".into(),
        operation,
        permission_type: ALLOW,
    };
    let create = CreateAclsRequest {
        creations: vec![creation(READ), creation(0)],
    };
    let codes = |response: CreateAclsResponse| -> Vec<i16> {
        response.results.iter().map(|result| result.error_code).collect()
    };
    let refused = ErrorCode::ClusterAuthorizationFailed as i16;
    assert_eq!(
        codes(cluster.send_on(&alice, 3, &create).await),
        [refused, refused]
    );
    let created = codes(cluster.send_on(&root, 3, &create).await);
    assert_eq!(created, [0, ErrorCode::InvalidRequest as i16]);
    assert_eq!(fetched().await, 0);

    let describe = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let described = cluster.send_on(&root, 3, &describe).await;
    assert_eq!(described.resources.len(), 1);
    assert_eq!(described.resources[0].resource_name.as_str(), "orders");
    assert_eq!(described.resources[0].acls[0].principal.as_str(), "User:alice");
    let delete = DeleteAclsRequest {
        filters: vec![delete_acls_request::DeleteAclsFilter {
            resource_type_filter: TOPIC,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: READ,
            permission_type: ANY,
        }],
    };
    let deleted = cluster.send_on(&root, 3, &delete).await;
    assert_eq!(deleted.filter_results[0].matching_acls.len(), 1);
    assert_eq!(fetched().await, ErrorCode::TopicAuthorizationFailed as i16);
}

#[tokio::test]
async fn credentials_are_never_returned() {
    let cluster = guarded().await;
    let root = user("root");
    let upsertion =
        |name: &'static str, iterations| alter_user_scram_credentials_request::ScramCredentialUpsertion {
            name: name.into(),
            mechanism: 2,
            iterations,
            salt: Bytes::from_static(b"salt"),
            salted_password: Bytes::from_static(b"salted"),
        };
    let alter = AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: vec![upsertion("alice", 8192), upsertion("bob", 1)],
    };
    let altered = cluster.send_on(&root, 0, &alter).await;
    let results = altered
        .results
        .iter()
        .map(|result| (result.user.as_str(), result.error_code));
    let mut results: Vec<_> = results.collect();
    results.sort_unstable();
    assert_eq!(
        results,
        [("alice", 0), ("bob", ErrorCode::UnacceptableCredential as i16)]
    );
    let everybody = DescribeUserScramCredentialsRequest { users: None };
    let described = cluster.send_on(&root, 0, &everybody).await;
    let infos = described.results[0]
        .credential_infos
        .iter()
        .map(|info| (info.mechanism, info.iterations));
    assert_eq!(
        (described.results.len(), infos.collect::<Vec<_>>()),
        (1, vec![(2, 8192)])
    );
}

fn quota(user: &'static str, key: &'static str, value: f64) -> AlterClientQuotasRequest {
    AlterClientQuotasRequest {
        entries: vec![alter_client_quotas_request::EntryData {
            entity: vec![alter_client_quotas_request::EntityData {
                entity_type: "user".into(),
                entity_name: Some(user.into()),
            }],
            ops: vec![alter_client_quotas_request::OpData {
                key: key.into(),
                value,
                remove: false,
            }],
        }],
        validate_only: false,
    }
}

#[tokio::test]
async fn only_clients_over_their_fetch_quota_are_throttled() {
    let cluster = Cluster::with_topics().await.at_level(SECURITY_LEVEL).await;
    let limit = quota("alice", "consumer_byte_rate", 1000.0);
    let altered = cluster.send(1, &limit).await;
    assert_eq!(altered.entries[0].error_code, 0);
    let described = cluster.send(1, &DescribeClientQuotasRequest::default()).await;
    assert_eq!(described.entries.unwrap()[0].values[0].value, 1000.0);
    let (alice, bob) = (user("alice"), user("bob"));
    let mut rests = (0, 0);
    for _ in 0..3 {
        rests.0 = cluster.send_on(&alice, 12, &from(0)).await.throttle_time_ms;
        rests.1 = cluster.send_on(&bob, 12, &from(0)).await.throttle_time_ms;
    }
    assert!(rests.0 > 0 && rests.1 == 0, "{rests:?}");
}

#[tokio::test]
async fn clients_over_their_mutation_quota_get_a_throttle_time() {
    let cluster = Cluster::with_topics().await.at_level(SECURITY_LEVEL).await;
    cluster
        .send(1, &quota("alice", "controller_mutation_rate", 0.001))
        .await;
    let alice = user("alice");
    let create = |name: &'static str| CreateTopicsRequest {
        topics: vec![create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: 3,
            replication_factor: 1,
            ..Default::default()
        }],
        timeout_ms: 5000,
        validate_only: false,
    };
    let created = cluster.send_on(&alice, 7, &create("first")).await;
    assert_eq!(created.topics[0].error_code, 0);
    let refused = cluster.send_on(&alice, 7, &create("second")).await;
    assert_eq!(
        refused.topics[0].error_code,
        ErrorCode::ThrottlingQuotaExceeded as i16
    );
    assert!(refused.throttle_time_ms > 0);
    let others = cluster.send_on(&user("bob"), 7, &create("third")).await;
    assert_eq!(others.topics[0].error_code, 0);
}

#[tokio::test]
async fn tokens_are_renewed_and_expired_by_their_renewers() {
    let cluster = guarded().await;
    let (alice, bob, carol) = (user("alice"), user("bob"), user("carol"));
    let create = CreateDelegationTokenRequest {
        renewers: vec![create_delegation_token_request::CreatableRenewers {
            principal_type: "User".into(),
            principal_name: "bob".into(),
        }],
        max_lifetime_ms: -1,
        ..Default::default()
    };
    let anonymous = cluster.send_on(&connection(None), 3, &create).await;
    assert_eq!(
        anonymous.error_code,
        ErrorCode::DelegationTokenRequestNotAllowed as i16
    );
    let token = cluster.send_on(&alice, 3, &create).await;
    assert_eq!((token.error_code, token.principal_name.as_str()), (0, "alice"));
    let seen = async |client| {
        let described = cluster
            .send_on(client, 3, &DescribeDelegationTokenRequest { owners: None })
            .await;
        described
            .tokens
            .iter()
            .map(|token| token.hmac.clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(seen(&alice).await, std::slice::from_ref(&token.hmac));
    assert_eq!(seen(&bob).await, std::slice::from_ref(&token.hmac));
    assert!(seen(&carol).await.is_empty());
    let renew = RenewDelegationTokenRequest {
        hmac: token.hmac.clone(),
        renew_period_ms: 1000,
    };
    let renewed = cluster.send_on(&bob, 2, &renew).await;
    assert_eq!(renewed.error_code, 0);
    assert!(renewed.expiry_timestamp_ms < token.expiry_timestamp_ms);
    let expire = ExpireDelegationTokenRequest {
        hmac: token.hmac,
        expiry_time_period_ms: -1,
    };
    let refused = cluster.send_on(&carol, 2, &expire).await;
    assert_eq!(refused.error_code, ErrorCode::DelegationTokenOwnerMismatch as i16);
    assert_eq!(cluster.send_on(&alice, 2, &expire).await.error_code, 0);
    assert!(seen(&alice).await.is_empty());
}
