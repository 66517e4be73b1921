//! Generates passwords, and reads them from files.

use std::io;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use strom_kafka_client::admin::users::random_bytes;
use strom_settings::read_text;
use thiserror::Error;

#[derive(Debug, Error)]
#[error("cannot read the password from {}: {source}", .path.display())]
pub struct PasswordFileError {
    path: PathBuf,
    source: io::Error,
}

/// Reads the first line of a file, in the encoding of the user's editor or shell.
pub fn read_password(path: &Path) -> Result<String, PasswordFileError> {
    let text = read_text(path).map_err(|source| PasswordFileError {
        path: path.to_owned(),
        source,
    })?;
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// Generates 24 characters that need no quotes in a shell.
pub fn generate_password() -> String {
    URL_SAFE_NO_PAD.encode(random_bytes::<18>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_passwords_differ() {
        let (one, other) = (generate_password(), generate_password());
        assert_eq!((one.len(), other.len()), (24, 24));
        assert_ne!(one, other);
    }
}
