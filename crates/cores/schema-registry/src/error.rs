//! The errors of the REST API. Clients compare their codes, and some also compare the messages of the 404s.

use serde_json::json;
use strom_security::acl::{Operation, ResourceType};
use thiserror::Error;

/// What an ACL allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    pub operation: Operation,
    pub resource_type: ResourceType,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RegistryError {
    #[error("Cannot read the request: {0}")]
    BadRequest(String),
    #[error("{0}")]
    Unauthenticated(String),
    #[error("Not authorized: this needs the operation {} on the {} {}", .0.operation, .0.resource_type.name().to_lowercase(), .0.name)]
    Forbidden(Permission),
    /// The client must not learn the name of the subject.
    #[error("Not authorized: this needs the operation {} on a topic whose subject uses the schema", .0.operation)]
    SchemaForbidden(Permission),
    #[error("HTTP 404 Not Found")]
    UnknownPath,
    #[error("HTTP 405 Method Not Allowed")]
    WrongMethod,
    #[error("HTTP 406 Not Acceptable")]
    NotAcceptable,
    #[error("The request is larger than {0} bytes")]
    RequestTooLarge(usize),
    #[error("HTTP 415 Unsupported Media Type")]
    UnsupportedMediaType,
    #[error("Subject '{0}' not found.")]
    SubjectNotFound(String),
    #[error("Version {0} not found.")]
    VersionNotFound(i32),
    #[error("Schema not found")]
    SchemaNotFound,
    #[error("Schema {0} not found")]
    IdNotFound(String),
    #[error("Subject '{0}' was soft deleted.Set permanent=true to delete permanently")]
    SubjectSoftDeleted(String),
    #[error("Subject '{0}' was not deleted first before being permanently deleted")]
    SubjectNotSoftDeleted(String),
    #[error("Subject '{0}' Version {1} was soft deleted. Set permanent=true to delete permanently")]
    VersionSoftDeleted(String, i32),
    #[error("Subject '{0}' Version {1} was not deleted first before being permanently deleted")]
    VersionNotSoftDeleted(String, i32),
    #[error("Subject '{0}' does not have subject-level compatibility configured")]
    NoConfig(String),
    #[error("Subject '{0}' does not have subject-level mode configured")]
    NoMode(String),
    #[error("Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]", .reasons.join(", "))]
    Incompatible { subject: String, reasons: Vec<String> },
    #[error("Invalid schema: {0}")]
    InvalidSchema(String),
    #[error("Empty schema")]
    EmptySchema,
    #[error(
        "The specified version '{0}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
    )]
    InvalidVersion(String),
    #[error(
        "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, \
         and full_transitive"
    )]
    InvalidCompatibility,
    #[error("Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.")]
    InvalidMode,
    #[error("{0}")]
    NotPermitted(String),
    /// Clients must not retry it.
    #[error(
        "The request takes too much time. Delete old versions of the subject, or use a compatibility level that is not transitive."
    )]
    TooSlow,
    #[error("One or more references exist to the schema {{magic=1,keytype=SCHEMA,subject={0},version={1}}}.")]
    ReferenceExists(String, i32),
    #[error("Invalid subject {0:?}: it is empty, reserved or too long, or contains a control character")]
    InvalidSubject(String),
    #[error("The schema is too large: {0}")]
    SchemaTooLarge(String),
    #[error("Invalid rule set: {0}")]
    InvalidRuleSet(String),
    #[error("The context {0} still has subjects. Delete them permanently first.")]
    ContextNotEmpty(String),
    #[error("The change may or may not have been stored: {0}. Check it, and try again.")]
    OutcomeUnknown(String),
    #[error("The registry is not available: {0}. Try again.")]
    Unavailable(String),
}

impl RegistryError {
    pub fn code(&self) -> u16 {
        match self {
            Self::BadRequest(_) => 400,
            Self::Unauthenticated(_) => 401,
            Self::UnknownPath => 404,
            Self::WrongMethod => 405,
            Self::NotAcceptable => 406,
            Self::RequestTooLarge(_) => 413,
            Self::UnsupportedMediaType => 415,
            Self::Unavailable(_) => 503,
            Self::Forbidden(_) | Self::SchemaForbidden(_) => 40301,
            Self::SubjectNotFound(_) => 40401,
            Self::VersionNotFound(_) => 40402,
            Self::SchemaNotFound | Self::IdNotFound(_) => 40403,
            Self::SubjectSoftDeleted(_) => 40404,
            Self::SubjectNotSoftDeleted(_) => 40405,
            Self::VersionSoftDeleted(..) => 40406,
            Self::VersionNotSoftDeleted(..) => 40407,
            Self::NoConfig(_) => 40408,
            Self::NoMode(_) => 40409,
            Self::Incompatible { .. } => 40901,
            Self::InvalidSchema(_) | Self::EmptySchema => 42201,
            Self::InvalidVersion(_) => 42202,
            Self::InvalidCompatibility => 42203,
            Self::InvalidMode => 42204,
            Self::NotPermitted(_) | Self::TooSlow => 42205,
            Self::ReferenceExists(..) => 42206,
            Self::InvalidSubject(_) => 42208,
            Self::SchemaTooLarge(_) => 42209,
            Self::InvalidRuleSet(_) => 42210,
            Self::ContextNotEmpty(_) => 42211,
            Self::OutcomeUnknown(_) => 50002,
        }
    }

    /// The HTTP status, which is the first three digits of the code.
    pub fn status(&self) -> u16 {
        match self.code() {
            code @ ..1000 => code,
            code => code / 100,
        }
    }

    pub fn body(&self) -> String {
        json!({ "error_code": self.code(), "message": self.to_string() }).to_string()
    }

    /// The permission that the client lacks.
    pub fn missing_permission(&self) -> Option<&Permission> {
        match self {
            Self::Forbidden(permission) | Self::SchemaForbidden(permission) => Some(permission),
            _ => None,
        }
    }
}

impl From<serde_json::Error> for RegistryError {
    fn from(error: serde_json::Error) -> Self {
        RegistryError::BadRequest(error.to_string().chars().take(300).collect())
    }
}
