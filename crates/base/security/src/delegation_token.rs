//! Delegation tokens (KIP-48): short-lived credentials that a user creates for programs that act on their behalf.
//!
//! Clients authenticate with them through SCRAM. The token's id is the user name, and its HMAC in base64 is the
//! password.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use thiserror::Error;

use crate::Principal;
use crate::scram::{self, ScramCredential, ScramMechanism};

/// The stored part of a token. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationToken {
    pub id: String,
    /// The principal that the token authenticates.
    pub owner: Principal,
    /// The principal that created it: the owner, or another user who may create tokens for the owner.
    pub requester: Principal,
    /// Principals who may renew and expire it, in addition to the owner.
    pub renewers: Vec<Principal>,
    pub issued_ms: i64,
    /// When it expires unless it is renewed, at most `max_ms`.
    pub expires_ms: i64,
    pub max_ms: i64,
}

/// Lifetimes of new and renewed tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lifetimes {
    /// `delegation.token.max.lifetime.ms`
    pub max_ms: i64,
    /// `delegation.token.expiry.time.ms`
    pub renew_ms: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum DelegationTokenError {
    /// DELEGATION_TOKEN_EXPIRED
    #[error("the delegation token has expired")]
    Expired,
    /// DELEGATION_TOKEN_OWNER_MISMATCH
    #[error("only the owner and the renewers of a delegation token may change it")]
    OwnerMismatch,
}

impl Lifetimes {
    /// `expires_ms` and `max_ms` of a new token. `max_lifetime_ms` is the client's request. Values up to 0 mean the
    /// maximum.
    pub fn of_new(&self, now_ms: i64, max_lifetime_ms: i64) -> (i64, i64) {
        let max_ms = now_ms.saturating_add(at_most(max_lifetime_ms, self.max_ms));
        (max_ms.min(now_ms.saturating_add(self.renew_ms)), max_ms)
    }
}

fn at_most(requested_ms: i64, limit_ms: i64) -> i64 {
    if requested_ms > 0 {
        requested_ms.min(limit_ms)
    } else {
        limit_ms
    }
}

impl DelegationToken {
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.max_ms < now_ms || self.expires_ms < now_ms
    }

    /// Whether the principal may renew and expire it.
    pub fn is_owner_or_renewer(&self, principal: &Principal) -> bool {
        self.owner == *principal || self.renewers.contains(principal)
    }

    /// Whether the principal may describe it without an ACL. This includes the requester.
    pub fn concerns(&self, principal: &Principal) -> bool {
        self.is_owner_or_renewer(principal) || self.requester == *principal
    }

    /// The new `expires_ms` after RenewDelegationToken. A `period_ms` up to 0 means the maximum.
    pub fn renewed(
        &self,
        by: &Principal,
        now_ms: i64,
        period_ms: i64,
        lifetimes: &Lifetimes,
    ) -> Result<i64, DelegationTokenError> {
        if self.is_expired(now_ms) {
            return Err(DelegationTokenError::Expired);
        }
        if !self.is_owner_or_renewer(by) {
            return Err(DelegationTokenError::OwnerMismatch);
        }
        let requested_ms = now_ms.saturating_add(at_most(period_ms, lifetimes.renew_ms));
        Ok(requested_ms.min(self.max_ms))
    }

    /// The new `expires_ms` after ExpireDelegationToken. `None` means that the token is deleted at once, which a
    /// negative period requests.
    pub fn expired(
        &self,
        by: &Principal,
        now_ms: i64,
        period_ms: i64,
    ) -> Result<Option<i64>, DelegationTokenError> {
        if !self.is_owner_or_renewer(by) {
            return Err(DelegationTokenError::OwnerMismatch);
        }
        if period_ms < 0 {
            return Ok(None);
        }
        if self.is_expired(now_ms) {
            return Err(DelegationTokenError::Expired);
        }
        Ok(Some(now_ms.saturating_add(period_ms).min(self.max_ms)))
    }
}

/// `delegation.token.secret.key`. The HMACs of all tokens are computed from it, so they are not stored.
#[derive(Clone)]
pub struct TokenSecret(hmac::Key);

