//! Copies objects, within a store or between two.

use std::sync::Arc;

use object_store::ObjectStoreExt;

use crate::error::Error;
use crate::failure::Failure;
use crate::request::{Request, RequestKind};
use crate::store::ObjectStore;

/// Larger objects cannot be copied by one request to S3.
const SERVER_COPY_BYTES_MAX: u64 = 5 << 30;
const READ_BYTES: u64 = 8 << 20;

impl ObjectStore {
    /// Copies an object of this size from `source`. If both are at the same address, no records pass through this process.
    pub async fn copy(&self, source: &ObjectStore, from: &str, to: &str, bytes: u64) -> Result<(), Error> {
        if self.url == source.url && bytes <= SERVER_COPY_BYTES_MAX {
            self.copy_within(from, to).await?;
            return self.wait_for_copy(from, to, bytes).await;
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

    /// A successful answer does not prove that the copy exists. Azure may finish it later, and it is empty until then.
    async fn wait_for_copy(&self, from: &str, to: &str, bytes: u64) -> Result<(), Error> {
        let (source, target) = (self.path(from), self.path(to));
        let check = |store: Arc<dyn object_store::ObjectStore>| {
            let (name, source, target) = (from.to_owned(), source.clone(), target.clone());
            async move {
                let copied = store.head(&target).await?.size;
                if copied == bytes {
                    return Ok(());
                }
                let original = store.head(&source).await?.size;
                let error = if original == bytes {
                    let cause = format!("the copy of {name} has {copied} of {bytes} bytes");
                    Error::Unavailable { cause }
                } else {
                    let cause = format!("it has {original} bytes instead of {bytes}");
                    Error::Damaged { name, cause }
                };
                Err(Failure::Known(error))
            }
        };
        let request = Request {
            kind: RequestKind::Get,
            name: to,
        };
        match self.requests.run(request, check).await {
            // Callers would take `NotFound` for a missing source.
            Err(Error::NotFound { name }) => {
                let cause = format!("the copy of {from} was confirmed, but does not exist");
                Err(Error::Unexpected { name, cause })
            }
            outcome => outcome,
        }
    }
}
