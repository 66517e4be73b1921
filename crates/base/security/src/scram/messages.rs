//! Parses SCRAM messages, such as `n=alice,r=nonce,…`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::ScramError;
use crate::SASL_MESSAGE_BYTES_MAX;

/// The remaining attributes of a message.
pub(super) struct Attributes<'a>(Option<&'a str>);

impl<'a> Attributes<'a> {
    pub(super) fn new(message: &'a str) -> Self {
        Attributes(Some(message))
    }

    /// The value of the next attribute, which must have this name. `m` stands for an extension that must be supported.
    pub(super) fn value_of(&mut self, name: &'static str) -> Result<&'a str, ScramError> {
        match self.next() {
            Some((found, value)) if found == name => Ok(value),
            Some(("m", _)) => Err(ScramError::UnsupportedExtension),
            _ => Err(ScramError::Malformed(name)),
        }
    }

    /// The remaining attributes, which are optional extensions.
    pub(super) fn extensions(self) -> Result<Vec<(&'a str, &'a str)>, ScramError> {
        if self.0.is_none() {
            return Ok(Vec::new());
        }
        let complete = self.0.into_iter().flat_map(|rest| rest.split(',')).map(attribute);
        complete
            .collect::<Option<_>>()
            .ok_or(ScramError::Malformed("extension"))
    }
}

impl<'a> Iterator for Attributes<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        let (first, rest) = match self.0?.split_once(',') {
            Some((first, rest)) => (first, Some(rest)),
            None => (self.0?, None),
        };
        self.0 = rest;
        attribute(first)
    }
}

fn attribute(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    let is_name = !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphabetic());
    is_name.then_some((name, value))
}

pub(super) fn text(message: &[u8]) -> Result<&str, ScramError> {
    if message.len() > SASL_MESSAGE_BYTES_MAX {
        return Err(ScramError::Malformed("too long"));
    }
    std::str::from_utf8(message).map_err(|_| ScramError::Malformed("not UTF-8"))
}

pub(super) fn base64(value: &str) -> Result<Vec<u8>, ScramError> {
    STANDARD
        .decode(value)
        .map_err(|_| ScramError::Malformed("not base64"))
}

pub(super) fn encode(value: &[u8]) -> String {
    STANDARD.encode(value)
}

/// Escapes commas and equal signs, which have a meaning in messages.
pub(super) fn escape(username: &str) -> String {
    username.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Result<String, ScramError> {
    let mut parts = name.split('=');
    let mut username = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (character, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            _ => return Err(ScramError::Malformed("user name")),
        };
        username.push(character);
        username.push_str(rest);
    }
    if username.is_empty() || username.contains('\0') {
        return Err(ScramError::Malformed("user name"));
    }
    Ok(username)
}

/// The first message of a client: `n,,n=alice,r=nonce`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientFirst {
    pub username: String,
    /// Whether the name is the id of a delegation token, and the password its HMAC (KIP-48).
    pub token_authenticated: bool,
    pub(super) nonce: String,
    /// For example `n,,`. The client repeats it in its last message.
    pub(super) header: String,
    /// The message without the header.
    pub(super) bare: String,
}

impl ClientFirst {
    pub fn parse(message: &[u8]) -> Result<Self, ScramError> {
        let message = text(message)?;
        let (binding, rest) = message.split_once(',').ok_or(ScramError::Malformed("header"))?;
        let (authorization_id, bare) = rest.split_once(',').ok_or(ScramError::Malformed("header"))?;
        // y means that the client supports channel binding, but the server did not offer it.
        if !matches!(binding, "n" | "y") {
            return Err(ScramError::ChannelBinding);
        }
        let mut attributes = Attributes::new(bare);
        let username = unescape(attributes.value_of("n")?)?;
        let nonce = attributes.value_of("r")?;
        if nonce.is_empty() || !nonce.bytes().all(|b| b.is_ascii_graphic()) {
            return Err(ScramError::Malformed("nonce"));
        }
        if !authorization_id.is_empty() {
            let id = authorization_id
                .strip_prefix("a=")
                .ok_or(ScramError::Malformed("header"))?;
            if unescape(id)? != username {
                return Err(ScramError::AuthorizationId);
            }
        }
        let extensions = attributes.extensions()?;
        Ok(ClientFirst {
            username,
            token_authenticated: extensions
                .iter()
                .any(|(name, value)| *name == "tokenauth" && value.eq_ignore_ascii_case("true")),
            nonce: nonce.to_owned(),
            header: format!("{binding},{authorization_id},"),
            bare: bare.to_owned(),
        })
    }
}
