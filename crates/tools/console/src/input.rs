//! Reads the JSON body of a request.

use axum::body::to_bytes;
use axum::extract::{FromRequest, Request};
use axum::http::header;
use serde::de::DeserializeOwned;

use crate::error::{ApiError, ErrorKind};

/// A JSON body of at most `MAX` bytes.
pub(crate) struct Input<T, const MAX: usize = { 1 << 20 }>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync, const MAX: usize> FromRequest<S> for Input<T, MAX> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let kind = request.headers().get(header::CONTENT_TYPE);
        // An HTML form on another site cannot send this content type.
        if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json")) {
            return Err(ApiError::bad_request("expected Content-Type: application/json"));
        }
        let too_large = |_| {
            ApiError::new(
                ErrorKind::TooLarge,
                format!("the request is larger than {MAX} bytes"),
            )
        };
        let body = to_bytes(request.into_body(), MAX).await.map_err(too_large)?;
        let input = serde_json::from_slice(&body);
        input
            .map(Input)
            .map_err(|error| ApiError::bad_request(error.to_string()))
    }
}
