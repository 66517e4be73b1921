//! Lists the files of a `file://` folder. `object_store` would leave out those whose attributes it cannot read.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use strom_types::WallMs;

use crate::failure::Failure;
use crate::object_info::ObjectInfo;

/// All objects in `folder` and its subfolders, sorted by name. Names are relative to `root`.
pub(crate) async fn objects(root: PathBuf, folder: String) -> Result<Vec<ObjectInfo>, Failure> {
    run_blocking(move || {
        let (mut objects, mut folders) = (Vec::new(), vec![folder]);
        while let Some(folder) = folders.pop() {
            for (name, metadata) in entries(&root.join(&folder))? {
                let name = format!("{folder}/{name}").trim_start_matches('/').to_owned();
                if metadata.is_dir() {
                    folders.push(name);
                    continue;
                }
                let modified = metadata.modified()?.duration_since(SystemTime::UNIX_EPOCH);
                let modified_ms = modified.unwrap_or_default().as_millis();
                objects.push(ObjectInfo {
                    name,
                    bytes: metadata.len(),
                    modified: WallMs(i64::try_from(modified_ms).unwrap_or(i64::MAX)),
                });
            }
        }
        objects.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(objects)
    })
    .await
}

/// The names of the folders directly in `folder`, sorted.
pub(crate) async fn folders(folder: PathBuf) -> Result<Vec<String>, Failure> {
    run_blocking(move || {
        let folders = entries(&folder)?
            .into_iter()
            .filter(|(_, metadata)| metadata.is_dir());
        let mut names: Vec<_> = folders.map(|(name, _)| name).collect();
        names.sort_unstable();
        Ok(names)
    })
    .await
}

/// Without unfinished uploads, and without what is deleted meanwhile.
fn entries(folder: &Path) -> io::Result<Vec<(String, fs::Metadata)>> {
    let mut entries = Vec::new();
    for entry in unless_missing(fs::read_dir(folder))?.into_iter().flatten() {
        let Some(entry) = unless_missing(entry)? else {
            continue;
        };
        // No object has a name that is not UTF-8.
        if let Some(name) = entry.file_name().to_str().filter(|name| !is_unfinished(name))
            && let Some(metadata) = unless_missing(fs::metadata(entry.path()))?
        {
            entries.push((name.to_owned(), metadata));
        }
    }
    Ok(entries)
}

fn is_unfinished(name: &str) -> bool {
    let is_number = |suffix: &str| !suffix.is_empty() && suffix.bytes().all(|byte| byte.is_ascii_digit());
    name.split_once('#').is_some_and(|(_, suffix)| is_number(suffix))
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

async fn run_blocking<T: Send + 'static>(
    list: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let listed = tokio::task::spawn_blocking(list).await;
    listed.map_err(object_store::Error::from)?.map_err(|error| {
        Failure::Store(object_store::Error::Generic {
            store: "folder",
            source: Box::new(error),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_whose_attributes_cannot_be_read_fails_the_listing() {
        let root = tempfile::TempDir::new().unwrap();
        let folder = root.path().join("a/b");
        fs::create_dir_all(&folder).unwrap();
        for name in ["1", "2#17"] {
            fs::write(folder.join(name), "x").unwrap();
        }
        let list = |name: &str| objects(root.path().to_owned(), name.to_owned());
        let names: Vec<_> = list("a")
            .await
            .unwrap()
            .into_iter()
            .map(|object| object.name)
            .collect();
        assert_eq!(names, ["a/b/1"]);
        assert_eq!(list("c").await.unwrap(), []);
        std::os::unix::fs::symlink("loop", folder.join("loop")).unwrap();
        assert!(list("a").await.is_err() && folders(folder).await.is_err());
    }
}
