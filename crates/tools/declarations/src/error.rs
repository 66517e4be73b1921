//! The errors of this crate.

use strom_kafka_client::KafkaError;
use strom_operations::passwords::PasswordFileError;

/// Why declarations cannot be read or applied.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The declarations are invalid, or require a change that is not possible.
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Kafka(#[from] KafkaError),
    #[error(transparent)]
    PasswordFile(#[from] PasswordFileError),
    /// A step has failed. After a validation, the message starts with the location of its declaration.
    #[error("{message}")]
    Step {
        message: String,
        hint: Option<&'static str>,
    },
}

impl Error {
    /// What the user can try next.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::Kafka(error) => error.hint(),
            Self::Step { hint, .. } => *hint,
            Self::Invalid(_) | Self::PasswordFile(_) => None,
        }
    }
}
