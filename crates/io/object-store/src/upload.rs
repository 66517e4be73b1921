//! Writes an object in parts, while its content is still being produced.

use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartId, MultipartUpload, ObjectStoreExt, PutPayload};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, JoinSet};

use crate::backend::{Backend, Service};
use crate::error::Error;
use crate::progress::Progress;
use crate::request::{Request, RequestKind};
use crate::requests::Requests;

/// Services want at least 5 MiB.
const PART_BYTES: usize = 32 * 1024 * 1024;
/// An upload has at least two parts in memory.
const PART_BYTES_MAX: usize = 2 * 1024 * 1024 * 1024;
/// Cloudflare R2 wants parts of equal size, so they grow only after the first 5,000.
const EQUAL_PARTS_BYTES: u64 = 5_000 * PART_BYTES as u64;

/// The size of the next part. S3 takes 10,000 parts, which then hold more than 3 TiB.
fn part_bytes(sent_bytes: u64) -> usize {
    let growth = usize::try_from(sent_bytes.saturating_sub(EQUAL_PARTS_BYTES) / 1_000).unwrap_or(usize::MAX);
    PART_BYTES.saturating_add(growth).min(PART_BYTES_MAX)
}

/// Created by [`ObjectStore::upload`](crate::ObjectStore::upload). If it is dropped before [`finish`](Upload::finish)
/// has succeeded, what it has sent is deleted in the background.
pub struct Upload {
    requests: Requests,
    name: String,
    path: Path,
    /// The content of the next part.
    buffer: Vec<Bytes>,
    buffered_bytes: usize,
    sent_bytes: u64,
    /// `None` until the first part is full. Smaller objects need one request.
    session: Option<Session>,
    /// The parts that are on their way.
    sending: JoinSet<PartOutcome>,
    /// One permit, so that an upload never depends on other uploads.
    own_part: Arc<Semaphore>,
    /// The bytes for further parts, shared by all uploads of the store.
    shared_bytes: Arc<Semaphore>,
}

/// The index and the id of a part. `None` in a local store.
type PartOutcome = Result<Option<(usize, PartId)>, Error>;

enum Session {
    Service {
        service: Arc<dyn Service>,
        id: MultipartId,
        /// `None` until a part has arrived.
        parts: Vec<Option<PartId>>,
    },
    /// In a folder or in memory. It deletes itself if it is dropped.
    Local(Box<dyn MultipartUpload>),
}

impl Upload {
    pub(crate) fn new(requests: Requests, shared_bytes: Arc<Semaphore>, name: &str, path: Path) -> Self {
        Upload {
            requests,
            name: name.to_owned(),
            path,
            buffer: Vec::new(),
            buffered_bytes: 0,
            sent_bytes: 0,
            session: None,
            sending: JoinSet::new(),
            own_part: Arc::new(Semaphore::new(1)),
            shared_bytes,
        }
    }

