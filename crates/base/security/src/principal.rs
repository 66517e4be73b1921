//! A principal has a type and a name, such as `User:alice`.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

const USER: &str = "User";

/// Kafka's `KafkaPrincipal`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Principal(Arc<str>);

#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub struct InvalidPrincipal(pub String);

impl Principal {
    pub fn user(name: &str) -> Self {
        Principal(format!("{USER}:{name}").into())
    }

    /// The principal of clients that did not authenticate.
    pub fn anonymous() -> Self {
        Principal::user("ANONYMOUS")
    }

    /// Creates a principal from the two fields in Kafka's messages. The type must not contain a colon, since the text
    /// would mean another principal.
    pub fn new(kind: &str, name: &str) -> Result<Self, InvalidPrincipal> {
        let text = format!("{kind}:{name}");
        if kind.contains(':') {
            return Err(InvalidPrincipal(text));
        }
        Ok(Principal(text.into()))
    }

    /// The type, nearly always `User`.
    pub fn kind(&self) -> &str {
        self.0.split_once(':').map_or("", |(kind, _)| kind)
    }

    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, name)| name)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_user(&self) -> bool {
        self.kind() == USER
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        if text.contains(':') {
            Ok(Principal(text.into()))
        } else {
            Err(InvalidPrincipal(text.to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_may_contain_colons() {
        let principal: Principal = "User:CN=a:b".parse().unwrap();
        assert_eq!((principal.kind(), principal.name()), ("User", "CN=a:b"));
        assert_eq!(principal, Principal::new("User", "CN=a:b").unwrap());
        assert!("alice".parse::<Principal>().is_err());
        assert!(Principal::new("User:a", "b").is_err());
    }
}
