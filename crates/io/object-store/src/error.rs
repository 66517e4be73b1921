//! Errors of the object store, with causes and remedies for operators.

use thiserror::Error;

/// None of these is final: an operator may repair the cause. Only `Unavailable` is retried inside this crate.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Error {
    /// The store has confirmed that this object is missing. Any other 404 is `NoBucket` or `Unexpected`.
    #[error("the object {name} does not exist")]
    NotFound { name: String },
    /// No permission, wrong or missing credentials, an unusable encryption key, or a setting that the bucket requires.
    #[error("no access to the object store: {cause}")]
    Denied { cause: String },
    #[error("the bucket {bucket} does not exist")]
    NoBucket { bucket: String },
    /// The folder of a `file://` address. It is never created, because it may be on a volume that is not mounted.
    #[error("the folder {path} does not exist. Create it, or mount its volume")]
    NoFolder { path: String },
    /// The folder is not the one that this process has used so far. This says nothing about any object.
    #[error(
        "the folder {path} was replaced, or its volume is not mounted: the file {marker} is missing. Mount the volume. \
         If this is the right folder, {remedy}"
    )]
    FolderReplaced {
        path: String,
        marker: String,
        remedy: String,
    },
    /// The request was not sent.
    #[error(
        "this is not the cluster's object store: {cause}. Check strom.object.store.url, and the mount of a folder"
    )]
    OtherStore { cause: String },
    /// The request was not sent.
    #[error("the cluster does not write to its object store: {cause}")]
    ReadOnly { cause: String },
    #[error("the object store is full or over its quota: {cause}")]
    Full { cause: String },
    /// No connection, no answer in time, throttling, or an error inside the service.
    #[error("the object store is temporarily unavailable: {cause}")]
    Unavailable { cause: String },
    /// An unknown error, or an answer that makes no sense. The object may be intact.
    #[error("unexpected answer from the object store for {name}: {cause}")]
    Unexpected { name: String, cause: String },
    /// The object does not have the expected size.
    #[error("the object {name} is damaged: {cause}")]
    Damaged { name: String, cause: String },
    /// The object is intact, but in a storage class that cannot be read.
    #[error(
        "the object {name} is archived ({cause}). Restore it in the object store, and remove the rule that archives \
         objects"
    )]
    Archived { name: String, cause: String },
    /// A retention policy or a hold of the bucket forbids deleting or overwriting the object. It may end later.
    #[error("the object {name} is locked by a retention policy or a hold ({cause})")]
    Locked { name: String, cause: String },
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
    Unexpected,
    Damaged,
    Archived,
    Locked,
    TooLarge,
}

impl ErrorKind {
    pub const ALL: [ErrorKind; 10] = [
        ErrorKind::NotFound,
        ErrorKind::Denied,
        ErrorKind::NoBucket,
        ErrorKind::Full,
        ErrorKind::Unavailable,
        ErrorKind::Unexpected,
        ErrorKind::Damaged,
        ErrorKind::Archived,
        ErrorKind::Locked,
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
            ErrorKind::Unexpected => "unexpected",
            ErrorKind::Damaged => "damaged",
            ErrorKind::Archived => "archived",
            ErrorKind::Locked => "locked",
            ErrorKind::TooLarge => "too_large",
        }
    }
}

impl Error {
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Error::NotFound { .. } => ErrorKind::NotFound,
            Error::Denied { .. } | Error::ReadOnly { .. } => ErrorKind::Denied,
            Error::NoBucket { .. }
            | Error::NoFolder { .. }
            | Error::FolderReplaced { .. }
            | Error::OtherStore { .. } => ErrorKind::NoBucket,
            Error::Full { .. } => ErrorKind::Full,
            Error::Unavailable { .. } => ErrorKind::Unavailable,
            Error::Unexpected { .. } => ErrorKind::Unexpected,
            Error::Damaged { .. } => ErrorKind::Damaged,
            Error::Archived { .. } => ErrorKind::Archived,
            Error::Locked { .. } => ErrorKind::Locked,
            Error::TooLarge { .. } => ErrorKind::TooLarge,
        }
    }
}
