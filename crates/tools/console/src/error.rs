//! Errors of the API, in the form that the pages get.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use strom_kafka_client::KafkaError;
use strom_types::ErrorCode;

/// The category of an error. The pages depend on it, not on the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ErrorKind {
    BadRequest,
    LoginRequired,
    LoginFailed,
    /// The identity provider does not respond as expected.
    LoginUnavailable,
    /// The cluster does not accept the token of the identity provider.
    TokenRefused,
    Forbidden,
    ReadOnly,
    ForeignSite,
    NotFound,
    Conflict,
    TooLarge,
    Refused,
    Busy,
    Unsupported,
    Unreachable,
    Timeout,
    /// A schema registry or Kafka Connect does not work.
    ServiceUnavailable,
}

impl ErrorKind {
    fn status(self) -> StatusCode {
        match self {
            ErrorKind::BadRequest => StatusCode::BAD_REQUEST,
            ErrorKind::LoginRequired | ErrorKind::LoginFailed => StatusCode::UNAUTHORIZED,
            ErrorKind::TokenRefused | ErrorKind::Forbidden | ErrorKind::ReadOnly | ErrorKind::ForeignSite => {
                StatusCode::FORBIDDEN
            }
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::Conflict => StatusCode::CONFLICT,
            ErrorKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ErrorKind::Refused => StatusCode::UNPROCESSABLE_ENTITY,
            ErrorKind::Busy => StatusCode::TOO_MANY_REQUESTS,
            ErrorKind::Unsupported => StatusCode::NOT_IMPLEMENTED,
            ErrorKind::LoginUnavailable | ErrorKind::ServiceUnavailable | ErrorKind::Unreachable => {
                StatusCode::BAD_GATEWAY
            }
            ErrorKind::Timeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    fn hint(self) -> Option<&'static str> {
        match self {
            ErrorKind::LoginUnavailable => Some(
                "Try again in a moment. If this continues, the operator of the console should check oidc.issuer, \
                 oidc.ssl.truststore.location and the web proxy.",
            ),
            ErrorKind::TokenRefused => Some(
                "The operator should compare the token with the cluster's settings for OAUTHBEARER: the key set, issuer, \
                 audience and name claim. The cluster's log contains the reason.",
            ),
            ErrorKind::Forbidden => Some("Ask an administrator of the cluster for the ACLs that this needs."),
            ErrorKind::ReadOnly => Some("To allow changes, start the console with --allow-changes."),
            ErrorKind::Busy => Some("Try again in a moment."),
            ErrorKind::Unreachable => Some(
                "Check that the cluster is running, and that the console has the right bootstrap servers.",
            ),
            ErrorKind::Timeout => Some("Many of the brokers may be down. See the overview for details."),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ApiError {
    #[serde(rename = "error")]
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
    hint: Option<&'static str>,
    /// Kafka's name for the error.
    kafka: Option<&'static str>,
    /// The parameter or form field with the mistake.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<&'static str>,
    /// The character of this field where the mistake begins, counted from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<usize>,
}

impl ApiError {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        ApiError {
            kind,
            message: message.into(),
            hint: kind.hint(),
            kafka: None,
            field: None,
            position: None,
        }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::BadRequest, message)
    }

    /// Names the field with the mistake, so that the page can show the error beside it.
    pub(crate) fn in_field(mut self, field: &'static str) -> Self {
        self.field = Some(field);
        self
    }

    pub(crate) fn at(mut self, position: usize) -> Self {
        self.position = Some(position);
        self
    }
}

impl From<KafkaError> for ApiError {
    fn from(error: KafkaError) -> Self {
        let code = error.code();
        let kind = match &error {
            KafkaError::Unsupported { .. } => ErrorKind::Unsupported,
            KafkaError::Timeout { .. } if code.is_none_or(ErrorCode::is_retriable) => ErrorKind::Timeout,
            _ => code.map_or(ErrorKind::Unreachable, error_kind),
        };
        ApiError {
            kafka: code.map(ErrorCode::name),
            ..Self::new(kind, error.to_string())
        }
    }
}

fn error_kind(code: ErrorCode) -> ErrorKind {
    use ErrorCode as E;
    match code {
        // The credentials worked at login, so they have changed since.
        E::SaslAuthenticationFailed => ErrorKind::LoginRequired,
        E::TopicAuthorizationFailed
        | E::GroupAuthorizationFailed
        | E::ClusterAuthorizationFailed
        | E::TransactionalIdAuthorizationFailed => ErrorKind::Forbidden,
        E::UnknownTopicOrPartition
        | E::UnknownTopicId
        | E::GroupIdNotFound
        | E::ResourceNotFound
        | E::OffsetOutOfRange => ErrorKind::NotFound,
        E::TopicAlreadyExists
        | E::NonEmptyGroup
        | E::UnknownMemberId
        | E::IllegalGeneration
        | E::ReassignmentInProgress => ErrorKind::Conflict,
        E::MessageTooLarge | E::RecordListTooLarge => ErrorKind::TooLarge,
        E::UnsupportedVersion | E::SecurityDisabled => ErrorKind::Unsupported,
        _ => ErrorKind::Refused,
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = self.kind.status();
        (status, Json(self)).into_response()
    }
}

/// A JSON response.
pub(crate) struct Json<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(text) => ([(header::CONTENT_TYPE, "application/json")], text).into_response(),
            Err(error) => {
                tracing::error!(%error, "cannot serialize a response");
                StatusCode::INTERNAL_SERVER_ERROR.into_response()
            }
        }
    }
}
