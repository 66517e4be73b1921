//! Requests about authentication, ACLs, quotas and tokens.

use strom_kafka_codec::messages::*;

use super::Round;

/// Matches any value in filters.
const ANY: i8 = 1;

/// Version 0 has only literal resource names.
fn pattern_type(version: i16) -> i8 {
    if version == 0 { 3 } else { ANY }
}

pub(super) async fn security(round: &mut Round) {
    logins(round).await;
    rules(round).await;
    users(round).await;
    quotas(round).await;
    tokens(round).await;
}

async fn logins(round: &mut Round) {
    round
        .api(|_| SaslHandshakeRequest {
            mechanism: "PLAIN".into(),
        })
        .await;
    round.api(|_| SaslAuthenticateRequest::default()).await;
}

async fn rules(round: &mut Round) {
    round
        .api(|_| CreateAclsRequest {
            creations: [3, 0]
                .map(|operation| create_acls_request::AclCreation {
                    resource_type: 2,
                    resource_name: "orders".into(),
                    resource_pattern_type: 3,
                    principal: "User:somebody".into(),
                    host: "*".into(),
                    operation,
                    permission_type: 3,
                })
                .into(),
        })
        .await;
    round
        .api(|version| DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: pattern_type(version),
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        })
        .await;
    round
        .api(|version| DeleteAclsRequest {
            filters: [ANY, 0]
                .map(|operation| delete_acls_request::DeleteAclsFilter {
                    resource_type_filter: ANY,
                    pattern_type_filter: pattern_type(version),
                    principal_filter: Some("User:somebody".into()),
                    operation,
                    permission_type: ANY,
                    ..Default::default()
                })
                .into(),
        })
        .await;
}

async fn users(round: &mut Round) {
    round
        .api(|_| AlterUserScramCredentialsRequest {
            deletions: vec![alter_user_scram_credentials_request::ScramCredentialDeletion {
                name: "missing".into(),
                mechanism: 1,
            }],
            upsertions: vec![alter_user_scram_credentials_request::ScramCredentialUpsertion {
                name: "somebody".into(),
                mechanism: 1,
                iterations: 4096,
                salt: b"salt".as_slice().into(),
                salted_password: b"salted".as_slice().into(),
            }],
        })
        .await;
    round
        .api(|_| DescribeUserScramCredentialsRequest {
            users: Some(
                ["somebody", "missing"]
                    .map(|name| describe_user_scram_credentials_request::UserName { name: name.into() })
                    .into(),
            ),
        })
        .await;
}

async fn quotas(round: &mut Round) {
    round
        .api(|_| AlterClientQuotasRequest {
            entries: ["producer_byte_rate", "unknown"]
                .map(|key| alter_client_quotas_request::EntryData {
                    entity: vec![alter_client_quotas_request::EntityData {
                        entity_type: "user".into(),
                        entity_name: Some("somebody".into()),
                    }],
                    ops: vec![alter_client_quotas_request::OpData {
                        key: key.into(),
                        value: 1000.0,
                        remove: false,
                    }],
                })
                .into(),
            validate_only: false,
        })
        .await;
    round.api(|_| DescribeClientQuotasRequest::default()).await;
}

async fn tokens(round: &mut Round) {
    round.api(|_| CreateDelegationTokenRequest::default()).await;
    round.api(|_| RenewDelegationTokenRequest::default()).await;
    round.api(|_| ExpireDelegationTokenRequest::default()).await;
    round.api(|_| DescribeDelegationTokenRequest::default()).await;
}
