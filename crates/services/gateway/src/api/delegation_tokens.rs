//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken, DescribeDelegationToken (keys 38-41): manage
//! delegation tokens, with which programs act for a user (KIP-48).

use std::future::Future;

use strom_grpc_client::{RetrySafety, Transport};
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use strom_kafka_codec::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use strom_proto::v1;
use strom_proto::v1::security_client::SecurityClient;
use strom_security::Principal;
use strom_security::acl::{Operation, ResourceType};
use strom_security::delegation_token::{DelegationToken, TokenSecret};
use strom_settings::SecurityProtocol;
use strom_tasks::random_id;
use strom_types::ErrorCode;
use tonic::{Response, Status};

use super::admin::{ADMIN_TIMEOUT, Deadline, change_security};
use super::call::unary;
use super::nodes::text;
use super::{Call, Start};
use crate::error_codes::kafka;

/// From this version on, a client can request a token for another owner, and replies name the requester.
const REQUESTER_SINCE_VERSION: i16 = 3;
/// The timestamp in error replies.
const NO_TIME: i64 = -1;

/// Returns the secret for tokens, if the client may manage tokens. Anonymous clients and clients that logged in with a
/// token may not.
fn check(call: &Call) -> Result<TokenSecret, ErrorCode> {
    let connection = &call.connection;
    let client = connection.login.client();
    let is_allowed = match connection.protocol {
        SecurityProtocol::Plaintext => false,
        // Earlier releases named clients with certificates differently. Denials for the former name would not apply to
        // the token.
        SecurityProtocol::Ssl => {
            let keeps_denials = client.former.as_ref().is_none_or(|former| former.is_same);
            client.principal != Principal::anonymous() && keeps_denials
        }
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => !connection.login.is_by_token(),
    };
    if !is_allowed {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let secret = call.gateway.config().settings.text("delegation.token.secret.key");
    let secret = secret.filter(|secret| !secret.is_empty());
    let secret = secret.ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    Ok(TokenSecret::new(&secret))
}

pub(super) fn create(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_create)
}

async fn handle_create(call: Call, request: CreateDelegationTokenRequest) -> CreateDelegationTokenResponse {
    let requester = call.connection.login.client().principal.clone();
    let owner = match request.owner_principal_name.as_deref() {
        None | Some("") => Ok(requester.clone()),
        Some(name) => Principal::new(request.owner_principal_type.as_deref().unwrap_or_default(), name),
    };
    let created = match &owner {
        Ok(owner) => create_token(&call, &requester, owner, &request).await,
        Err(_) => Err(ErrorCode::InvalidPrincipalType),
    };
    let owner = owner.unwrap_or_else(|_| requester.clone());
    let names_requester = call.version >= REQUESTER_SINCE_VERSION;
    let named = |name: &str| text(if names_requester { name } else { "" });
    let response = CreateDelegationTokenResponse {
        principal_type: text(owner.kind()),
        principal_name: text(owner.name()),
        token_requester_principal_type: named(requester.kind()),
        token_requester_principal_name: named(requester.name()),
        ..Default::default()
    };
    match created {
        Ok((token, hmac)) => CreateDelegationTokenResponse {
            issue_timestamp_ms: token.issued_ms,
            expiry_timestamp_ms: token.expires_ms,
            max_timestamp_ms: token.max_ms,
            token_id: text(&token.token_id),
            hmac: hmac.into(),
            ..response
        },
        Err(code) => CreateDelegationTokenResponse {
            error_code: kafka(code),
            issue_timestamp_ms: NO_TIME,
            expiry_timestamp_ms: NO_TIME,
            max_timestamp_ms: NO_TIME,
            ..response
        },
    }
}

async fn create_token(
    call: &Call,
    requester: &Principal,
    owner: &Principal,
    request: &CreateDelegationTokenRequest,
) -> Result<(v1::DelegationTokenRecord, Vec<u8>), ErrorCode> {
    let secret = check(call)?;
    if owner != requester {
        call.check(Operation::CreateTokens, ResourceType::User, owner.as_str())?;
    }
    let renewer = |kind: &str, name: &str| Principal::new(kind, name).ok().filter(Principal::is_user);
    let renewers = request.renewers.iter().map(|named| {
        let renewer = renewer(&named.principal_type, &named.principal_name);
        Ok(renewer.ok_or(ErrorCode::InvalidPrincipalType)?.to_string())
    });
    let message = v1::CreateDelegationTokenRequest {
        owner: owner.to_string(),
        requester: requester.to_string(),
        renewers: renewers.collect::<Result<_, ErrorCode>>()?,
        max_lifetime_ms: request.max_lifetime_ms,
        lifetimes: Some(lifetimes(call)),
        // The gateway chooses the id, so that a retry does not create a second token.
        token_id: random_id().to_string(),
    };
    let send = |mut stub: SecurityClient<Transport>, message| async move {
        stub.create_delegation_token(message).await
    };
    let token = change(call, "created", message, send).await?;
    let hmac = secret.hmac(&token.token_id);
    Ok((token, hmac))
}

fn lifetimes(call: &Call) -> v1::DelegationTokenLifetimes {
    let settings = &call.gateway.config().settings;
    v1::DelegationTokenLifetimes {
        max_ms: settings.int("delegation.token.max.lifetime.ms"),
        renew_ms: settings.int("delegation.token.expiry.time.ms"),
    }
}

