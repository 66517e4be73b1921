//! Replaces the error codes that an API's clients do not handle.

use strom_kafka_codec::ErrorScope;
use strom_types::ErrorCode;

use super::{AllowedCodes, CodeReplacement, Codes};
use crate::any_response::AnyResponse;
use crate::error_codes::kafka;

impl AllowedCodes {
    /// Returns `code` or its replacement. `Err` = the table did not expect the code.
    pub(super) fn replacement(
        &self,
        scope: ErrorScope,
        version: i16,
        code: ErrorCode,
    ) -> Result<ErrorCode, ErrorCode> {
        let codes = self.codes(scope);
        let fits = |code: ErrorCode| {
            matches!(code, ErrorCode::None | ErrorCode::UnknownServerError) || codes.contains(&code)
        };
        let of_version = |one: &&CodeReplacement| one.code == code && version < one.before && fits(one.by);
        if let Some(replaced) = self.replaced.iter().find(of_version) {
            return Ok(replaced.by);
        }
        if fits(code) {
            return Ok(code);
        }
        let retriable = codes
            .first()
            .filter(|first| first.is_retriable() && code.is_retriable());
        Err(retriable.copied().unwrap_or(ErrorCode::UnknownServerError))
    }

    pub(super) fn codes(&self, scope: ErrorScope) -> Codes {
        match scope {
            ErrorScope::Whole => self.whole,
            ErrorScope::Part => self.part,
        }
    }
}

/// Replaces codes that the API's clients do not handle. Returns how many of them the table did not expect.
pub(crate) fn replace_unexpected_codes(version: i16, response: &mut (impl AnyResponse + ?Sized)) -> u64 {
    let (api, mut unexpected) = (response.api(), 0);
    response.visit_codes(version, &mut |scope, code| {
        if *code != 0 {
            let replacement = ErrorCode::try_from(i32::from(*code))
                .map_err(|_| ErrorCode::UnknownServerError)
                .and_then(|code| match AllowedCodes::of(api) {
                    Some(allowed) => allowed.replacement(scope, version, code),
                    None => Ok(code),
                });
            unexpected += u64::from(replacement.is_err());
            *code = kafka(replacement.unwrap_or_else(|instead| instead));
        }
    });
    unexpected
}

/// The answers that follow from the absence of a topic or an ACL.
const REFUSALS: [ErrorCode; 6] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
];

/// Lets clients retry where they would give up, if the API has a code for that. Metadata that lacks entries does not prove
/// that a topic or an ACL does not exist.
pub(crate) fn make_refusals_retriable(version: i16, response: &mut (impl AnyResponse + ?Sized)) {
    let Some(allowed) = AllowedCodes::of(response.api()) else {
        return;
    };
    response.visit_codes(version, &mut |scope, code| {
        let retriable = allowed.codes(scope).first().filter(|first| first.is_retriable());
        if let Some(retriable) = retriable.filter(|_| REFUSALS.map(kafka).contains(code)) {
            *code = kafka(*retriable);
        }
    });
}
