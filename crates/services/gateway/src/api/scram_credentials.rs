//! DescribeUserScramCredentials (key 50) and AlterUserScramCredentials (key 51): manage SCRAM users (KIP-554). The
//! stored keys are derived here, and are never returned to a client.

use std::collections::BTreeMap;

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use strom_kafka_codec::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use strom_kafka_codec::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use strom_kafka_codec::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::UserCredentials;
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_security::scram::{ScramCredential, ScramMechanism};
use strom_types::ErrorCode;

use super::admin::{ADMIN_TIMEOUT, ApiError, Deadline, change_security};
use super::call::unary;
use super::nodes::text;
use super::{Call, Start};
use crate::error_codes::{error_text, kafka};

pub(super) fn describe(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_describe)
}

async fn handle_describe(
    call: Call,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let image = call.gateway.metadata().image();
    let named = request.users.unwrap_or_default();
    let results = if named.is_empty() {
        let users = image.scram_users();
        users
            .map(|(user, credentials)| described(text(user), credentials))
            .collect()
    } else {
        let mut asked: BTreeMap<ByteStr, usize> = BTreeMap::new();
        named
            .into_iter()
            .for_each(|user| *asked.entry(user.name).or_default() += 1);
        let known: BTreeMap<&str, &UserCredentials> = image
            .scram_users()
            .map(|(name, credentials)| (name.as_str(), credentials))
            .collect();
        let describe = |(user, times): (ByteStr, usize)| match known.get(user.as_str()) {
            _ if times > 1 => {
                let message = "Cannot describe SCRAM credentials for the same user twice in a single request";
                failed(user, ErrorCode::DuplicateResource, message)
            }
            Some(credentials) => described(user, credentials),
            None => {
                let message = "Attempt to describe a user credential that does not exist";
                failed(user, ErrorCode::ResourceNotFound, message)
            }
        };
        asked.into_iter().map(describe).collect()
    };
    DescribeUserScramCredentialsResponse {
        results,
        ..Default::default()
    }
}

fn described(user: ByteStr, credentials: &UserCredentials) -> DescribeUserScramCredentialsResult {
    let infos = credentials.iter().map(|(mechanism, credential)| CredentialInfo {
        mechanism: mechanism.code(),
        iterations: i32::try_from(credential.iterations).unwrap_or(i32::MAX),
    });
    DescribeUserScramCredentialsResult {
        user,
        credential_infos: infos.collect(),
        ..Default::default()
    }
}

fn failed(user: ByteStr, code: ErrorCode, message: &str) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        error_code: kafka(code),
        error_message: Some(error_text(format!("{message}: {user}"))),
        user,
        ..Default::default()
    }
}

pub(super) fn alter(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_alter)
}

async fn handle_alter(
    call: Call,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| deletion.name.clone());
    let changed = request.upsertions.iter().map(|upsertion| upsertion.name.clone());
    let users: BTreeMap<ByteStr, ()> = deleted.chain(changed).map(|name| (name, ())).collect();
    let altered = match call.check_cluster(Operation::Alter) {
        Ok(()) => send(&call, request).await,
        Err(code) => Err(ApiError::refused(code, "Cluster authorization failed.")),
    };
    let results = altered.unwrap_or_else(|failed| {
        let each = users.into_keys();
        each.map(|user| result(user, failed.clone())).collect()
    });
    AlterUserScramCredentialsResponse {
        results,
        ..Default::default()
    }
}

async fn send(
    call: &Call,
    request: AlterUserScramCredentialsRequest,
) -> Result<Vec<AlterUserScramCredentialsResult>, ApiError> {
    // A repeated deletion fails because the credential is gone.
    let safety = match request.deletions.is_empty() {
        true => RetrySafety::Idempotent,
        false => RetrySafety::Once,
    };
    let deletions = request
        .deletions
        .into_iter()
        .map(|deletion| v1::RemoveScramCredentialRecord {
            user: String::from(deletion.name),
            mechanism: deletion.mechanism.into(),
        });
    let message = v1::AlterUserScramCredentialsRequest {
        deletions: deletions.collect(),
        upsertions: request.upsertions.into_iter().map(credential).collect(),
    };
    let changed = change_security(
        call,
        Deadline::after(ADMIN_TIMEOUT),
        safety,
        message,
        |mut stub, request| async move { stub.alter_user_scram_credentials(request).await },
    );
    let changed = changed.await?;
    let results = changed.reply.results.iter().map(|altered| {
        let outcome = changed.outcome(altered.error.as_ref());
        if outcome.is_ok() {
            call.gateway
                .audit()
                .changed(call.audited(), "user", &altered.user);
        }
        result(text(&altered.user), outcome)
    });
    Ok(results.collect())
}

fn result(user: ByteStr, outcome: ApiError) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult {
        user,
        error_code: outcome.code(),
        error_message: outcome.message,
    }
}

/// Leaves the keys empty if the controllers will refuse the mechanism or the number of iterations.
fn credential(upsertion: ScramCredentialUpsertion) -> v1::ScramCredentialRecord {
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    let (salt, salted_password) = (&upsertion.salt, &upsertion.salted_password);
    let derived = ScramMechanism::from_code(upsertion.mechanism).and_then(|mechanism| {
        ScramCredential::from_salted_password(mechanism, salted_password, salt, iterations).ok()
    });
    let (stored_key, server_key) = derived
        .map(|credential| (credential.stored_key, credential.server_key))
        .unwrap_or_default();
    v1::ScramCredentialRecord {
        user: String::from(upsertion.name),
        mechanism: upsertion.mechanism.into(),
        salt: upsertion.salt,
        stored_key: stored_key.into(),
        server_key: server_key.into(),
        iterations: upsertion.iterations,
    }
}
