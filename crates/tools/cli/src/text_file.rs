//! Reads text files of users in the encoding of their editor or shell.

mod lines;

use std::path::Path;

use strom_settings::read_text;

pub(crate) use self::lines::{Content, Lines};
use crate::exit::Error;

/// Reads a file. Errors name `what` it contains.
pub(crate) fn read(path: &Path, what: &str) -> Result<String, Error> {
    read_text(path).map_err(|source| Error::Input {
        what: format!("cannot read {what} from {}", path.display()),
        source,
    })
}

/// Whether the encoding can only be guessed, because it is neither UTF-8 nor UTF-16. ASCII characters have a zero
/// byte in UTF-16.
pub(crate) fn is_guessed(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_err() && !bytes.contains(&0)
}

/// The message of an error in the JSON `text`, with its cause if that is a common one. It quotes nothing from the text,
/// which may contain passwords.
pub(crate) fn json_error(text: &str, error: &serde_json::Error) -> String {
    let line = text
        .lines()
        .nth(error.line().saturating_sub(1))
        .unwrap_or_default();
    let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
    let cause = match rest.chars().next() {
        _ if text.trim().is_empty() => "the file is empty",
        _ if !error.is_syntax() => return error.to_string(),
        Some('`') => "remove the code fence of Markdown",
        Some('/' | '#') => "JSON has no comments",
        Some('\'' | '‘' | '’' | '“' | '”' | '„') => "JSON needs straight double quotes",
        Some('\u{a0}') => "this is a no-break space",
        _ if rest.starts_with("NaN") || rest.starts_with("Infinity") => "JSON has no NaN or Infinity",
        _ => return error.to_string(),
    };
    format!("{error}: {cause}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_in_json_name_common_causes() {
        for (text, end) in [
            (" \n", "the file is empty"),
            ("```json\n{}\n```", "Markdown"),
            ("{\r\n  // orders\r\n}", "no comments"),
            ("{“a”: 1}", "double quotes"),
            ("{\"ü\":\u{a0}1}", "no-break space"),
            ("[NaN]", "NaN or Infinity"),
            ("[1,]", "trailing comma at line 1 column 4"),
        ] {
            let error = serde_json::from_str::<serde_json::Value>(text).unwrap_err();
            let message = json_error(text, &error);
            assert!(message.ends_with(end), "{text:?}: {message}");
        }
    }
}
