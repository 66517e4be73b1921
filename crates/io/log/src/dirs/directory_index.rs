//! Finds the index of each configured directory at a start. Directories that cannot be read are identified by what the
//! others remember.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use strom_types::DirectoryIndex;
use uuid::Uuid;

use crate::dir::meta::{KnownDirectory, MetaProperties};
use crate::error::LogError;

/// A configured directory.
pub(super) struct DirSlot {
    pub(super) path: PathBuf,
    pub(super) index: DirectoryIndex,
    /// `None` for a new directory.
    pub(super) id: Option<Uuid>,
    pub(super) found: DirState,
}

pub(super) enum DirState {
    /// Open the directory, or create it.
    Open,
    /// The directory's logs cannot be reached. No new logs may be created in their place.
    Offline(LogError),
}

/// Reads the directories' identities without taking their locks. Changes nothing.
pub(super) fn find(paths: &[PathBuf]) -> Result<Vec<DirSlot>, LogError> {
    let identities: Vec<_> = paths
        .iter()
        .map(|path| (path, MetaProperties::peek(path)))
        .collect();
    let metas = || {
        identities
            .iter()
            .filter_map(|(_, identity)| identity.as_ref().ok()?.as_ref())
    };
    let ids: BTreeSet<Uuid> = metas().map(|meta| meta.directory_id).collect();
    // A directory that was offline for a while may remember an older state.
    let newest = metas().max_by_key(|meta| meta.broker_epoch);
    let known: &[KnownDirectory] = newest.map_or(&[], |meta| meta.known.as_slice());
    let mut indexes: BTreeSet<DirectoryIndex> = known.iter().map(|dir| dir.index).collect();
    indexes.extend(metas().map(|meta| meta.index));

    let mut slots = Vec::with_capacity(identities.len());
    for (path, identity) in &identities {
        let remembered = || {
            known
                .iter()
                .find(|dir| dir.path == **path && !ids.contains(&dir.id))
        };
        let (index, id, found) = match identity {
            Ok(Some(meta)) => (meta.index, Some(meta.directory_id), DirState::Open),
            Ok(None) => match remembered() {
                // The disk was replaced, and an operator has created the directory again.
                Some(lost) if is_empty(path) => (lost.index, None, DirState::Open),
                Some(lost) => (lost.index, Some(lost.id), DirState::Offline(unrecognized(path))),
                None => (take_free(&mut indexes), None, DirState::Open),
            },
            // If no directory can be read, the contents of this one are unknown.
            Err(error) if ids.is_empty() => return Err(error.clone()),
            Err(error) => match remembered() {
                Some(lost) => (lost.index, Some(lost.id), DirState::Offline(error.clone())),
                None => (take_free(&mut indexes), None, DirState::Offline(error.clone())),
            },
        };
        slots.push(DirSlot {
            path: path.to_path_buf(),
            index,
            id,
            found,
        });
    }
    check_unique(&slots)?;
    Ok(slots)
}

fn take_free(taken: &mut BTreeSet<DirectoryIndex>) -> DirectoryIndex {
    let free = (0..DirectoryIndex::UNPLACED.get())
        .map(DirectoryIndex)
        .find(|index| !taken.contains(index));
    let free = free.unwrap_or(DirectoryIndex::UNPLACED);
    taken.insert(free);
    free
}

fn is_empty(path: &Path) -> bool {
    path.read_dir().is_ok_and(|mut entries| entries.next().is_none())
}

fn unrecognized(path: &Path) -> LogError {
    let what = if path.exists() {
        "its meta.properties is missing, so it is unknown which broker these logs belong to"
    } else {
        "it does not exist. Is its disk mounted? If the disk was replaced, create this directory and start again: its replicas are \
         then fetched from other brokers"
    };
    LogError::Malformed {
        path: path.to_owned(),
        what: what.to_owned(),
    }
}

fn check_unique(slots: &[DirSlot]) -> Result<(), LogError> {
    for (at, place) in slots.iter().enumerate() {
        let same = |other: &&DirSlot| other.index == place.index || other.path == place.path;
        if let Some(other) = slots.iter().take(at).find(same) {
            return Err(LogError::Malformed {
                path: place.path.clone(),
                what: format!(
                    "it cannot be used together with {}: both are directory {} of their broker",
                    other.path.display(),
                    place.index
                ),
            });
        }
    }
    Ok(())
}
