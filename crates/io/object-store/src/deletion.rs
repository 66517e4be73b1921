//! The only code that deletes objects.

#![expect(clippy::disallowed_methods, reason = "each deletion has a reason")]

use std::sync::Arc;

use futures::{StreamExt, stream};
use object_store::ObjectStoreExt;
use tracing::debug;

use crate::error::Error;
use crate::request::{Request, RequestKind};
use crate::store::ObjectStore;

/// Requests that delete objects at the same time.
const DELETIONS_MAX: usize = 20;

/// Why objects may be deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeletionReason {
    /// Neither the partition's log, nor its trash, nor a restore point needs them.
    LeftRemoteLog,
    /// Their topic was deleted, and has left the trash and the backup.
    TopicDeleted,
    /// They are expired restore points, or no remaining restore point needs them.
    BackupExpired,
    /// The caller has written them only to examine the store.
    Probe,
    /// An operator has asked for it.
    Requested,
}

impl ObjectStore {
    /// Deletes several objects at a time. Objects that do not exist count as deleted. If this returns an error, the
    /// others have still been tried. [`Error::Locked`] means that all objects that are left are locked.
    pub async fn delete(&self, names: Vec<String>, reason: DeletionReason) -> Result<(), Error> {
        debug!(?reason, ?names, "deleting objects");
        let deletions = stream::iter(names).map(|name| self.delete_one(name));
        let mut outcomes: Vec<Result<(), Error>> = deletions.buffer_unordered(DELETIONS_MAX).collect().await;
        outcomes.sort_by_key(|outcome| matches!(outcome, Err(Error::Locked { .. })));
        outcomes.into_iter().collect()
    }

    async fn delete_one(&self, name: String) -> Result<(), Error> {
        let path = self.path(&name);
        let send = |store: Arc<dyn object_store::ObjectStore>| {
            let path = path.clone();
            async move { Ok(store.delete(&path).await?) }
        };
        let request = Request {
            kind: RequestKind::Delete,
            name: &name,
        };
        match self.requests.run(request, send).await {
            Err(Error::NotFound { .. }) => Ok(()),
            answer => answer,
        }
    }
}