/// Changes a token, and returns its new state.
async fn change<Q, F, R>(
    call: &Call,
    action: &str,
    message: Q,
    send: F,
) -> Result<v1::DelegationTokenRecord, ErrorCode>
where
    Q: Clone,
    F: Fn(SecurityClient<Transport>, Q) -> R,
    R: Future<Output = Result<Response<v1::DelegationTokenReply>, Status>> + Send,
{
    let deadline = Deadline::after(ADMIN_TIMEOUT);
    let changed = change_security(call, deadline, RetrySafety::Idempotent, message, send).await;
    let changed = changed.map_err(|failed| failed.error)?;
    changed.outcome(None).ok(()).map_err(|failed| failed.error)?;
    let token = changed.reply.token.ok_or(ErrorCode::RequestTimedOut)?;
    let text_for_audit = format!("{action} {} of {}", token.token_id, token.owner);
    call.gateway
        .audit()
        .changed(call.audited(), "token", &text_for_audit);
    Ok(token)
}

/// Finds the token by its HMAC.
fn token_id_of(call: &Call, hmac: &[u8]) -> Result<String, ErrorCode> {
    let secret = check(call)?;
    let image = call.gateway.metadata().image();
    let mut tokens = image.delegation_tokens();
    let token = tokens.find(|token| secret.verifies(&token.id, hmac));
    token
        .map(|token| token.id.clone())
        .ok_or(ErrorCode::DelegationTokenNotFound)
}

pub(super) fn renew(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_renew)
}

async fn handle_renew(call: Call, request: RenewDelegationTokenRequest) -> RenewDelegationTokenResponse {
    let renewed = async {
        let message = v1::RenewDelegationTokenRequest {
            token_id: token_id_of(&call, &request.hmac)?,
            requester: call.connection.login.client().principal.to_string(),
            renew_period_ms: request.renew_period_ms,
            lifetimes: Some(lifetimes(&call)),
        };
        let send = |mut stub: SecurityClient<Transport>, message| async move {
            stub.renew_delegation_token(message).await
        };
        change(&call, "renewed", message, send).await
    };
    let renewed = renewed.await;
    RenewDelegationTokenResponse {
        expiry_timestamp_ms: renewed.as_ref().map_or(NO_TIME, |token| token.expires_ms),
        error_code: kafka(renewed.err().unwrap_or(ErrorCode::None)),
        ..Default::default()
    }
}

pub(super) fn expire(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_expire)
}

async fn handle_expire(call: Call, request: ExpireDelegationTokenRequest) -> ExpireDelegationTokenResponse {
    let expired = async {
        let message = v1::ExpireDelegationTokenRequest {
            token_id: token_id_of(&call, &request.hmac)?,
            requester: call.connection.login.client().principal.to_string(),
            expiry_time_period_ms: request.expiry_time_period_ms,
        };
        let send = |mut stub: SecurityClient<Transport>, message| async move {
            stub.expire_delegation_token(message).await
        };
        change(&call, "expired", message, send).await
    };
    let expired = expired.await;
    ExpireDelegationTokenResponse {
        expiry_timestamp_ms: expired.as_ref().map_or(NO_TIME, |token| token.expires_ms),
        error_code: kafka(expired.err().unwrap_or(ErrorCode::None)),
        ..Default::default()
    }
}

pub(super) fn describe(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_describe)
}

async fn handle_describe(
    call: Call,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let secret = match check(&call) {
        Ok(secret) => secret,
        Err(code) => {
            return DescribeDelegationTokenResponse {
                error_code: kafka(code),
                ..Default::default()
            };
        }
    };
    let owners = request.owners.map(|owners| {
        let owners = owners.iter();
        let named =
            owners.filter_map(|owner| Principal::new(&owner.principal_type, &owner.principal_name).ok());
        named.collect::<Vec<_>>()
    });
    let own = &call.connection.login.client().principal;
    let is_shown = |token: &&DelegationToken| {
        let owner = token.owner.as_str();
        owners
            .as_ref()
            .is_none_or(|owners| owners.iter().any(|one| token.concerns(one)))
            && (token.concerns(own)
                || call.may(Operation::Describe, ResourceType::DelegationToken, &token.id)
                || call.may(Operation::DescribeTokens, ResourceType::User, owner))
    };
    let image = call.gateway.metadata().image();
    let tokens = image.delegation_tokens().filter(is_shown);
    DescribeDelegationTokenResponse {
        tokens: tokens
            .map(|token| described(call.version, token, &secret))
            .collect(),
        ..Default::default()
    }
}

fn described(version: i16, token: &DelegationToken, secret: &TokenSecret) -> DescribedDelegationToken {
    let renewers = token
        .renewers
        .iter()
        .map(|renewer| DescribedDelegationTokenRenewer {
            principal_type: text(renewer.kind()),
            principal_name: text(renewer.name()),
        });
    let named = |name: &str| {
        text(if version >= REQUESTER_SINCE_VERSION {
            name
        } else {
            ""
        })
    };
    DescribedDelegationToken {
        principal_type: text(token.owner.kind()),
        principal_name: text(token.owner.name()),
        token_requester_principal_type: named(token.requester.kind()),
        token_requester_principal_name: named(token.requester.name()),
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.max_ms,
        token_id: text(&token.id),
        hmac: secret.hmac(&token.id).into(),
        renewers: renewers.collect(),
    }
}
