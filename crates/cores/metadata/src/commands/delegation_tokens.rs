//! Commands for delegation tokens (KIP-48): create, renew and expire.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_security::Principal;
use strom_security::delegation_token::{DelegationToken, DelegationTokenError, Lifetimes};
use strom_types::{ErrorCode, WallMs};

use super::{CommandError, Reply, broken, refuse, require_security};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, token_record};

/// Limit of expired tokens that are removed with each new one.
const SWEPT_MAX: usize = 1000;

#[derive(Clone, PartialEq, Debug)]
pub enum DelegationTokenChange {
    Create(v1::CreateDelegationTokenRequest),
    Renew(v1::RenewDelegationTokenRequest),
    Expire(v1::ExpireDelegationTokenRequest),
}

pub(super) fn change(
    builder: &mut MetadataBatchBuilder,
    change: &DelegationTokenChange,
    now: WallMs,
) -> Result<Reply, CommandError> {
    require_security(&builder.image)?;
    let token = match change {
        DelegationTokenChange::Create(request) => create(builder, request, now),
        DelegationTokenChange::Renew(request) => renew(builder, request, now),
        DelegationTokenChange::Expire(request) => expire(builder, request, now),
    }?;
    Ok(Reply::DelegationToken(v1::DelegationTokenReply {
        token: Some(token_record(&token)),
        ..Default::default()
    }))
}

fn create(
    builder: &mut MetadataBatchBuilder,
    request: &v1::CreateDelegationTokenRequest,
    now: WallMs,
) -> Result<DelegationToken, CommandError> {
    if let Some(made) = builder.image.delegation_token(&request.token_id) {
        return Ok(made.clone());
    }
    if request.token_id.is_empty() {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            "The delegation token has no id.",
        ));
    }
    let (expires_ms, max_ms) = lifetimes(request.lifetimes)?.of_new(now.0, request.max_lifetime_ms);
    let renewers = request.renewers.iter().map(|renewer| user(renewer));
    let token = DelegationToken {
        id: request.token_id.clone(),
        owner: user(&request.owner)?,
        requester: user(&request.requester)?,
        renewers: renewers.collect::<Result<_, _>>()?,
        issued_ms: now.0,
        expires_ms,
        max_ms,
    };
    sweep(builder, now)?;
    put(builder, token)
}

fn renew(
    builder: &mut MetadataBatchBuilder,
    request: &v1::RenewDelegationTokenRequest,
    now: WallMs,
) -> Result<DelegationToken, CommandError> {
    let mut token = known(&builder.image, &request.token_id)?;
    let (by, lifetimes) = (user(&request.requester)?, lifetimes(request.lifetimes)?);
    token.expires_ms = token
        .renewed(&by, now.0, request.renew_period_ms, &lifetimes)
        .map_err(refused)?;
    put(builder, token)
}

fn expire(
    builder: &mut MetadataBatchBuilder,
    request: &v1::ExpireDelegationTokenRequest,
    now: WallMs,
) -> Result<DelegationToken, CommandError> {
    let mut token = known(&builder.image, &request.token_id)?;
    let period_ms = request.expiry_time_period_ms;
    let expires_ms = token
        .expired(&user(&request.requester)?, now.0, period_ms)
        .map_err(refused)?;
    token.expires_ms = expires_ms.unwrap_or(now.0);
    if expires_ms.is_some() {
        return put(builder, token);
    }
    remove(builder, &token.id)?;
    Ok(token)
}

fn known(image: &Image, id: &str) -> Result<DelegationToken, CommandError> {
    image.delegation_token(id).cloned().ok_or_else(|| {
        refuse(
            ErrorCode::DelegationTokenNotFound,
            "Delegation Token is not found on server.",
        )
    })
}

fn user(principal: &str) -> Result<Principal, CommandError> {
    let parsed = principal.parse().ok().filter(Principal::is_user);
    parsed.ok_or_else(|| {
        refuse(
            ErrorCode::InvalidPrincipalType,
            format!("Only users can own and renew delegation tokens, and {principal:?} is not a user."),
        )
    })
}

fn lifetimes(sent: Option<v1::DelegationTokenLifetimes>) -> Result<Lifetimes, CommandError> {
    let sent = sent.filter(|sent| sent.max_ms > 0 && sent.renew_ms > 0);
    sent.map(|sent| Lifetimes {
        max_ms: sent.max_ms,
        renew_ms: sent.renew_ms,
    })
    .ok_or_else(|| refuse(ErrorCode::InvalidRequest, "The delegation token has no lifetime."))
}

fn refused(error: DelegationTokenError) -> CommandError {
    let code = match error {
        DelegationTokenError::Expired => ErrorCode::DelegationTokenExpired,
        DelegationTokenError::OwnerMismatch => ErrorCode::DelegationTokenOwnerMismatch,
    };
    refuse(code, error.to_string())
}

fn put(builder: &mut MetadataBatchBuilder, token: DelegationToken) -> Result<DelegationToken, CommandError> {
    let record = Record::DelegationToken(token_record(&token));
    builder.push(record).map_err(|error| broken(&error))?;
    Ok(token)
}

fn remove(builder: &mut MetadataBatchBuilder, id: &str) -> Result<(), CommandError> {
    let token_id = id.to_owned();
    let record = Record::RemoveDelegationToken(v1::RemoveDelegationTokenRecord { token_id });
    builder.push(record).map_err(|error| broken(&error))
}

/// Removes some expired tokens. They cannot be used, but must not accumulate.
fn sweep(builder: &mut MetadataBatchBuilder, now: WallMs) -> Result<(), CommandError> {
    let tokens = builder.image.delegation_tokens();
    let expired = tokens.filter(|token| token.is_expired(now.0)).take(SWEPT_MAX);
    let expired: Vec<String> = expired.map(|token| token.id.clone()).collect();
    expired.iter().try_for_each(|id| remove(builder, id))
}
