//! Why a new message does not match its schema. Names the field.

use std::fmt;

use crate::exact_json::ExactJson;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodeError {
    /// Such as `items[0].price`. Empty for the whole message.
    field: String,
    reason: String,
}

impl EncodeError {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        EncodeError {
            field: String::new(),
            reason: reason.into(),
        }
    }

    pub(super) fn invalid_json(error: impl fmt::Display) -> Self {
        Self::new(format!("this is not valid JSON: {error}"))
    }

    pub(super) fn expected(what: &str, found: &ExactJson) -> Self {
        Self::new(format!("expected {what}, not {}", found.summary()))
    }

    pub(super) fn out_of_range(number: &ExactJson) -> Self {
        Self::new(format!("{} is outside the range of this type", number.summary()))
    }

    pub(super) fn unknown_type(name: &str) -> Self {
        Self::new(format!("the schema does not have the message type {name}"))
    }

    /// The same mistake, seen from the object that contains the field `name`.
    pub(super) fn inside(self, name: &str) -> Self {
        let separator = if self.field.is_empty() || self.field.starts_with('[') {
            ""
        } else {
            "."
        };
        EncodeError {
            field: format!("{name}{separator}{}", self.field),
            ..self
        }
    }

    /// The same mistake, seen from the list that contains the item.
    pub(super) fn at(self, index: usize) -> Self {
        self.inside(&format!("[{index}]"))
    }
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.field.is_empty() {
            write!(f, "{}: ", self.field)?;
        }
        f.write_str(&self.reason)
    }
}