impl TokenSecret {
    pub fn new(secret_key: &str) -> Self {
        TokenSecret(hmac::Key::new(hmac::HMAC_SHA512, secret_key.as_bytes()))
    }

    /// The HMAC of a token. Clients get it when the token is created, and need it to renew or expire the token.
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Whether the HMAC belongs to the token with this id.
    pub fn verifies(&self, token_id: &str, hmac: &[u8]) -> bool {
        hmac::verify(&self.0, token_id.as_bytes(), hmac).is_ok()
    }

    /// The credential for clients that authenticate with the token. Takes milliseconds to compute.
    pub fn scram_credential(&self, mechanism: ScramMechanism, token_id: &str) -> ScramCredential {
        let password = STANDARD.encode(self.hmac(token_id));
        let random = hmac::sign(
            &self.0,
            format!("{} salt of {token_id}", mechanism.name()).as_bytes(),
        );
        let salt = random.as_ref().first_chunk().map(scram::salt).unwrap_or_default();
        ScramCredential::derive(mechanism, &password, &salt, *scram::ITERATIONS.start())
    }
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSecret")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIMES: Lifetimes = Lifetimes {
        max_ms: 700,
        renew_ms: 100,
    };

    fn token() -> DelegationToken {
        let (expires_ms, max_ms) = LIFETIMES.of_new(1_000, -1);
        DelegationToken {
            id: "id".to_owned(),
            owner: Principal::user("alice"),
            requester: Principal::user("admin"),
            renewers: vec![Principal::user("bob")],
            issued_ms: 1_000,
            expires_ms,
            max_ms,
        }
    }

    #[test]
    fn new_tokens_respect_the_requested_and_the_maximum_lifetime() {
        assert_eq!(LIFETIMES.of_new(1_000, -1), (1_100, 1_700));
        assert_eq!(LIFETIMES.of_new(1_000, 50), (1_050, 1_050));
        assert_eq!(LIFETIMES.of_new(1_000, i64::MAX), (1_100, 1_700));
    }

    #[test]
    fn tokens_are_renewed() {
        let renew = |by: &str, now_ms, period_ms| {
            token().renewed(&Principal::user(by), now_ms, period_ms, &LIFETIMES)
        };
        assert_eq!(renew("alice", 1_100, -1), Ok(1_200));
        assert_eq!(renew("bob", 1_100, 10), Ok(1_110));
        assert_eq!(
            renew("admin", 1_100, 10),
            Err(DelegationTokenError::OwnerMismatch)
        );
        assert_eq!(renew("alice", 1_101, 10), Err(DelegationTokenError::Expired));
        assert!(token().concerns(&Principal::user("admin")) && !token().concerns(&Principal::user("eve")));
        let old = DelegationToken {
            expires_ms: 1_650,
            ..token()
        };
        assert_eq!(old.renewed(&old.owner, 1_640, 0, &LIFETIMES), Ok(1_700));
    }

    #[test]
    fn tokens_are_expired() {
        let expire = |by: &str, now_ms, period_ms| token().expired(&Principal::user(by), now_ms, period_ms);
        assert_eq!(expire("alice", 1_050, 5), Ok(Some(1_055)));
        assert_eq!(expire("bob", 1_050, i64::MAX), Ok(Some(1_700)));
        assert_eq!(expire("eve", 1_050, -1), Err(DelegationTokenError::OwnerMismatch));
        assert_eq!(expire("alice", 5_000, 5), Err(DelegationTokenError::Expired));
        assert_eq!(expire("alice", 5_000, -1), Ok(None));
    }

    #[test]
    fn only_the_right_hmac_verifies() {
        let secret = TokenSecret::new("key");
        let hmac = secret.hmac("id");
        // printf id | openssl dgst -sha512 -hmac key -binary | base64
        let expected =
            "aSA7IkWyB8Yvd5QD6kFnqpTOWxStWVN2+Jx9S1KGvERNr7Vtzbym26dQs3UQ858IduHslsBkS5g2QsF591iFjA==";
        assert_eq!(STANDARD.encode(&hmac), expected);
        assert!(secret.verifies("id", &hmac));
        assert!(!secret.verifies("other", &hmac) && !secret.verifies("id", &hmac[1..]));
        assert!(!TokenSecret::new("other").verifies("id", &hmac));
    }
}
