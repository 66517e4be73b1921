//! Fetches schemas from a registry, and keeps those that users have uploaded.

mod registry;
mod store;
mod uploaded;

pub(crate) use registry::{SchemaError, registry_error};
pub(crate) use store::{Schemas, WaitBudget};
pub(crate) use uploaded::{UploadedFile, UploadedSchemas};
