//! A disk cache for what was read from the object store, in pieces of 4 MiB.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Shared};
use strom_locks::Mutex;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::error::Error;
use crate::store::ObjectStore;
use folder::CacheFolder;
use index::{FileNumber, PieceId, PieceIndex, ReaderId};

mod folder;
mod index;
mod reader;

pub use reader::CacheReader;

const PIECE_BYTES: u64 = 4 * 1024 * 1024;
/// After an error, the disk is not used for this time.
const DISK_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub struct CacheConfig {
    /// A folder for this cache alone. It is created if necessary.
    pub folder: PathBuf,
    /// `strom.remote.cache.bytes`.
    pub bytes_max: u64,
    /// The cache gives way if the disk has less free space.
    pub disk_free_bytes_min: u64,
    /// Pieces that are fetched at the same time. While the disk cannot be used, as many stay in memory.
    pub fetches_max: usize,
}

/// An object that never changes. `bytes` is its size.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CachedObject {
    pub name: Arc<str>,
    pub bytes: u64,
}

/// Counts since the cache was opened.
#[derive(Debug, Default)]
pub struct CacheMetrics {
    reads: AtomicU64,
    fetches: AtomicU64,
}

impl CacheMetrics {
    /// Reads of pieces.
    pub fn reads(&self) -> u64 {
        self.reads.load(Relaxed)
    }

    /// Pieces that were fetched from the object store.
    pub fn fetches(&self) -> u64 {
        self.fetches.load(Relaxed)
    }
}

/// Cheap to clone. A disk that is full or fails only means that nothing is cached.
#[derive(Clone)]
pub struct DiskCache(Arc<CacheCore>);

struct CacheCore {
    store: ObjectStore,
    folder: CacheFolder,
    fetches_max: usize,
    fetches: Arc<Semaphore>,
    state: Mutex<CacheState>,
    metrics: CacheMetrics,
}

/// A piece that is being fetched. All readers that need it wait for the same fetch.
type Fetch = Shared<BoxFuture<'static, Result<Bytes, Error>>>;

struct CacheState {
    fetching: HashMap<PieceId, Fetch>,
    on_disk: PieceIndex,
    /// The last pieces that could not be written to the disk. Without them, a reader that gives up while its piece is
    /// being fetched would never get it.
    in_memory: VecDeque<(PieceId, Bytes)>,
    is_disk_usable: bool,
}

impl DiskCache {
    /// Deletes the pieces of an earlier process, so it blocks for a moment.
    pub fn open(store: ObjectStore, config: CacheConfig) -> DiskCache {
        let cache = DiskCache(Arc::new(CacheCore {
            store,
            folder: CacheFolder::new(config.folder, config.disk_free_bytes_min),
            fetches_max: config.fetches_max,
            fetches: Arc::new(Semaphore::new(config.fetches_max.max(1))),
            state: Mutex::new(CacheState {
                fetching: HashMap::new(),
                on_disk: PieceIndex::new(config.bytes_max),
                in_memory: VecDeque::new(),
                is_disk_usable: true,
            }),
            metrics: CacheMetrics::default(),
        }));
        if let Err(error) = cache.0.folder.empty() {
            cache.0.pause_disk(&error);
        }
        cache
    }

    /// For one consumer. Keep it as long as the consumer reads.
    pub fn reader(&self) -> CacheReader {
        CacheReader::new(Arc::clone(&self.0))
    }

    pub fn metrics(&self) -> &CacheMetrics {
        &self.0.metrics
    }

    /// Deletes the pieces of all objects in these folders. Returns `false` if some may be left on the disk.
    pub async fn purge(&self, folders: &[String]) -> bool {
        let files = {
            let is_purged = |name: &str| folders.iter().any(|folder| name.starts_with(folder.as_str()));
            let mut state = self.0.state.lock();
            state.in_memory.retain(|(id, _)| !is_purged(&id.object));
            state.on_disk.remove_objects(is_purged)
        };
        for file in files {
            if let Err(error) = self.0.folder.remove(file).await {
                self.0.pause_disk(&error);
                break;
            }
        }
        // During a pause, the index does not know which files are left.
        let is_indexed = self.0.state.lock().is_disk_usable;
        is_indexed || self.0.folder.remove_all().await.is_ok()
    }

    /// Bytes on the disk.
    pub fn bytes(&self) -> u64 {
        self.0.state.lock().on_disk.bytes()
    }
}

impl CacheState {
    fn contains(&self, id: &PieceId) -> bool {
        self.fetching.contains_key(id) || self.on_disk.contains(id) || self.find_in_memory(id).is_some()
    }

    fn find_in_memory(&self, id: &PieceId) -> Option<Bytes> {
        let mut pieces = self.in_memory.iter();
        Some(pieces.find(|(of, _)| of == id)?.1.clone())
    }

    /// The file of a piece that has been written completely.
    fn find_file(&mut self, id: &PieceId, reader: ReaderId) -> Option<FileNumber> {
        if self.fetching.contains_key(id) {
            return None;
        }
        self.on_disk.find(id, reader)
    }
}

impl CacheCore {
    /// Writes a piece to the disk, or else keeps it in memory for a while. It counts as being fetched until then.
    async fn keep(self: &Arc<Self>, id: PieceId, bytes: Bytes, reader: ReaderId) {
        let place = {
            let mut state = self.state.lock();
            let is_usable = state.is_disk_usable;
            is_usable
                .then(|| state.on_disk.insert(id.clone(), bytes.len() as u64, reader))
                .flatten()
        };
        let mut is_on_disk = false;
        if let Some((file, deleted)) = place {
            match self.folder.replace(deleted, file, bytes.clone()).await {
                Ok(()) => is_on_disk = true,
                Err(error) => self.pause_disk(&error),
            }
            if is_on_disk && !self.state.lock().on_disk.contains(&id) {
                // It was displaced, and its file deleted, before it was written.
                let _ = self.folder.remove(file).await;
            }
        }
        let mut state = self.state.lock();
        state.fetching.remove(&id);
        if !is_on_disk {
            state.in_memory.push_back((id, bytes));
            if state.in_memory.len() > self.fetches_max.max(1) {
                state.in_memory.pop_front();
            }
        }
    }

    /// Gives up all pieces on the disk, and tries to use it again after a while.
    fn pause_disk(self: &Arc<Self>, error: &io::Error) {
        let mut state = self.state.lock();
        state.on_disk.clear();
        if !std::mem::replace(&mut state.is_disk_usable, false) {
            return;
        }
        let folder = self.folder.path.display();
        tracing::warn!(%folder, %error, "the cache for remote records cannot use its disk");
        let cache = Arc::downgrade(self);
        tokio::spawn(resume_disk(cache));
    }
}

async fn resume_disk(cache: Weak<CacheCore>) {
    loop {
        sleep(DISK_PAUSE).await;
        let Some(cache) = cache.upgrade() else { return };
        let folder = cache.folder.clone();
        if let Ok(Ok(())) = tokio::task::spawn_blocking(move || folder.empty()).await {
            cache.state.lock().is_disk_usable = true;
            return;
        }
    }
}

#[cfg(test)]
mod tests;
