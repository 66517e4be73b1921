//! The folder of a `file://` address, and the marker file that shows whether it is still the same folder.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use object_store::local::LocalFileSystem;
use tokio::sync::{Mutex, OnceCell};

use crate::error::Error;
use crate::failure::Failure;

/// A random number follows. `object_store` takes such a name for an unfinished upload, so no listing shows it.
const MARKER_PREFIX: &str = ".strom-folder#";
/// A note has one path, which Linux limits to this length.
const NOTE_BYTES_MAX: u64 = 4096;

pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    /// The marker that was found first.
    marker: OnceCell<PathBuf>,
    /// The files in which a writer keeps the marker's path for its next start. Readers have none, and create no marker.
    notes: Vec<PathBuf>,
    /// Held during a search for the marker, which continues if its request is dropped.
    search: Arc<Mutex<()>>,
}

impl Folder {
    pub(crate) fn new(path: PathBuf) -> Self {
        Folder {
            path,
            marker: OnceCell::new(),
            notes: Vec::new(),
            search: Arc::default(),
        }
    }

    pub(crate) fn for_writer(&self, notes: Vec<PathBuf>) -> Self {
        Folder {
            notes,
            ..Folder::new(self.path.clone())
        }
    }

    /// A client for one request.
    pub(crate) async fn open(&self) -> Result<LocalFileSystem, Failure> {
        let path = self.path.clone();
        let open = move || match path.try_exists() {
            Ok(false) => Err(Failure::Known(Error::NoFolder {
                path: path.display().to_string(),
            })),
            _ => Ok(LocalFileSystem::new_with_prefix(&path)?),
        };
        let client = tokio::task::spawn_blocking(open).await;
        let client = client.map_err(object_store::Error::from)??;
        self.check_marker().await?;
        Ok(client.with_fsync(true).with_automatic_cleanup(true))
    }

    /// Fails if this is not the folder in which the marker was found.
    pub(crate) async fn check_marker(&self) -> Result<(), Failure> {
        let find = || async {
            let (folder, notes) = (self.path.clone(), self.notes.clone());
            let search = self.search.clone().lock_owned().await;
            let found = run_blocking(move || {
                let _search = search;
                match notes.is_empty() {
                    true => find_marker(&folder),
                    false => writers_marker(&folder, &notes).map(Some),
                }
            });
            // Without a marker, the next request looks again.
            found.await.map_err(Some).and_then(|marker| marker.ok_or(None))
        };
        let marker = match self.marker.get_or_try_init(find).await {
            Ok(marker) => marker,
            Err(None) => return Ok(()),
            Err(Some(error)) => return Err(error.into()),
        };
        let file = marker.clone();
        if run_blocking(move || file.try_exists()).await? {
            return Ok(());
        }
        let notes: Vec<_> = self.notes.iter().map(|note| note.to_string_lossy()).collect();
        let remedy = match notes.is_empty() {
            true => "restart this process".to_owned(),
            false => format!("delete {} and restart the broker", notes.join(", ")),
        };
        Err(Failure::Known(Error::FolderReplaced {
            path: self.path.display().to_string(),
            marker: marker.display().to_string(),
            remedy,
        }))
    }
}

fn find_marker(folder: &Path) -> io::Result<Option<PathBuf>> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(MARKER_PREFIX) {
            return Ok(Some(entry.path()));
        }
    }
    Ok(None)
}

/// The id is in the name, and the file is empty. So brokers that start together need no lock or hard link: each may
/// create a marker, and all of them stay valid.
fn create_marker(folder: &Path) -> io::Result<PathBuf> {
    let id = RandomState::new().hash_one(folder);
    let marker = folder.join(format!("{MARKER_PREFIX}{id}"));
    File::create(&marker)?.sync_all()?;
    File::open(folder)?.sync_all()?;
    Ok(marker)
}

/// The marker that a note names for this folder, even if it is missing now. Otherwise, one that the folder has or gets.
fn writers_marker(folder: &Path, notes: &[PathBuf]) -> io::Result<PathBuf> {
    let read = |note: &PathBuf| read_note(note).ok();
    let marker = match notes
        .iter()
        .filter_map(read)
        .find(|known| known.parent() == Some(folder))
    {
        Some(known) => known,
        None => find_marker(folder)?.map_or_else(|| create_marker(folder), Ok)?,
    };
    for note in notes.iter().filter(|note| read(note).as_ref() != Some(&marker)) {
        // A full or failed disk must not stop the uploads.
        if let Err(error) = write_note(note, &marker) {
            tracing::warn!(file = %note.display(), %error, "cannot note the marker of the object store's folder");
        }
    }
    Ok(marker)
}

fn read_note(note: &Path) -> io::Result<PathBuf> {
    io::read_to_string(File::open(note)?.take(NOTE_BYTES_MAX)).map(PathBuf::from)
}

