//! Copies objects, within a store or between two.

use std::sync::Arc;

use object_store::ObjectStoreExt;

use crate::error::Error;
use crate::request::{Request, RequestKind};
use crate::store::ObjectStore;

/// Larger objects cannot be copied by one request to S3.
const SERVER_COPY_BYTES_MAX: u64 = 5 << 30;
const READ_BYTES: u64 = 8 << 20;

impl ObjectStore {
    /// Copies an object of this size from `source`. If both are at the same address, no records pass through this process.
    pub async fn copy(&self, source: &ObjectStore, from: &str, to: &str, bytes: u64) -> Result<(), Error> {
        if self.url == source.url && bytes <= SERVER_COPY_BYTES_MAX {
            return self.copy_within(from, to).await;
        }
        let mut upload = self.upload(to);
        let mut position = 0;
        while position < bytes {
            let end = position.saturating_add(READ_BYTES).min(bytes);
            upload.write(source.get_range(from, position..end).await?).await?;
            position = end;
        }
        upload.finish().await.map(drop)
    }

    async fn copy_within(&self, from: &str, to: &str) -> Result<(), Error> {
        let (source, target) = (self.path(from), self.path(to));
        let send = |store: Arc<dyn object_store::ObjectStore>| {
            let (source, target) = (source.clone(), target.clone());
            async move { Ok(store.copy(&source, &target).await?) }
        };
        let request = Request {
            kind: RequestKind::Put,
            name: from,
        };
        self.requests.run(request, send).await
    }
}
