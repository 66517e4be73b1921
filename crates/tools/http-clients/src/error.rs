//! Failed requests to a service.

use http::StatusCode;
use serde::Deserialize;
use thiserror::Error;

/// Services can quote whole schemas or stack traces in their messages.
const MESSAGE_CHARS_MAX: usize = 2000;

/// The messages continue a sentence that begins with the name of the service.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RestError {
    #[error("did not respond")]
    NoResponse,
    #[error("is unreachable ({0})")]
    Unreachable(String),
    #[error("returned {0}")]
    Refused(StatusCode, ErrorBody),
    /// Only from the built-in registry.
    #[error("cannot be used with the login for Kafka: {0}")]
    KafkaLoginFailed(String),
    /// Only from the built-in registry.
    #[error("refused the request. {0}")]
    AclMissing(String),
    #[error("returned an invalid response")]
    Malformed,
    #[error("returned more than {} MiB", mebibytes(.0))]
    TooLarge(usize),
}

fn mebibytes(bytes: &usize) -> usize {
    *bytes >> 20
}

/// The body of an error. Schema registries and Kafka Connect use the same field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ErrorBody {
    #[serde(default)]
    pub message: String,
}

impl ErrorBody {
    /// Proxies return errors in other formats. These have no message.
    pub(crate) fn parse(body: &[u8]) -> Self {
        let mut parsed: ErrorBody = serde_json::from_slice(body).unwrap_or_default();
        if let Some((end, _)) = parsed.message.char_indices().nth(MESSAGE_CHARS_MAX) {
            parsed.message.truncate(end);
            parsed.message.push('…');
        }
        parsed
    }
}

impl RestError {
    /// The explanation of the service.
    pub fn message(&self) -> Option<&str> {
        match self {
            RestError::Refused(_, body) if !body.message.is_empty() => Some(&body.message),
            _ => None,
        }
    }

    pub fn status(&self) -> Option<StatusCode> {
        match self {
            RestError::Refused(status, _) => Some(*status),
            _ => None,
        }
    }

    /// Whether another server of the same service may work.
    pub(crate) fn is_outage(&self) -> bool {
        match self {
            RestError::NoResponse | RestError::Unreachable(_) => true,
            RestError::Refused(status, _) => status.is_server_error(),
            RestError::KafkaLoginFailed(_)
            | RestError::AclMissing(_)
            | RestError::Malformed
            | RestError::TooLarge(_) => false,
        }
    }
}
