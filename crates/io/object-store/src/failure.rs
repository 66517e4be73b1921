//! Translates the errors of the `object_store` crate, of HTTP services and of files into [`Error`]s.

use std::error::Error as StdError;
use std::io;
use std::iter::successors;

use http::StatusCode;
use object_store::client::HttpError;

use crate::answers::{ErrorAnswer, NO_SUCH_KEY};
use crate::error::Error;
use crate::request::{Request, RequestKind};

/// Why one attempt at a request failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// There are no credentials, or they could not be fetched.
    Credentials(object_store::Error),
    Store(object_store::Error),
    Known(Error),
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        Failure::Store(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Known(error)
    }
}

/// Error codes that mean "no access" with any status, and what an operator can do.
const REMEDIES: &[(&str, &str)] = &[
    (
        "AccessDenied",
        "the credentials need the permissions s3:GetObject, s3:PutObject, s3:ListBucket, s3:DeleteObject and \
         s3:AbortMultipartUpload",
    ),
    ("InvalidAccessKeyId", "the access key does not exist"),
    ("SignatureDoesNotMatch", "the secret access key is wrong"),
    ("ExpiredToken", "the session token has expired"),
    ("InvalidToken", "the session token is invalid"),
    ("RequestTimeTooSkewed", "the clock of this machine is wrong"),
    (
        "AuthenticationFailed",
        "the account key or token is wrong, or the clock of this machine is",
    ),
    (
        "AuthorizationPermissionMismatch",
        "the identity needs the role Storage Blob Data Contributor",
    ),
];
/// Codes of requests that went to the wrong region.
const WRONG_REGION: &[&str] = &[
    "PermanentRedirect",
    "AuthorizationHeaderMalformed",
    "IllegalLocationConstraintException",
];
const NO_BUCKET: &[&str] = &["NoSuchBucket", "ContainerNotFound"];
/// The status 404 alone proves nothing: it also comes from proxies and from wrong endpoints.
const NO_OBJECT: &[&str] = &[NO_SUCH_KEY, "BlobNotFound"];
/// S3's codes for reading and copying, and Azure's.
const ARCHIVED: &[&str] = &[
    "InvalidObjectState",
    "ObjectNotInActiveTierError",
    "BlobArchived",
    "BlobBeingRehydrated",
];
/// The codes of Google, Azure and Cloudflare R2. S3 accepts the deletion, and keeps the locked version.
const LOCKED: &[&str] = &[
    "RetentionPolicyNotMet",
    "ObjectUnderActiveHold",
    "BlobImmutableDueToPolicy",
    "BlobImmutableDueToLegalHold",
    "ObjectLockedByBucketPolicy",
];
/// How `object_store` reports a range that begins after the end of a file. The type of this error is private.
const RANGE_AFTER_END: &str = "Wanted range starting at";

impl Failure {
    pub(crate) fn into_error(self, request: Request<'_>, bucket: &str) -> Error {
        match self {
            Failure::Known(error) => error,
            Failure::Credentials(error) => Error::Denied {
                cause: format!("cannot get credentials: {}", root_cause(&error)),
            },
            Failure::Store(error) => match find::<ErrorAnswer>(&error) {
                Some(answer) => of_answer(answer, request, bucket),
                None => of_library(&error, request),
            },
        }
    }
}

fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    successors(Some(error), |error| (*error).source())
}

fn find<T: StdError + 'static>(error: &object_store::Error) -> Option<&T> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// The innermost error, such as "Connection refused". The outer ones repeat it and contain whole requests.
fn root_cause(error: &object_store::Error) -> String {
    causes(error).last().map(ToString::to_string).unwrap_or_default()
}

fn of_answer(answer: &ErrorAnswer, request: Request<'_>, bucket: &str) -> Error {
    let code = answer.code.as_str();
    let status = answer.status;
    let name = request.name.to_owned();
    let cause = answer.to_string();
    if NO_BUCKET.contains(&code) || (status == StatusCode::NOT_FOUND && request.kind == RequestKind::List) {
        let bucket = bucket.to_owned();
        return Error::NoBucket { bucket };
    }
    // With any status: Azure reports errors inside a successful answer to a deletion.
    if NO_OBJECT.contains(&code) {
        return Error::NotFound { name };
    }
    if ARCHIVED.contains(&code) {
        return Error::Archived { name, cause };
    }
    if LOCKED.contains(&code) {
        return Error::Locked { name, cause };
    }
    if status == StatusCode::INSUFFICIENT_STORAGE || code.contains("Quota") || code.contains("StorageFull") {
        return Error::Full { cause };
    }
    // S3 uses the status 400 for a body that arrives too slowly, and when KMS throttles.
    if code == "RequestTimeout" || code.contains("Throttling") {
        return Error::Unavailable { cause };
    }
    if let Some(remedy) = remedy(answer) {
        let cause = format!("{remedy} ({cause})");
        return Error::Denied { cause };
    }
    match status.as_u16() {
        401 | 403 => Error::Denied { cause },
        // An error with the status 200 is one inside S3.
        200..=299 | 408 | 409 | 429 | 500.. => Error::Unavailable { cause },
        416 => Error::Damaged { name, cause },
        _ => Error::Unexpected { name, cause },
    }
}

/// What an operator can do, if the answer means "no access".
fn remedy(answer: &ErrorAnswer) -> Option<String> {
    let code = answer.code.as_str();
    if WRONG_REGION.contains(&code) || answer.status.is_redirection() {
        let region = answer.region.as_deref().unwrap_or("the bucket's region");
        return Some(format!(
            "the bucket is in another region: set aws_region to {region}"
        ));
    }
    let remedy = if answer.status.is_client_error() && code.starts_with("KMS.") {
        "the KMS key must exist and be enabled, and the credentials need kms:Decrypt and kms:GenerateDataKey for it"
    } else if answer.status == StatusCode::BAD_REQUEST
        && answer.message.to_lowercase().contains("content-md5")
    {
        "a bucket with Object Lock requires checksums: add aws_checksum_algorithm=sha256 to strom.object.store.options"
    } else {
        REMEDIES.iter().find(|(of, _)| *of == code)?.1
    };
    Some(remedy.to_owned())
}

fn of_library(error: &object_store::Error, request: Request<'_>) -> Error {
    let name = request.name.to_owned();
    let cause = match error {
        object_store::Error::Generic { source, .. } => source.to_string(),
        other => other.to_string(),
    };
    if matches!(error, object_store::Error::NotFound { .. }) {
        return Error::NotFound { name };
    }
    if find::<HttpError>(error).is_some() {
        let cause = root_cause(error);
        return Error::Unavailable { cause };
    }
    match find::<io::Error>(error).map(io::Error::kind) {
        Some(io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) => Error::Denied { cause },
        Some(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge) => {
            Error::Full { cause }
        }
        Some(_) => Error::Unavailable { cause },
        None if root_cause(error).starts_with(RANGE_AFTER_END) => Error::Damaged { name, cause },
        None => Error::Unexpected { name, cause },
    }
}
