//! Errors of API requests that needed a schema registry or Kafka Connect.

use http::StatusCode;
use strom_http_clients::RestError;

use crate::error::{ApiError, ErrorKind};

/// `service` begins the message, such as "the schema registry".
pub(crate) fn service_error(service: &str, error: &RestError) -> ApiError {
    let kind = match error.status() {
        Some(StatusCode::NOT_FOUND) => ErrorKind::NotFound,
        Some(StatusCode::CONFLICT) => ErrorKind::Conflict,
        Some(StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY) => ErrorKind::Refused,
        Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
            let message = format!("{service} {error}: check the credentials in the console's configuration");
            return ApiError::new(ErrorKind::ServiceUnavailable, message);
        }
        None if matches!(error, RestError::AclMissing(_)) => ErrorKind::Forbidden,
        _ => ErrorKind::ServiceUnavailable,
    };
    let message = match error.message() {
        Some(explanation) => format!("{service}: {explanation}"),
        None => format!("{service} {error}"),
    };
    ApiError::new(kind, message)
}
