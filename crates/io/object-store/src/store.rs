//! The object store that other crates use.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, future};
use object_store::path::Path;
use object_store::{GetOptions, GetResultPayload, ObjectStoreExt, collect_bytes};
use strom_config::ObjectStoreUrl;
use strom_types::root_cause;
use tokio::sync::Semaphore;

use crate::access::{Access, AccessGate};
use crate::answers::CheckedConnector;
use crate::backend::Backend;
use crate::error::Error;
use crate::folder::Folder;
use crate::folder_listing;
use crate::listing::Listing;
use crate::metrics::StoreMetrics;
use crate::progress::Progress;
use crate::request::{Request, RequestKind};
use crate::requests::{DEADLINE, Requests};
use crate::settings::{SettingsError, can_seek, check_conflicts, client_settings, credentials_hint};
use crate::upload::{Upload, put};

/// A bucket or a folder. Cheap to clone. Names of objects are paths without a slash at either end.
///
/// A write can take effect although it returned an error, and also after its sender has ended. Use each name once.
#[derive(Clone)]
pub struct ObjectStore {
    pub(crate) requests: Requests,
    /// The configured address.
    pub(crate) url: Arc<str>,
    /// The folder in the bucket that all names are relative to.
    root: Path,
    /// See [`ObjectStore::with_parallel_parts`].
    parallel_bytes: Arc<Semaphore>,
}

impl fmt::Display for ObjectStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

/// The HTTP client reports only "builder error", and keeps the reason in its source.
fn cause_of(error: object_store::Error) -> String {
    let object_store::Error::Generic { source, .. } = error else {
        return error.to_string();
    };
    let (text, root) = (source.to_string(), root_cause(&*source).to_string());
    match text.contains(&root) {
        true => text,
        false => format!("{text}: {root}"),
    }
}

impl fmt::Debug for ObjectStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ObjectStore({})", self.url)
    }
}

impl ObjectStore {
    /// `url` and `options` are the values of `strom.object.store.url` and `strom.object.store.options`. Credentials come
    /// from the environment. Sends nothing, so the store may be unavailable.
    pub fn open(url: &str, options: &[String]) -> Result<ObjectStore, SettingsError> {
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        Self::connect(url, options, environment, CheckedConnector::over_network())
    }

    /// Why writes currently fail, also while they are being repeated.
    pub fn write_failure(&self) -> Option<Error> {
        self.requests.write_failures.current()
    }

    pub(crate) fn connect(
        url: &str,
        options: &[String],
        environment: impl IntoIterator<Item = (String, String)>,
        connector: CheckedConnector,
    ) -> Result<ObjectStore, SettingsError> {
        let url = ObjectStoreUrl::parse(url)?;
        let options = url.parse_options(options)?;
        let (service, bucket, prefix) = match &url {
            ObjectStoreUrl::Folder(path) => {
                let backend = Backend::Folder(Folder::new(path.clone()));
                return Ok(Self::new(backend, &url.to_string(), &path.to_string_lossy(), ""));
            }
            ObjectStoreUrl::Bucket {
                service,
                bucket,
                prefix,
            } => (*service, bucket, prefix),
        };
        let settings = client_settings(service, options, environment)?;
        check_conflicts(&settings, bucket)?;
        let backend = Backend::service(service, bucket, &settings, connector).map_err(|error| {
            SettingsError::Client {
                url: url.to_string(),
                cause: cause_of(error),
            }
        })?;
        let mut store = Self::new(backend, &url.to_string(), bucket, prefix);
        store.requests.credentials_hint = credentials_hint(&settings).into();
        store.requests.can_seek = can_seek(&settings, bucket);
        Ok(store)
    }

    fn new(backend: Backend, url: &str, bucket: &str, prefix: &str) -> Self {
        ObjectStore {
            requests: Requests {
                can_seek: !matches!(backend, Backend::Folder(_)),
                backend: Arc::new(backend),
                access: AccessGate::default(),
                bucket: bucket.into(),
                credentials_hint: "".into(),
                metrics: Arc::new(StoreMetrics::default()),
                write_failures: Arc::default(),
                stall_timer: Arc::default(),
                deadline: DEADLINE,
                #[cfg(feature = "fault-store")]
                faults: None,
            },
            url: url.into(),
            root: prefix.into(),
            parallel_bytes: Arc::new(Semaphore::new(0)),
        }
    }

