//! Reads the newest manifest of a partition, or what is needed to rebuild it.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use strom_object_store::{Error as StoreError, ErrorKind, ObjectInfo, ObjectStore};
use strom_remote_log::{
    FOOTER_BYTES_MAX, FormatError, MANIFEST_BYTES_MAX, Manifest, ManifestId, ManifestRemains, ObjectId,
    PartitionFolder, SegmentId, SegmentTail, UploadedSegment,
};
use strom_types::TopicIdPartition;
use thiserror::Error;
use tracing::warn;

/// Footers that are read at the same time.
const READS_MAX: usize = 8;
/// A footer is searched in this many bytes at the end of its object.
const TAIL_BYTES: [u64; 3] = [512 << 10, 8 << 20, FOOTER_BYTES_MAX];
/// A segment is not recovered if its last batches are larger.
const LAST_BATCHES_BYTES_MAX: u64 = 128 << 20;

#[derive(Debug, Error)]
pub enum ManifestError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// It is not damaged, so it must not be rebuilt.
    #[error("cannot read {name}: {error}")]
    NewerFormat { name: String, error: FormatError },
}

pub enum NewestManifest {
    /// `None` if there is no manifest.
    Read(Option<Manifest>),
    /// It is damaged or missing.
    Unreadable(ManifestId),
}

/// The manifests of one partition.
pub struct ManifestReader {
    pub store: ObjectStore,
    pub folder: PartitionFolder,
    pub partition: TopicIdPartition,
}

impl ManifestReader {
    pub fn new(store: ObjectStore, cluster_id: &str, partition: TopicIdPartition) -> Self {
        ManifestReader {
            store,
            folder: PartitionFolder::new(cluster_id, partition),
            partition,
        }
    }

    /// The newest manifest, for a caller that does not rebuild it. The error is for operators.
    pub async fn intact(&self, witness: Option<ManifestId>) -> Result<Option<Manifest>, String> {
        match self.newest(|| witness).await.map_err(|error| error.to_string())? {
            NewestManifest::Read(manifest) => Ok(manifest),
            NewestManifest::Unreadable(id) => {
                Err(format!("{} is damaged or missing", self.folder.name(id.into())))
            }
        }
    }

    /// The manifest of the witness is read even if the listing lacks it. It also replaces a later one that is unreadable,
    /// because nothing depends on that.
    ///
    /// The listing waits until the cluster has chosen this store. An earlier witness may belong to another one.
    pub async fn newest(
        &self,
        witness: impl FnOnce() -> Option<ManifestId>,
    ) -> Result<NewestManifest, ManifestError> {
        let listed = self.listed_manifests().await?.pop_last();
        let witness = witness();
        let mut newest = NewestManifest::Read(None);
        for id in [listed.filter(|_| listed > witness), witness]
            .into_iter()
            .flatten()
        {
            match self.read(id).await? {
                Some(manifest) => return Ok(NewestManifest::Read(Some(manifest))),
                None => newest = NewestManifest::Unreadable(id),
            }
        }
        Ok(newest)
    }

    pub async fn remains(&self, unreadable: ManifestId) -> Result<ManifestRemains, ManifestError> {
        let mut remains = ManifestRemains {
            partition: self.partition,
            unreadable,
            previous: None,
            listed: BTreeSet::new(),
            unnamed: Vec::new(),
        };
        let mut older = self.listed_manifests().await?;
        older.retain(|id| *id < unreadable);
        while let (None, Some(id)) = (&remains.previous, older.pop_last()) {
            remains.previous = self.read(id).await?;
        }
        let named = remains
            .previous
            .as_ref()
            .map(Manifest::segment_ids)
            .unwrap_or_default();
        let mut listing = self.store.list(self.folder.as_str());
        while let Some(page) = listing.next_page().await? {
            for some in page.chunks(READS_MAX) {
                let mut reads = Vec::new();
                for object in some {
                    if let Some(ObjectId::Segment(id)) = self.folder.parse(&object.name)
                        && remains.listed.insert(id)
                        && !named.contains(&id)
                    {
                        reads.push(self.segment(id, object));
                    }
                }
                remains
                    .unnamed
                    .extend(try_join_all(reads).await?.into_iter().flatten());
            }
        }
        Ok(remains)
    }

