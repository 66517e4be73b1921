//! Finds out whether a log directory shares its file system with other files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A file or folder on the file system of `dir` that neither is nor contains one of the directories `own`.
pub fn first_neighbour(dir: &Path, own: &[PathBuf]) -> Option<PathBuf> {
    let own: Vec<PathBuf> = own.iter().filter_map(|dir| dir.canonicalize().ok()).collect();
    let dir = dir.canonicalize().ok()?;
    let device = fs::metadata(&dir).ok()?.dev();
    let is_on_device = |path: &Path| fs::symlink_metadata(path).is_ok_and(|about| about.dev() == device);
    let parents = dir.ancestors().skip(1).take_while(|parent| is_on_device(parent));
    let entries = parents.flat_map(|parent| fs::read_dir(parent).into_iter().flatten().flatten());
    entries.map(|entry| entry.path()).find(|path| {
        let is_own = own
            .iter()
            .any(|dir| dir.starts_with(path) || path.starts_with(dir));
        !is_own && !path.ends_with("lost+found") && is_on_device(path)
    })
}