    /// The same store with another time limit for each call, including its retries. The default is three minutes. An
    /// attempt ends after a third of it without progress. The last attempt may exceed the limit. For uploads,
    /// the limit applies to each part.
    pub fn with_deadline(&self, deadline: Duration) -> ObjectStore {
        let mut store = self.clone();
        store.requests.deadline = deadline;
        store
    }

    /// Each upload may always send one part at a time. All uploads of this store and its clones share `bytes_max` for
    /// further parts.
    pub fn with_parallel_parts(mut self, bytes_max: usize) -> ObjectStore {
        self.parallel_bytes = Arc::new(Semaphore::new(bytes_max.min(Semaphore::MAX_PERMITS)));
        self
    }

    /// For a process that writes and deletes. If the store is a folder, the first request finds or creates a marker
    /// file in it. Later requests fail while that file is missing, because an empty mount point looks like a store
    /// whose objects were deleted. The files `notes` keep the marker's path for the next start.
    pub fn with_folder_marker(mut self, notes: Vec<PathBuf>) -> ObjectStore {
        if let Backend::Folder(folder) = &*self.requests.backend {
            let marked = Backend::Folder(folder.for_writer(notes));
            self.requests.backend = Arc::new(marked);
        }
        self
    }

    /// Applies to all clones, from their next attempt on.
    pub fn set_access(&self, access: Access) {
        self.requests.access.set(access);
    }

    pub fn access(&self) -> Access {
        self.requests.access.get()
    }

    /// The same store for the requests that decide about the access.
    pub fn with_own_access(&self) -> ObjectStore {
        let mut store = self.clone();
        store.requests.access = AccessGate::default();
        store
    }

    pub fn metrics(&self) -> &Arc<StoreMetrics> {
        &self.requests.metrics
    }