    /// Takes the next bytes. While parts are on their way, the next one is filled. When that is full and the store has
    /// no memory for another part, this waits.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), Error> {
        while self.buffered_bytes + bytes.len() >= part_bytes(self.sent_bytes) {
            let rest = bytes.split_off(part_bytes(self.sent_bytes) - self.buffered_bytes);
            self.buffered_bytes += bytes.len();
            self.buffer.push(bytes);
            self.send_part().await?;
            bytes = rest;
        }
        if !bytes.is_empty() {
            self.buffered_bytes += bytes.len();
            self.buffer.push(bytes);
        }
        Ok(())
    }

    /// Sends the rest and returns the object's size. The object does not exist before that.
    pub async fn finish(mut self) -> Result<u64, Error> {
        if self.session.is_none() {
            let content = PutPayload::from_iter(take(&mut self.buffer));
            let bytes = content.content_length();
            let path = self.path.clone();
            put(&self.requests, self.request(), path, content).await?;
            return Ok(bytes as u64);
        }
        if self.buffered_bytes > 0 {
            self.send_part().await?;
        }
        while let Some(outcome) = self.sending.join_next().await {
            self.record_part(outcome)?;
        }
        self.complete().await?;
        self.session = None;
        Ok(self.sent_bytes)
    }

    fn request(&self) -> Request<'_> {
        Request {
            kind: RequestKind::Put,
            name: &self.name,
        }
    }

    /// Sends the buffer as the next part, once there is memory for it.
    async fn send_part(&mut self) -> Result<(), Error> {
        if self.session.is_none() {
            self.session = Some(self.begin().await?);
        }
        let permit = self.reserve_part().await?;
        let content = PutPayload::from_iter(take(&mut self.buffer));
        let bytes = take(&mut self.buffered_bytes);
        self.sent_bytes += bytes as u64;
        let (requests, name, path) = (self.requests.clone(), self.name.clone(), self.path.clone());
        let kind = RequestKind::Put;
        match &mut self.session {
            Some(Session::Service { service, id, parts }) => {
                let (service, id, index) = (Arc::clone(service), id.clone(), parts.len());
                parts.push(None);
                self.sending.spawn(async move {
                    let _permit = permit;
                    let send = |_| {
                        let (service, path, id) = (Arc::clone(&service), path.clone(), id.clone());
                        let content = content.clone();
                        async move { Ok(service.put_part(&path, &id, index, content).await?) }
                    };
                    let part = requests.run(Request { kind, name: &name }, send).await?;
                    requests.metrics.count_bytes(kind, bytes);
                    Ok(Some((index, part)))
                });
            }
            Some(Session::Local(upload)) => {
                let sent = upload.put_part(content);
                self.sending.spawn(async move {
                    let _permit = permit;
                    requests.run_once(Request { kind, name: &name }, sent).await?;
                    requests.metrics.count_bytes(kind, bytes);
                    Ok(None)
                });
            }
            None => {}
        }
        Ok(())
    }

    async fn begin(&mut self) -> Result<Session, Error> {
        let path = self.path.clone();
        if let Backend::Service(service) = &*self.requests.backend {
            let create = |_| {
                let (service, path) = (Arc::clone(service), path.clone());
                async move { Ok(service.create_multipart(&path).await?) }
            };
            return Ok(Session::Service {
                service: Arc::clone(service),
                id: self.requests.run(self.request(), create).await?,
                parts: Vec::new(),
            });
        }
        let create = |store: Arc<dyn object_store::ObjectStore>| {
            let path = path.clone();
            async move { Ok(store.put_multipart(&path).await?) }
        };
        Ok(Session::Local(self.requests.run(self.request(), create).await?))
    }

    /// Waits until the buffer may be sent. Fails as soon as an earlier part has failed.
    async fn reserve_part(&mut self) -> Result<OwnedSemaphorePermit, Error> {
        let bytes = u32::try_from(self.buffered_bytes).unwrap_or(u32::MAX);
        loop {
            let (own, shared) = (self.own_part.clone(), self.shared_bytes.clone());
            // The semaphores are never closed.
            tokio::select! {
                biased;
                Some(outcome) = self.sending.join_next() => self.record_part(outcome)?,
                Ok(permit) = own.acquire_owned() => return Ok(permit),
                Ok(permit) = shared.acquire_many_owned(bytes) => return Ok(permit),
            }
        }
    }

    fn record_part(&mut self, outcome: Result<PartOutcome, JoinError>) -> Result<(), Error> {
        let stopped = |_| Error::Unavailable {
            cause: "the process is stopping".to_owned(),
        };
        if let Some((index, id)) = outcome.map_err(stopped)??
            && let Some(Session::Service { parts, .. }) = &mut self.session
            && let Some(part) = parts.get_mut(index)
        {
            *part = Some(id);
        }
        Ok(())
    }

    async fn complete(&mut self) -> Result<(), Error> {
        let request = Request {
            kind: RequestKind::Put,
            name: &self.name,
        };
        let (service, id, parts) = match &mut self.session {
            Some(Session::Service { service, id, parts }) => (service, id, parts),
            Some(Session::Local(upload)) => {
                return self.requests.run_once(request, upload.complete()).await.map(drop);
            }
            None => return Ok(()),
        };
        let Some(parts) = parts.iter().cloned().collect::<Option<Vec<PartId>>>() else {
            let cause = "a part of the upload has failed".to_owned();
            return Err(Error::Unavailable { cause });
        };
        let complete = |_| {
            let (service, path, id) = (Arc::clone(service), self.path.clone(), id.clone());
            let parts = parts.clone();
            async move { Ok(service.complete_multipart(&path, &id, parts).await?) }
        };
        let answer = self.requests.run(request, complete).await;
        match answer {
            // The upload no longer exists if the answer to an earlier attempt was lost.
            Err(error @ Error::Unexpected { .. }) => self.check_size(error).await,
            answer => answer.map(drop),
        }
    }

    /// Succeeds if the object is complete, although the last request has failed with `refusal`.
    async fn check_size(&mut self, refusal: Error) -> Result<(), Error> {
        let request = self.request();
        let head = |store: Arc<dyn object_store::ObjectStore>| {
            let path = self.path.clone();
            async move { Ok(store.head(&path).await?) }
        };
        let answer = self.requests.run(request, head).await;
        match answer {
            Ok(object) if object.size == self.sent_bytes => Ok(()),
            Ok(_) | Err(Error::NotFound { .. }) => Err(refusal),
            Err(error) => Err(error),
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.sending.abort_all();
        let Some(Session::Service { service, id, .. }) = self.session.take() else {
            return;
        };
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let (requests, name, path) = (self.requests.clone(), take(&mut self.name), take(&mut self.path));
        runtime.spawn(async move {
            let request = Request {
                kind: RequestKind::Delete,
                name: &name,
            };
            let abort = |_| {
                let (service, path, id) = (Arc::clone(&service), path.clone(), id.clone());
                async move { Ok(service.abort_multipart(&path, &id).await?) }
            };
            // Buckets should have a rule that deletes unfinished uploads, in case this fails or the process dies.
            let _ = requests.run(request, abort).await;
        });
    }
}

/// Writes a whole object with one request.
pub(crate) async fn put(
    requests: &Requests,
    request: Request<'_>,
    path: Path,
    content: PutPayload,
) -> Result<(), Error> {
    let bytes = content.content_length();
    let send = |store: Arc<dyn object_store::ObjectStore>| {
        let (path, content) = (path.clone(), content.clone());
        async move {
            // A folder writes the content without showing its progress.
            Progress::current().add(bytes);
            store.put(&path, content).await?;
            Ok(())
        }
    };
    requests.run(request, send).await?;
    requests.metrics.count_bytes(RequestKind::Put, bytes);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_parts_hold_three_tebibytes() {
        let mut sent = 0;
        for number in 0..10_000 {
            let bytes = part_bytes(sent);
            assert_eq!(bytes == PART_BYTES, number <= 5_000, "{number}");
            assert!(bytes <= PART_BYTES_MAX);
            sent += bytes as u64;
        }
        assert!(sent > 3 << 40, "{sent}");
    }
}
