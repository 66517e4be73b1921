//! The message of a client: `n,,^Aauth=Bearer TOKEN^Aextension=value^A^A`.

use std::collections::BTreeMap;
use std::fmt;

use super::TokenError;
use crate::SASL_MESSAGE_BYTES_MAX;

const SEPARATOR: char = '\u{1}';

/// The response to an invalid token. Authentication only fails after the client has acknowledged it.
pub const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
/// How a client acknowledges that its token is invalid.
pub const ACKNOWLEDGEMENT: &[u8] = &[1];

/// The message of a client that logs in with this token.
pub fn login_message(token: &str) -> Vec<u8> {
    format!("n,,{SEPARATOR}auth=Bearer {token}{SEPARATOR}{SEPARATOR}").into_bytes()
}

#[derive(Clone, PartialEq, Eq)]
pub struct BearerMessage {
    pub token: String,
    /// Must be empty or the token's principal.
    pub authorization_id: String,
    /// SASL extensions (KIP-342).
    pub extensions: BTreeMap<String, String>,
}

impl BearerMessage {
    pub fn parse(message: &[u8]) -> Result<Self, TokenError> {
        Self::read(message).ok_or(TokenError::Malformed)
    }

    fn read(message: &[u8]) -> Option<Self> {
        if message.len() > SASL_MESSAGE_BYTES_MAX {
            return None;
        }
        let text = std::str::from_utf8(message).ok()?;
        let (authorization_id, fields) = text.strip_prefix("n,")?.split_once(',')?;
        let authorization_id = match authorization_id {
            "" => String::new(),
            given => given.strip_prefix("a=")?.replace("=2C", ",").replace("=3D", "="),
        };
        let fields = fields.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
        let mut extensions = BTreeMap::new();
        for field in fields.split_terminator(SEPARATOR) {
            let (key, value) = field.split_once('=')?;
            let is_key = !key.is_empty() && key.bytes().all(|b| b.is_ascii_alphabetic());
            let is_value = value
                .bytes()
                .all(|b| matches!(b, 0x20..=0x7e | b'\t' | b'\r' | b'\n'));
            if !is_key || !is_value || extensions.insert(key.to_owned(), value.to_owned()).is_some() {
                return None;
            }
        }
        let credentials = extensions.remove("auth")?;
        let (scheme, token) = credentials.split_once(' ')?;
        let token = token.trim_start_matches(' ');
        let is_token = token
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'));
        (scheme.eq_ignore_ascii_case("bearer") && is_token).then(|| BearerMessage {
            token: token.to_owned(),
            authorization_id,
            extensions,
        })
    }
}

impl fmt::Debug for BearerMessage {
    /// Without the token, which is as good as a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("BearerMessage");
        shown
            .field("extensions", &self.extensions)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_send_what_servers_parse() {
        let parsed = BearerMessage::parse(&login_message("a.b-_.c")).unwrap();
        assert_eq!(
            (parsed.token.as_str(), parsed.authorization_id.as_str()),
            ("a.b-_.c", "")
        );
        assert!(parsed.extensions.is_empty());
    }

    #[test]
    fn messages_are_parsed() {
        let parsed =
            BearerMessage::parse(b"n,a=al=2Cice,\x01auth=bearer a.b-_.c\x01traceId=12 3\x01\x01").unwrap();
        assert_eq!(
            (parsed.token.as_str(), parsed.authorization_id.as_str()),
            ("a.b-_.c", "al,ice")
        );
        assert_eq!(
            parsed.extensions,
            [("traceId".to_owned(), "12 3".to_owned())].into()
        );
        for message in [
            "",
            "n,,",
            "n,,\x01\x01",
            "p=tls-unique,,\x01auth=Bearer a\x01\x01",
            "n,alice,\x01auth=Bearer a\x01\x01",
            "n,,\x01auth=Basic a\x01\x01",
            "n,,\x01auth=Bearer a b\x01\x01",
            "n,,\x01auth=Bearer a",
            "n,,\x01auth=Bearer a\x01auth=Bearer b\x01\x01",
            "n,,\x01trace1=a\x01auth=Bearer a\x01\x01",
        ] {
            assert!(BearerMessage::parse(message.as_bytes()).is_err(), "{message:?}");
        }
    }
}
