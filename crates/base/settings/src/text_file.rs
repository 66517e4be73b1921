//! Reads text files that users have written, in the encoding of their editor or shell.

use std::path::Path;
use std::{fs, io};

use strom_config::decode_text;

/// The text of a file in UTF-8, UTF-16 or ISO-8859-1, without its byte order mark.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode_text(&fs::read(path)?).into_owned())
}
