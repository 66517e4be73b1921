//! Authentication, authorization and quotas like in Kafka. Pure: time, nonces and keys are passed in.

pub mod acl;
pub mod authorizer;
pub mod delegation_token;
pub mod jaas;
pub mod oauth_bearer;
pub mod plain;
mod principal;
pub mod principal_rules;
pub mod quota;
pub mod scram;
mod secrets;

pub use principal::{InvalidPrincipal, Principal};

/// Maximum size of a SASL message. Clients that send more fail to authenticate.
pub const SASL_MESSAGE_BYTES_MAX: usize = 64 * 1024;
