//! Errors of internal calls. They distinguish whether the call may have had an effect.

use strom_proto::convert::error_code;
use strom_proto::v1::ServiceError;
use strom_types::ErrorCode;
use thiserror::Error;

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum EndpointError {
    #[error("invalid endpoint {0:?}: use host:port, unix:///path or local:name")]
    Malformed(String),
    #[error("no service named {0:?} runs in this process")]
    NotInThisProcess(String),
}

/// A failed unary call.
#[derive(Clone, PartialEq, Debug, Error)]
pub enum CallError {
    /// The service refused the call and did nothing.
    #[error("{}: {}", error_code(.0.code), .0.message)]
    Refused(ServiceError),
    /// The connection failed, so nothing was sent.
    #[error("cannot connect to {target}: {reason}")]
    Unreachable { target: String, reason: String },
    /// The request may have been sent, and its outcome is unknown.
    #[error("no reply from {target}: {reason}")]
    Indeterminate { target: String, reason: String },
}

impl CallError {
    /// Converts the error that a service of `target` returned.
    pub fn of_service(target: &str, error: ServiceError) -> Self {
        if error_code(error.code) == ErrorCode::Indeterminate {
            return CallError::Indeterminate {
                target: target.to_owned(),
                reason: error.message,
            };
        }
        CallError::Refused(error)
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            CallError::Refused(error) => error_code(error.code),
            CallError::Unreachable { .. } => ErrorCode::ControllerUnavailable,
            CallError::Indeterminate { .. } => ErrorCode::Indeterminate,
        }
    }

    /// Whether the leader itself refused the call, so that trying other controllers is pointless.
    pub(crate) fn is_of_leader(&self) -> bool {
        matches!(self, CallError::Refused(_))
            && !matches!(
                self.code(),
                ErrorCode::NotController | ErrorCode::ControllerUnavailable
            )
    }
}

impl From<EndpointError> for CallError {
    fn from(error: EndpointError) -> Self {
        CallError::Unreachable {
            target: "endpoint".into(),
            reason: error.to_string(),
        }
    }
}
