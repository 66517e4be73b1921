//! Objects in S3, Google Cloud Storage, Azure Blob Storage or a folder, and a disk cache for what was read from them.

mod answers;
mod backend;
mod cache;
mod copying;
mod error;
mod failure;
#[cfg(feature = "fault-store")]
mod faults;
mod folder;
#[cfg(test)]
mod http_tests;
mod listing;
mod metrics;
mod parallel_listing;
mod request;
mod requests;
mod settings;
mod store;
mod upload;
mod write_failures;

pub use cache::{CacheConfig, CacheMetrics, CacheReader, CachedObject, DiskCache};
pub use error::{Error, ErrorKind};
#[cfg(feature = "fault-store")]
pub use faults::Fault;
pub use listing::{Listing, ObjectInfo};
pub use metrics::StoreMetrics;
pub use request::{Request, RequestKind};
pub use settings::SettingsError;
pub use store::ObjectStore;
pub use upload::Upload;
