//! Errors of the object store, with causes and remedies for operators.

use thiserror::Error;

/// None of these is final: an operator may repair the cause. Only `Unavailable` is retried inside this crate.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Error {
    #[error("the object {name} does not exist")]
    NotFound { name: String },
    /// No permission, wrong or missing credentials, or the wrong region.
    #[error("no access to the object store: {cause}")]
    Denied { cause: String },
    /// With a `file://` address, the folder does not exist.
    #[error("the bucket {bucket} does not exist")]
    NoBucket { bucket: String },
    #[error("the object store is full or over its quota: {cause}")]
    Full { cause: String },
    /// No connection, no answer in time, throttling, or an error inside the service.
    #[error("the object store is temporarily unavailable: {cause}")]
    Unavailable { cause: String },
    /// An answer that makes no sense, or an object that is shorter than expected.
    #[error("invalid answer for {name}: {cause}")]
    Damaged { name: String, cause: String },
    #[error("the object {name} has {bytes} bytes, the limit is {bytes_max}")]
    TooLarge {
        name: String,
        bytes: u64,
        bytes_max: u64,
    },
}

/// The kind of an [`Error`], for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    NotFound,
    Denied,
    NoBucket,
    Full,
    Unavailable,
    Damaged,
    TooLarge,
}

impl ErrorKind {
    pub const ALL: [ErrorKind; 7] = [
        ErrorKind::NotFound,
        ErrorKind::Denied,
        ErrorKind::NoBucket,
        ErrorKind::Full,
        ErrorKind::Unavailable,
        ErrorKind::Damaged,
        ErrorKind::TooLarge,
    ];

    /// The value of a metric's label.
    pub const fn name(self) -> &'static str {
        match self {
            ErrorKind::NotFound => "not_found",
            ErrorKind::Denied => "denied",
            ErrorKind::NoBucket => "no_bucket",
            ErrorKind::Full => "full",
            ErrorKind::Unavailable => "unavailable",
            ErrorKind::Damaged => "damaged",
            ErrorKind::TooLarge => "too_large",
        }
    }
}

impl Error {
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Error::NotFound { .. } => ErrorKind::NotFound,
            Error::Denied { .. } => ErrorKind::Denied,
            Error::NoBucket { .. } => ErrorKind::NoBucket,
            Error::Full { .. } => ErrorKind::Full,
            Error::Unavailable { .. } => ErrorKind::Unavailable,
            Error::Damaged { .. } => ErrorKind::Damaged,
            Error::TooLarge { .. } => ErrorKind::TooLarge,
        }
    }
}