    /// Whether the store has this manifest, or a later one that has replaced it.
    pub async fn has_reached(&self, id: ManifestId) -> Result<bool, StoreError> {
        match self.store.size(&self.folder.name(id.into())).await {
            Err(StoreError::NotFound { .. }) => Ok(self.listed_manifests().await?.pop_last() >= Some(id)),
            size => size.map(|_| true),
        }
    }

    async fn listed_manifests(&self) -> Result<BTreeSet<ManifestId>, StoreError> {
        let (mut listing, mut ids) = (self.store.list(&self.folder.manifests()), BTreeSet::new());
        while let Some(page) = listing.next_page().await? {
            for object in page {
                if let Some(ObjectId::Manifest(id)) = self.folder.parse(&object.name) {
                    ids.insert(id);
                }
            }
        }
        Ok(ids)
    }

    /// `None` if the manifest is damaged or missing.
    async fn read(&self, id: ManifestId) -> Result<Option<Manifest>, ManifestError> {
        let name = self.folder.name(id.into());
        let error = match self.store.get(&name, MANIFEST_BYTES_MAX).await {
            Ok(content) => match Manifest::decode(&content) {
                Ok(manifest) => return Ok(Some(manifest)),
                Err(error @ FormatError::NewerVersion { .. }) => {
                    return Err(ManifestError::NewerFormat { name, error });
                }
                Err(error) => error.to_string(),
            },
            Err(error) if is_unreadable(&error) => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        warn!(object = name, error, "cannot read a manifest");
        Ok(None)
    }

    /// `None` if the object is damaged or missing.
    pub async fn segment(
        &self,
        id: SegmentId,
        object: &ObjectInfo,
    ) -> Result<Option<UploadedSegment>, StoreError> {
        match self.recover_segment(id, object).await {
            Err(error) if !is_unreadable(&error) => Err(error),
            Ok(Some(segment)) => Ok(Some(segment)),
            _ => {
                warn!(
                    object = object.name,
                    "cannot read the end of a segment to rebuild a manifest"
                );
                Ok(None)
            }
        }
    }

    async fn recover_segment(
        &self,
        id: SegmentId,
        object: &ObjectInfo,
    ) -> Result<Option<UploadedSegment>, StoreError> {
        let (name, end) = (&object.name, object.bytes);
        for bytes in TAIL_BYTES {
            let tail = self.store.get_range(name, end.saturating_sub(bytes)..end).await?;
            let Some(tail) = SegmentTail::parse(&tail, end) else {
                continue;
            };
            let range = tail.last_batches();
            if range.end - range.start > LAST_BATCHES_BYTES_MAX {
                break;
            }
            return Ok(tail.into_segment(id, self.store.get_range(name, range).await?, object.modified));
        }
        Ok(None)
    }
}

/// Whether the store has answered that this object is not as it should be.
pub fn is_unreadable(error: &StoreError) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::Damaged | ErrorKind::TooLarge
    )
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use futures::FutureExt;
    use strom_object_store::Access;
    use strom_types::{LeaderEpoch, TopicId};
    use uuid::Uuid;

    use super::*;

    #[tokio::test]
    async fn a_read_that_waits_for_a_new_store_ignores_the_witness_of_the_former_one() {
        let store = ObjectStore::in_memory();
        store.set_access(Access::Undecided);
        let partition = TopicIdPartition::new(TopicId(Uuid::from_u128(7)), 0);
        let reader = ManifestReader::new(store.clone(), "cluster", partition);
        let witness = Cell::new(Some(ManifestId {
            leader_epoch: LeaderEpoch(1),
            sequence: 1,
        }));
        let mut read = pin!(reader.newest(|| witness.get()));
        assert!(read.as_mut().now_or_never().is_none());

        witness.set(None);
        store.set_access(Access::Granted);
        assert!(matches!(read.await, Ok(NewestManifest::Read(None))));
    }
}
