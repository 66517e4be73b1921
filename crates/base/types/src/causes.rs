//! Finds the cause of an error that libraries have wrapped.

use std::error::Error;

/// The innermost source of an error, such as "connection refused", or the error itself if it has no source.
pub fn root_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}