    pub(crate) fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.root))
    }

    /// Writes an object with one request. Use [`ObjectStore::upload`] for more than 32 MiB.
    pub async fn put(&self, name: &str, content: Bytes) -> Result<(), Error> {
        let kind = RequestKind::Put;
        put(
            &self.requests,
            Request { kind, name },
            self.path(name),
            content.into(),
        )
        .await
    }

    /// Begins an object of any size.
    pub fn upload(&self, name: &str) -> Upload {
        Upload::new(
            self.requests.clone(),
            self.parallel_bytes.clone(),
            name,
            self.path(name),
        )
    }

    /// Reads a whole object, unless it has more than `bytes_max`.
    pub async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, Error> {
        self.read(name, GetOptions::new(), bytes_max).await
    }

    /// Reads exactly these bytes of an object.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let bytes = range.end - range.start;
        let options = GetOptions::new().with_range(Some(range.clone()));
        let content = self.read(name, options, bytes).await?;
        if content.len() as u64 != bytes {
            let end = range.start + content.len() as u64;
            return Err(Error::Damaged {
                name: name.to_owned(),
                cause: format!("it ends at {end}, before {}", range.end),
            });
        }
        Ok(content)
    }

    /// The size of an object in bytes, from a HEAD request. A service gets a second request if that one fails.
    pub async fn size(&self, name: &str) -> Result<u64, Error> {
        let path = self.path(name);
        let send = |store: Arc<dyn object_store::ObjectStore>| {
            let path = path.clone();
            async move { Ok(store.head(&path).await?.size) }
        };
        let kind = RequestKind::Get;
        let size = self.requests.run(Request { kind, name }, send).await;
        let is_service = matches!(*self.requests.backend, Backend::Service(_));
        if !is_service || !matches!(size, Err(Error::NotFound { .. } | Error::Unexpected { .. })) {
            return size;
        }
        // Only the answer to GET has an error code, which distinguishes a missing object from a missing bucket.
        match self.get(name, 0).await {
            Ok(_) => Ok(0),
            Err(Error::TooLarge { bytes, .. }) => Ok(bytes),
            Err(error) => Err(error),
        }
    }

    async fn read(&self, name: &str, options: GetOptions, bytes_max: u64) -> Result<Bytes, Error> {
        let path = self.path(name);
        let send = |store: Arc<dyn object_store::ObjectStore>| {
            let (name, path, options) = (name.to_owned(), path.clone(), options.clone());
            async move {
                let object = store.get_opts(&path, options).await?;
                let bytes = object.range.end.saturating_sub(object.range.start);
                if bytes > bytes_max {
                    let too_large = Error::TooLarge {
                        name,
                        bytes,
                        bytes_max,
                    };
                    return Err(too_large.into());
                }
                // A folder reads the content without showing its progress.
                Progress::current().add(usize::try_from(bytes).unwrap_or(usize::MAX));
                let content = match object.payload {
                    // The error of `bytes` for a short answer has no type that would mark it for a retry.
                    GetResultPayload::Stream(stream) => collect_announced(stream, bytes).await?,
                    GetResultPayload::File(..) => object.bytes().await?,
                };
                if content.len() as u64 != bytes {
                    let cause = format!("{} of {bytes} bytes arrived", content.len());
                    return Err(Error::Unavailable { cause }.into());
                }
                Ok(content)
            }
        };
        let kind = RequestKind::Get;
        let content = self.requests.run(Request { kind, name }, send).await?;
        self.metrics().count_bytes(kind, content.len());
        Ok(content)
    }

    /// Lists all objects in a folder and its subfolders. `a/b` contains `a/b/c`, but not `a/bc`.
    pub fn list(&self, folder: &str) -> Listing {
        Listing::new(
            self.requests.clone(),
            self.root.clone(),
            self.path(folder),
            folder,
        )
    }

    /// Like [`ObjectStore::list`], but only the objects whose names are greater than `name`. That name includes the
    /// folder, and need not exist. If the store cannot start there, the earlier objects are read and left out.
    pub fn list_after(&self, folder: &str, name: &str) -> Listing {
        self.list(folder).after(name)
    }

    /// The names of the folders directly in a folder.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let path = self.path(folder);
        let request = Request {
            kind: RequestKind::List,
            name: folder,
        };
        if let Backend::Folder(store) = &*self.requests.backend {
            let list = |_| folder_listing::folders(store.path.join(path.as_ref()));
            return self.requests.run(request, list).await;
        }
        let send = |store: Arc<dyn object_store::ObjectStore>| {
            let path = path.clone();
            async move { Ok(store.list_with_delimiter(Some(&path)).await?.common_prefixes) }
        };
        let folders = self.requests.run(request, send).await?;
        let names = folders.iter().filter_map(Path::filename);
        Ok(names.map(str::to_owned).collect())
    }

    /// Whether the store itself notices damage of its objects. A folder does not.
    pub fn has_checksums(&self) -> bool {
        matches!(*self.requests.backend, Backend::Service(_))
    }
}

/// Stops after the first piece beyond the announced `bytes`, because a faulty proxy may send far more.
async fn collect_announced(
    stream: BoxStream<'static, object_store::Result<Bytes>>,
    bytes: u64,
) -> object_store::Result<Bytes> {
    let mut arrived = 0;
    let stream = stream.take_while(|piece| {
        let may_continue = arrived <= bytes;
        arrived += piece.as_ref().map_or(0, Bytes::len) as u64;
        future::ready(may_continue)
    });
    collect_bytes(stream, Some(bytes)).await
}

#[cfg(feature = "fault-store")]
impl ObjectStore {
    /// A store for tests. Its clones share the objects.
    pub fn in_memory() -> ObjectStore {
        let memory = Arc::new(object_store::memory::InMemory::new());
        Self::new(Backend::Memory(memory), "memory://", "memory", "")
    }

    /// The same store with faults. `decide` is called for each attempt at a request, also for retries. Parts of uploads
    /// to folders and to memory have no faults.
    pub fn with_faults(
        &self,
        decide: impl FnMut(&Request<'_>) -> crate::Fault + Send + 'static,
    ) -> ObjectStore {
        let mut store = self.clone();
        store.requests.faults = Some(crate::faults::Faults::new(decide));
        store
    }
}

#[cfg(test)]
mod tests;
