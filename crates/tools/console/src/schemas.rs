//! Fetches schemas from a registry, and keeps those that users have uploaded.

mod built_in;
mod errors;
mod store;
mod uploaded;

pub(crate) use built_in::BuiltInRegistry;
pub(crate) use errors::registry_error;
pub(crate) use store::{Schemas, WaitBudget};
pub(crate) use uploaded::{UploadedFile, UploadedSchemas};
