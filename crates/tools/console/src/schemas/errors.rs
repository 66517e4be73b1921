//! The errors of API requests that needed the schema registry.

use strom_http_clients::RestError;
use strom_http_clients::registry::SchemaError;

use crate::error::{ApiError, ErrorKind};
use crate::service_error::service_error;

impl From<SchemaError> for ApiError {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::Registry(error) => registry_error(&error),
            SchemaError::Unknown => ApiError::new(ErrorKind::NotFound, error.to_string()),
            error => ApiError::bad_request(error.to_string()),
        }
    }
}

pub(crate) fn registry_error(error: &RestError) -> ApiError {
    service_error("the schema registry", error)
}
