//! Reads text files of users in the encoding of their editor or shell.

use std::fs;
use std::path::Path;

use strom_config::decode_text;

use crate::exit::Error;

/// Reads a file. Errors name `what` it contains.
pub(crate) fn read(path: &Path, what: &str) -> Result<String, Error> {
    let bytes = fs::read(path).map_err(|source| Error::Input {
        what: format!("cannot read {what} from {}", path.display()),
        source,
    })?;
    Ok(decode_text(&bytes).into_owned())
}

/// Whether the encoding can only be guessed, because it is neither UTF-8 nor UTF-16. ASCII characters have a zero
/// byte in UTF-16.
pub(crate) fn is_guessed(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_err() && !bytes.contains(&0)
}
