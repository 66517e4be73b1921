//! SASL/PLAIN (RFC 4616), which sends the password in plain text. Only for encrypted connections.

use std::collections::BTreeMap;
use std::fmt;

use thiserror::Error;

use crate::{SASL_MESSAGE_BYTES_MAX, secrets};

/// The message of a client: `[authorization id] NUL name NUL password`.
#[derive(Clone, PartialEq, Eq)]
pub struct PlainMessage {
    pub username: String,
    pub password: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum PlainError {
    #[error("Invalid SASL/PLAIN response")]
    Malformed,
    #[error("username not specified")]
    NoUsername,
    #[error("password not specified")]
    NoPassword,
    #[error("the authorization id differs from the user name")]
    AuthorizationId,
}

/// The users of a listener's JAAS configuration.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct PlainUsers(BTreeMap<String, String>);

impl PlainMessage {
    pub fn parse(message: &[u8]) -> Result<Self, PlainError> {
        if message.len() > SASL_MESSAGE_BYTES_MAX {
            return Err(PlainError::Malformed);
        }
        let text = std::str::from_utf8(message).map_err(|_| PlainError::Malformed)?;
        let parts: Vec<&str> = text.splitn(4, '\0').collect();
        let [authorization_id, username, password] = parts[..] else {
            return Err(PlainError::Malformed);
        };
        if username.is_empty() {
            return Err(PlainError::NoUsername);
        }
        if password.is_empty() {
            return Err(PlainError::NoPassword);
        }
        if !authorization_id.is_empty() && authorization_id != username {
            return Err(PlainError::AuthorizationId);
        }
        Ok(PlainMessage {
            username: username.to_owned(),
            password: password.to_owned(),
        })
    }
}

impl PlainUsers {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Takes the same time for unknown users.
    pub fn authenticate(&self, message: &PlainMessage) -> bool {
        let password = self.0.get(&message.username);
        let is_equal = secrets::equal(
            password.map_or(b"", |p| p.as_bytes()),
            message.password.as_bytes(),
        );
        is_equal && password.is_some()
    }
}

impl FromIterator<(String, String)> for PlainUsers {
    /// From names and passwords.
    fn from_iter<I: IntoIterator<Item = (String, String)>>(users: I) -> Self {
        PlainUsers(users.into_iter().collect())
    }
}

impl fmt::Debug for PlainMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("PlainMessage");
        shown.field("username", &self.username).finish_non_exhaustive()
    }
}

impl fmt::Debug for PlainUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_messages_are_refused() {
        for (message, error) in [
            ("", PlainError::Malformed),
            ("alice", PlainError::Malformed),
            ("alice\0secret", PlainError::Malformed),
            ("\0alice\0secret\0", PlainError::Malformed),
            ("\0\0secret", PlainError::NoUsername),
            ("\0alice\0", PlainError::NoPassword),
            ("admin\0alice\0secret", PlainError::AuthorizationId),
        ] {
            assert_eq!(PlainMessage::parse(message.as_bytes()), Err(error), "{message:?}");
        }
        assert_eq!(PlainMessage::parse(b"\0alice\0\xff"), Err(PlainError::Malformed));
        let long = format!("\0alice\0{}", "x".repeat(SASL_MESSAGE_BYTES_MAX - 6));
        assert_eq!(long.len(), SASL_MESSAGE_BYTES_MAX + 1);
        assert_eq!(PlainMessage::parse(long.as_bytes()), Err(PlainError::Malformed));
    }

    #[test]
    fn users_need_their_own_password() {
        let owned = |name: &str, password: &str| (name.to_owned(), password.to_owned());
        let users: PlainUsers = [owned("alice", "secret"), owned("bob", "")].into_iter().collect();
        let logs_in = |message: &str| users.authenticate(&PlainMessage::parse(message.as_bytes()).unwrap());
        assert!(logs_in("\0alice\0secret") && logs_in("alice\0alice\0secret"));
        for message in [
            "\0alice\0Secret",
            "\0alice\0secret ",
            "\0bob\0secret",
            "\0eve\0secret",
        ] {
            assert!(!logs_in(message), "{message:?}");
        }
        assert!(!format!("{users:?}{:?}", PlainMessage::parse(b"\0alice\0secret")).contains("secret"));
    }
}
