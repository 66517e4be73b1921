//! Reads objects through the disk cache.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::index::{PieceId, ReaderId};
use super::{CacheCore, CacheState, CachedObject, Fetch, PIECE_BYTES};
use crate::error::Error;

/// Pieces that one reader fetches at the same time: the one that it needs, and two ahead.
const FETCHES_MAX: usize = 3;

/// Reads objects through the cache. It can fetch only a few pieces at the same time, and a full cache deletes pieces of
/// the reader that has the most. So consumers that lag do not displace each other.
pub struct CacheReader {
    id: ReaderId,
    cache: Arc<CacheCore>,
    fetches: Arc<Semaphore>,
}

impl CacheReader {
    pub(super) fn new(cache: Arc<CacheCore>) -> Self {
        let id = cache.state.lock().on_disk.add_reader();
        CacheReader {
            id,
            cache,
            fetches: Arc::new(Semaphore::new(FETCHES_MAX)),
        }
    }

    /// Reads exactly these bytes, and fetches what is missing. If the future is dropped, that is still fetched, so the next
    /// call finds it.
    pub async fn read(&self, object: &CachedObject, range: Range<u64>) -> Result<Bytes, Error> {
        let mut content = BytesMut::new();
        for (id, within) in pieces(object, &range)? {
            self.fetch_ahead(object, &id, range.end);
            let length = within.end - within.start;
            let bytes = self.read_piece(object, id, within).await?;
            if length == range.end - range.start {
                return Ok(bytes);
            }
            content.extend_from_slice(&bytes);
        }
        Ok(content.freeze())
    }

    /// Waits until these bytes are in the cache, without using memory for them. Without a usable disk, the last pieces
    /// are kept in memory.
    pub async fn fetch(&self, object: &CachedObject, range: Range<u64>) -> Result<(), Error> {
        for (id, _) in pieces(object, &range)? {
            self.fetch_ahead(object, &id, range.end);
            let fetch = {
                let mut state = self.cache.state.lock();
                let must_wait = state.fetching.contains_key(&id) || !state.contains(&id);
                must_wait.then(|| self.join_fetch(&mut state, id, object.bytes, None))
            };
            if let Some(fetch) = fetch {
                fetch.await?;
            }
        }
        Ok(())
    }

    /// Begins to fetch the piece at this position of the object, if it is missing. Does nothing if this reader already
    /// fetches as much as it may.
    pub fn read_ahead(&self, object: &CachedObject, position: u64) {
        let id = PieceId {
            object: Arc::clone(&object.name),
            index: position / PIECE_BYTES,
        };
        let mut state = self.cache.state.lock();
        if position >= object.bytes || state.contains(&id) {
            return;
        }
        if let Ok(permit) = Arc::clone(&self.fetches).try_acquire_owned() {
            // It continues on its own.
            drop(self.join_fetch(&mut state, id, object.bytes, Some(permit)));
        }
    }

    /// Begins to fetch the pieces after this one, up to the end of a read.
    fn fetch_ahead(&self, object: &CachedObject, id: &PieceId, end: u64) {
        for ahead in 1..FETCHES_MAX as u64 {
            let position = (id.index + ahead) * PIECE_BYTES;
            if position < end {
                self.read_ahead(object, position);
            }
        }
    }

    async fn read_piece(
        &self,
        object: &CachedObject,
        id: PieceId,
        within: Range<u64>,
    ) -> Result<Bytes, Error> {
        self.cache.metrics.reads.fetch_add(1, Relaxed);
        let file = self.cache.state.lock().find_file(&id, self.id);
        if let Some(file) = file {
            match self.cache.folder.read(file, within.clone()).await {
                Ok(bytes) => return Ok(bytes),
                // Another reader has displaced it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => self.cache.pause_disk(&error),
            }
        }
        let fetch = {
            let mut state = self.cache.state.lock();
            match state.find_in_memory(&id) {
                Some(piece) => return copy(object, &piece, within),
                None => self.join_fetch(&mut state, id, object.bytes, None),
            }
        };
        copy(object, &fetch.await?, within)
    }

    /// Joins the fetch of the piece, or begins one.
    fn join_fetch(
        &self,
        state: &mut CacheState,
        id: PieceId,
        object_bytes: u64,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Fetch {
        if let Some(fetch) = state.fetching.get(&id) {
            return fetch.clone();
        }
        let (sender, receiver) = oneshot::channel();
        let stopped = |_| Error::Unavailable {
            cause: "the process is stopping".to_owned(),
        };
        let fetch = receiver
            .map(move |fetched| fetched.map_err(stopped)?)
            .boxed()
            .shared();
        state.fetching.insert(id.clone(), fetch.clone());
        self.cache.metrics.fetches.fetch_add(1, Relaxed);
        let (cache, reader, permits) = (Arc::clone(&self.cache), self.id, Arc::clone(&self.fetches));
        tokio::spawn(async move {
            let _own = match permit {
                Some(permit) => Some(permit),
                None => permits.acquire_owned().await.ok(),
            };
            let _shared = Arc::clone(&cache.fetches).acquire_owned().await.ok();
            let start = id.index * PIECE_BYTES;
            let range = start..object_bytes.min(start + PIECE_BYTES);
            let fetched = cache.store.get_range(&id.object, range).await;
            let _ = sender.send(fetched.clone());
            match fetched {
                Ok(bytes) => cache.keep(id, bytes, reader).await,
                Err(_) => drop(cache.state.lock().fetching.remove(&id)),
            }
        });
        fetch
    }
}

impl Drop for CacheReader {
    fn drop(&mut self) {
        self.cache.state.lock().on_disk.remove_reader(self.id);
    }
}

/// The pieces that contain a range, and the bytes of each that belong to it.
fn pieces(
    object: &CachedObject,
    range: &Range<u64>,
) -> Result<impl Iterator<Item = (PieceId, Range<u64>)> + Send + use<>, Error> {
    if range.end > object.bytes {
        return Err(Error::Damaged {
            name: object.name.to_string(),
            cause: format!("it has {} bytes, less than {}", object.bytes, range.end),
        });
    }
    let (name, Range { start, end }) = (Arc::clone(&object.name), range.clone());
    let last = if start < end { end.div_ceil(PIECE_BYTES) } else { 0 };
    Ok((start / PIECE_BYTES..last).map(move |index| {
        let first = index * PIECE_BYTES;
        let within = start.max(first) - first..end.min(first + PIECE_BYTES) - first;
        let object = Arc::clone(&name);
        (PieceId { object, index }, within)
    }))
}

/// Copies a range out of a piece, which would otherwise stay in memory as long as the range.
fn copy(object: &CachedObject, piece: &Bytes, range: Range<u64>) -> Result<Bytes, Error> {
    let bounds = usize::try_from(range.start)
        .ok()
        .zip(usize::try_from(range.end).ok());
    let bytes = bounds.and_then(|(start, end)| piece.get(start..end));
    bytes.map(Bytes::copy_from_slice).ok_or_else(|| Error::Damaged {
        name: object.name.to_string(),
        cause: "its size is not the expected one".to_owned(),
    })
}
