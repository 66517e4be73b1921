//! Objects in S3, Google Cloud Storage, Azure Blob Storage or a folder, and a disk cache for what was read from them.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests damage files"))]

mod access;
mod answers;
mod backend;
mod cache;
mod copying;
mod deletion;
mod error;
mod failure;
#[cfg(feature = "fault-store")]
mod faults;
mod folder;
mod folder_listing;
#[cfg(test)]
mod http_tests;
mod listing;
mod metrics;
mod network;
mod object_info;
mod parallel_listing;
mod progress;
mod request;
mod requests;
mod settings;
mod store;
mod upload;
mod write_failures;

pub use access::Access;
pub use cache::{CacheConfig, CacheMetrics, CacheReader, CachedObject, DiskCache};
pub use deletion::DeletionReason;
pub use error::{Error, ErrorKind};
#[cfg(feature = "fault-store")]
pub use faults::Fault;
pub use listing::Listing;
pub use metrics::StoreMetrics;
pub use object_info::ObjectInfo;
pub use request::{Request, RequestKind};
pub use settings::SettingsError;
pub use store::ObjectStore;
pub use upload::Upload;
