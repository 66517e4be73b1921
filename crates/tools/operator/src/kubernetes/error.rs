//! Errors of requests to the API server.

use strom_types::root_cause;
use thiserror::Error;

/// Why a request to Kubernetes failed.
#[derive(Debug, Error)]
pub(crate) enum KubernetesError {
    #[error("cannot use the service account: {0}")]
    ServiceAccount(String),
    #[error("invalid request to Kubernetes: {0}")]
    Request(#[from] kube::core::request::Error),
    #[error("cannot reach the API server of Kubernetes: {0}")]
    Unreachable(String),
    #[error("Kubernetes has no such object")]
    NotFound,
    #[error("another client has changed the object in Kubernetes")]
    Conflict,
    #[error("Kubernetes refused the request with status {code}: {message}")]
    Refused { code: u16, message: String },
    #[error("the response of Kubernetes is larger than {0} bytes")]
    TooLarge(usize),
    #[error("the response of Kubernetes is malformed: {0}")]
    Malformed(#[from] serde_json::Error),
}

impl From<reqwest::Error> for KubernetesError {
    /// Keeps the innermost cause, which says what went wrong.
    fn from(error: reqwest::Error) -> Self {
        Self::Unreachable(root_cause(&error).to_string())
    }
}

/// Turns [`KubernetesError::NotFound`] into `None`.
pub(super) fn if_found<T>(result: Result<T, KubernetesError>) -> Result<Option<T>, KubernetesError> {
    match result {
        Err(KubernetesError::NotFound) => Ok(None),
        other => other.map(Some),
    }
}