fn write_note(note: &Path, marker: &Path) -> io::Result<()> {
    let temporary = note.with_extension("tmp");
    fs::write(&temporary, marker.as_os_str().as_encoded_bytes())?;
    File::open(&temporary)?.sync_all()?;
    fs::rename(&temporary, note)
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> object_store::Result<T> {
    let outcome = tokio::task::spawn_blocking(work).await?;
    outcome.map_err(|error| {
        let cause = format!("cannot read or create the marker file in the store's folder: {error}");
        object_store::Error::Generic {
            store: "folder",
            source: Box::new(io::Error::new(error.kind(), cause)),
        }
    })
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::{ErrorKind, Fault, ObjectStore};

    fn reader(folder: &Path) -> ObjectStore {
        ObjectStore::open(&format!("file://{}", folder.display()), &[]).unwrap()
    }

    /// A broker whose notes have these names, and are beside the folder.
    fn writer(folder: &Path, notes: &[&str]) -> ObjectStore {
        let notes = notes.iter().map(|name| folder.with_file_name(name));
        reader(folder).with_folder_marker(notes.collect())
    }

    fn entries(folder: &Path) -> usize {
        fs::read_dir(folder).unwrap().count()
    }

    /// A folder for the store, and a path where its content can wait while it is not mounted.
    fn mount_point(home: &TempDir) -> (PathBuf, PathBuf) {
        let folder = home.path().join("store");
        fs::create_dir(&folder).unwrap();
        (folder, home.path().join("volume"))
    }

    fn unmount(folder: &Path, volume: &Path) {
        fs::rename(folder, volume).unwrap();
        fs::create_dir(folder).unwrap();
    }

    async fn assert_refuses_everything(store: &ObjectStore) {
        let errors = [
            store.put("a/2", "x".into()).await.unwrap_err(),
            store.get("a/1", 1).await.unwrap_err(),
            store.size("a/1").await.unwrap_err(),
            store.list_all("a").await.unwrap_err(),
            store.folders("").await.unwrap_err(),
            store
                .delete(vec!["a/1".to_owned()], crate::DeletionReason::Requested)
                .await
                .unwrap_err(),
        ];
        for error in errors {
            assert!(matches!(error, Error::FolderReplaced { .. }), "{error}");
            assert_eq!(error.kind(), ErrorKind::NoBucket);
        }
    }

    #[tokio::test]
    async fn requests_fail_while_the_volume_is_not_mounted() {
        let home = TempDir::new().unwrap();
        let (folder, volume) = mount_point(&home);
        let store = writer(&folder, &["one"]);
        store.put("a/1", "x".into()).await.unwrap();
        let restoring = reader(&folder);
        assert_eq!(restoring.size("a/1").await.unwrap(), 1);
        unmount(&folder, &volume);
        let restarted = writer(&folder, &["new-disk", "one"]);
        for store in [&store, &restarted, &restoring] {
            assert_refuses_everything(store).await;
        }
        assert_eq!(entries(&folder), 0);
        fs::remove_dir(&folder).unwrap();
        fs::rename(&volume, &folder).unwrap();
        assert_eq!(store.get("a/1", 1).await.unwrap(), "x");
    }

    #[tokio::test]
    async fn a_volume_that_is_mounted_after_the_first_request_is_refused() {
        let home = TempDir::new().unwrap();
        let (folder, hidden) = mount_point(&home);
        let store = writer(&folder, &["one"]);
        assert!(store.list_all("a").await.unwrap().is_empty());
        unmount(&folder, &hidden);
        let restarted = writer(&folder, &["without-note"]);
        restarted.put("a/1", "x".into()).await.unwrap();
        assert_refuses_everything(&store).await;
        assert_eq!(restarted.list_all("a").await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn an_answer_from_a_folder_that_was_replaced_during_the_request_is_refused() {
        let home = TempDir::new().unwrap();
        let (folder, volume) = mount_point(&home);
        let store = writer(&folder, &["one"]).with_faults(move |_| {
            unmount(&folder, &volume);
            Fault::None
        });
        let error = store.get("a/1", 1).await.unwrap_err();
        assert!(matches!(error, Error::FolderReplaced { .. }), "{error}");
    }

    #[tokio::test]
    async fn brokers_share_a_marker_that_readers_neither_create_nor_see() {
        let home = TempDir::new().unwrap();
        let folder = &mount_point(&home).0;
        assert!(reader(folder).list_all("").await.unwrap().is_empty());
        assert_eq!(entries(folder), 0);
        for name in ["one", "two"] {
            let store = writer(folder, &[name]);
            assert!(store.list_all("").await.unwrap().is_empty());
            assert_eq!(entries(folder), 1);
        }
        assert!(reader(folder).list_all("").await.unwrap().is_empty());
        assert!(reader(folder).folders("").await.unwrap().is_empty());
    }
}
